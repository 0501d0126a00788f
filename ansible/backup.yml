---
# Two nodes copy the metadata of the cluster each night, and once now.
- name: Require hosts
  ansible.builtin.import_playbook: require-hosts.yml

- name: Back up the metadata
  hosts: ashlar
  become: true
  gather_facts: false
  tasks:
    - name: Copy the metadata
      ansible.builtin.include_role:
        name: ashlar
        tasks_from: backup
      when: inventory_hostname in groups["ashlar"][:2]
