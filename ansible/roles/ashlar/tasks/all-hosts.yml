---
# The erasure profile of a new cluster depends on its nodes.
- name: Require all hosts for a new cluster
  ansible.builtin.assert:
    that: left_out | length == 0
    fail_msg: >-
      None of the usable hosts is in a bootstrapped cluster, and a new cluster needs all hosts.
      {{ left_out | map('extract', hostvars) | map(attribute='ashlar_left_out', default='See the error above.') | join(' ') }}
    quiet: true
  vars:
    left_out: "{{ groups.ashlar | difference(ansible_play_hosts) if groups.ashlar_usable is defined else [] }}"
