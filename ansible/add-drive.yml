---
# Formats the new devices of running nodes, and adds them without a restart.
- name: Require hosts
  ansible.builtin.import_playbook: require-hosts.yml

- name: Add drives
  hosts: ashlar
  become: true
  any_errors_fatal: true
  gather_subset: ["!all", hardware]
  tasks:
    - name: Add the drives
      ansible.builtin.include_role:
        name: ashlar
        tasks_from: add
