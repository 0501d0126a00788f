---
- name: Find the number of the node
  ansible.builtin.command:
    argv: "{{ ['ashlar', 'status'] + ashlar_admin }}"
  register: ashlar_status
  changed_when: false
  check_mode: false

- name: Require that the node is in the cluster
  ansible.builtin.assert:
    that: ashlar_gone_nodes | length == 1
    fail_msg: "The cluster has no node at {{ ashlar_gone_at }}, the inventory address of {{ ashlar_gone }}. Run `ashlar node remove` with its number."
    quiet: true

- name: Remove the node from the cluster
  ansible.builtin.command:
    argv: "{{ ['ashlar', 'node', 'remove', ashlar_gone_nodes[0].id | string, '--yes'] + ashlar_admin }}"
  changed_when: ashlar_gone_nodes[0].state != "out"
