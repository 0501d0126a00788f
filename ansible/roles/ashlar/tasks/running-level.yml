---
# For `ashlar_capacity_flag`. Fails if the node is not running, before a device is formatted.
- name: Read the feature level from the running node
  ansible.builtin.command:
    argv: "{{ ['ashlar', 'upgrade', 'status'] + ashlar_admin }}"
  register: ashlar_running_level
  changed_when: false
  check_mode: false
