---
# Imported by the others. Ansible ends with success when a play has no hosts, for example after a mistyped `-i`.
- name: Require hosts
  hosts: localhost
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Require hosts in the inventory
      ansible.builtin.assert:
        that: groups[group] | default([]) | length > 0
        fail_msg: "The inventory has no hosts in the group `{{ group }}`. Nothing was done."
        quiet: true
      vars:
        group: "{{ ashlar_group | default('ashlar') }}"
