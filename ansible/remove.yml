---
# A node that is empty, or gone for good, is given up: `-e ashlar_gone=HOST`. Take it out of the inventory afterwards.
- name: Stop the node, if it is reachable
  hosts: "{{ ashlar_gone | default('localhost:!localhost') }}"
  become: true
  gather_facts: false
  ignore_unreachable: true
  tasks:
    - name: Stop the node
      ansible.builtin.include_role:
        name: ashlar
        tasks_from: retire

- name: Remove the node from the cluster
  hosts: ashlar:!{{ ashlar_gone | default("localhost") }}
  become: true
  gather_facts: false
  tasks:
    - name: Require the name of a host
      ansible.builtin.assert:
        that: ashlar_gone is defined
        fail_msg: "Name the host to remove: -e ashlar_gone=HOST"
        quiet: true

    - name: Remove the node
      ansible.builtin.include_role:
        name: ashlar
        tasks_from: remove
      when: inventory_hostname == ansible_play_hosts | first
