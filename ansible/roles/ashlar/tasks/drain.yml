---
- name: Find the number of the node
  ansible.builtin.command:
    argv: "{{ ['ashlar', 'status'] + ashlar_admin }}"
  register: ashlar_status
  changed_when: false
  check_mode: false

- name: Start the drain
  ansible.builtin.command:
    argv: "{{ ['ashlar', 'node', 'drain', (ashlar_status.stdout | from_json).node | string, '--yes'] + ashlar_admin }}"
  register: ashlar_drained
  changed_when: (ashlar_drained.stdout | from_json).slots | default(0) > 0

- name: Wait until the node is empty
  ansible.builtin.command:
    argv: "{{ ['ashlar', 'status'] + ashlar_admin }}"
  register: ashlar_status
  until: >-
    ashlar_status.rc == 0 and (ashlar_status.stdout | from_json).drives
    | selectattr('node', 'equalto', (ashlar_status.stdout | from_json).node)
    | rejectattr('condition', 'equalto', 'out') | length == 0
  retries: "{{ (ashlar_move_hours * 360) | int }}"
  delay: 10
  changed_when: false
