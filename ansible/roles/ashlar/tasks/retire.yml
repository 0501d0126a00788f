---
- name: Check whether the node is drained
  ansible.builtin.command:
    argv: "{{ ['ashlar', 'status'] + ashlar_admin }}"
  register: ashlar_status
  changed_when: false
  failed_when: false
  check_mode: false

- name: Require that the node is drained
  ansible.builtin.assert:
    that: left | length == 0
    fail_msg: "{{ inventory_hostname }} has data on drives {{ left | map(attribute='id') | join(', ') }}: run drain.yml for it first."
    quiet: true
  vars:
    asked: "{{ ashlar_status.stdout | default('{\"drives\": [], \"node\": 0}', true) | from_json }}"
    left: "{{ asked.drives | selectattr('node', 'equalto', asked.node) | rejectattr('condition', 'equalto', 'out') | list }}"
  when: ashlar_status.rc | default(1) == 0

- name: Release the virtual address
  ansible.builtin.import_tasks: no-balancer.yml

- name: Stop and disable the node
  ansible.builtin.systemd_service:
    name: ashlar
    state: stopped
    enabled: false
