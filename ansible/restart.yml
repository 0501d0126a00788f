---
# Restarts one node after the other, each when the cluster can do without it.
- name: Require hosts
  ansible.builtin.import_playbook: require-hosts.yml

- name: Restart one node after the other
  hosts: ashlar
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Restart the node
      ansible.builtin.include_role:
        name: ashlar
        tasks_from: restart
