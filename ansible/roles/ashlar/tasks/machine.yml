---
# Runs `ashlar preflight` with the user, the open file limit and the capability of the service.
- name: Check the machine
  ansible.builtin.command:
    argv:
      - systemd-run
      - --wait
      - --pipe
      - --quiet
      - --collect
      - --uid=ashlar
      - --property=LimitNOFILE=1048576
      - --property=AmbientCapabilities=CAP_NET_BIND_SERVICE
      - /usr/bin/ashlar
      - preflight
  register: ashlar_preflight
  changed_when: false
  failed_when: false

- name: Show the findings
  ansible.builtin.debug:
    var: ashlar_preflight.stdout_lines

- name: Require a suitable machine
  ansible.builtin.assert:
    that: ashlar_preflight.rc == 0 or ashlar_ignore_preflight | bool
    fail_msg: >-
      `ashlar preflight` failed on {{ inventory_hostname }}. Fix the findings above, or accept them with
      `-e ashlar_ignore_preflight=true`. {{ ashlar_preflight.stderr }}
    quiet: true
