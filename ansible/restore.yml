---
# Brings back a cluster whose hosts have lost their system disks or data directories, from the metadata archive on its drives.
- name: Require hosts
  ansible.builtin.import_playbook: require-hosts.yml

- name: Leave out hosts that are unreachable or lack a device
  hosts: ashlar
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Reach the host
      ansible.builtin.import_role:
        name: ashlar
        tasks_from: reach

    - name: Report a host that is left out
      ansible.builtin.debug:
        msg: "WARNING: the restore continues without this host. {{ ashlar_left_out }}"
      when: ashlar_left_out | length > 0

- name: Restore the metadata from the drives
  hosts: ashlar:&ashlar_usable
  become: true
  any_errors_fatal: true
  gather_subset: ["!all", hardware]
  tasks:
    - name: Restore the node
      ansible.builtin.include_role:
        name: ashlar
        tasks_from: restore
      vars:
        ashlar_restoring: true
