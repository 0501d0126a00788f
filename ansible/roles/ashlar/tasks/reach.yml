---
# Sets `ashlar_left_out`, the reason why this run cannot work on the host. Hosts without one join the group `ashlar_usable`.
- name: Find variables that may be misspelt
  ansible.builtin.set_fact:
    ashlar_unknown: "{{ hostvars[inventory_hostname].keys() | select('match', 'ashlar_') | reject('in', defaults) | reject('in', others) | list }}"
  vars:
    defaults: "{{ lookup('ansible.builtin.file', role_path ~ '/defaults/main.yml') | from_yaml | list }}"
    others: [ashlar_client_address, ashlar_bench, ashlar_endpoints, ashlar_program, ashlar_ca_bundle]

- name: Reach the host and look for its devices
  ansible.builtin.command:
    argv: "{{ ['sh', '-c', script, 'sh'] + ashlar_listed_devices }}"
  vars:
    script: for device; do wipefs --no-act "$device" >/dev/null || echo "$device"; done
  register: ashlar_reached
  ignore_unreachable: true
  # Otherwise an unreachable host would end the playbook, with exit code 0.
  any_errors_fatal: false
  changed_when: false
  check_mode: false

- name: Choose drives by the filter
  ansible.builtin.include_tasks: filter.yml
  when: ashlar_drive_filter | length > 0 and ashlar_reached is not unreachable

- name: Record why the host is left out
  ansible.builtin.set_fact:
    ashlar_left_out: "{{ unreachable if ashlar_reached is unreachable else missing if ashlar_reached.stdout else lost if mounts else '' }}"
  vars:
    mounts: "{{ ashlar_filtered.missing | default([]) }}"
    lost: >-
      {{ inventory_hostname }} has no disk for {{ mounts | join(', ') }}. Replace a failed drive with replace-drive.yml.
      If it was removed on purpose, delete its line from /etc/fstab.
    unreachable: "{{ inventory_hostname }} is unreachable: {{ ashlar_reached.msg | default('') | trim }}"
    missing: >-
      {{ inventory_hostname }} has no device {{ ashlar_reached.stdout_lines | default([]) | join(', ') }} that can be read.
      Correct `ashlar_drives`, or replace a failed drive with replace-drive.yml.

- name: Select the usable hosts
  ansible.builtin.group_by:
    key: ashlar_usable
  when: not ashlar_left_out
  changed_when: false
