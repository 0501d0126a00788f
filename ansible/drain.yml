---
# What a node has moves to the others; then it can be removed: `--limit HOST`.
- name: Drain a node
  hosts: ashlar
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Require one host
      ansible.builtin.assert:
        that: ansible_play_hosts_all | length == 1
        fail_msg: "Name the host to drain: --limit HOST"
        quiet: true

    - name: Drain the node
      ansible.builtin.include_role:
        name: ashlar
        tasks_from: drain
