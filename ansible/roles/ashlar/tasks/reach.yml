---
# Sets `ashlar_left_out`, the reason why this run cannot work on the host. Hosts without one join the group `ashlar_usable`.
- name: Reach the host and look for its devices
  ansible.builtin.command:
    argv: "{{ ['sh', '-c', script, 'sh'] + ashlar_drives | selectattr('device', 'defined') | map(attribute='device') | list }}"
  vars:
    script: for device; do test -e "$device" || echo "$device"; done
  register: ashlar_reached
  ignore_unreachable: true
  # Otherwise an unreachable host would end the playbook, with exit code 0.
  any_errors_fatal: false
  changed_when: false
  check_mode: false

- name: Record why the host is left out
  ansible.builtin.set_fact:
    ashlar_left_out: "{{ unreachable if ashlar_reached is unreachable else missing if ashlar_reached.stdout else '' }}"
  vars:
    unreachable: "{{ inventory_hostname }} is unreachable: {{ ashlar_reached.msg | default('') | trim }}"
    missing: >-
      {{ inventory_hostname }} has no device {{ ashlar_reached.stdout_lines | default([]) | join(', ') }}.
      Correct `ashlar_drives`, or replace a failed drive with replace-drive.yml.

- name: Select the usable hosts
  ansible.builtin.group_by:
    key: ashlar_usable
  when: not ashlar_left_out
  changed_when: false
