---
# Fails unless the node's process is the program of `ashlar_package`, and answers. Needs `ashlar_builds`.
- name: Find the build that runs
  ansible.builtin.command:
    argv: [bash, -s]
    stdin: "{{ lookup('ansible.builtin.file', 'builds.sh') }}"
  register: ashlar_found_running
  changed_when: false

- name: Require the build of the package
  ansible.builtin.assert:
    that:
      - found.installed == ashlar_builds.package
      - found.running == ashlar_builds.package.sha256
    fail_msg: >-
      {{ inventory_hostname }} does not run the build of package {{ ashlar_builds.package.version }}:
      {{ not_installed if found.installed != ashlar_builds.package else other_program if found.running else stopped }}
    quiet: true
  vars:
    not_installed: another build is installed, with version "{{ found.installed.version }}".
    other_program: its service runs another program than /usr/bin/ashlar. See `systemctl cat ashlar`.
    stopped: its service does not run. See `journalctl --unit ashlar`.
    found: "{{ ashlar_found_running.stdout | from_json }}"

- name: Wait until the node answers
  ansible.builtin.command:
    argv: "{{ ['ashlar', 'status'] + ashlar_admin }}"
  register: ashlar_answered
  until: ashlar_answered.rc == 0
  retries: "{{ ashlar_wait_seconds }}"
  delay: 1
  changed_when: false
