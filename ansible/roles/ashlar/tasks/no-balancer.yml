---
# Releases the virtual address, if this role has set it up.
- name: Look for the role's keepalived configuration
  ansible.builtin.command:
    argv: [grep, --quiet, "^# Managed by the Ansible role ashlar", /etc/keepalived/keepalived.conf]
  register: ashlar_balanced
  changed_when: false
  failed_when: false
  check_mode: false

- name: Stop keepalived and HAProxy
  ansible.builtin.systemd_service:
    name: "{{ item }}"
    state: stopped
    enabled: false
  loop: [keepalived, haproxy]
  when: ashlar_balanced.rc | default(1) == 0

- name: Remove the keepalived configuration
  ansible.builtin.file:
    path: /etc/keepalived/keepalived.conf
    state: absent
  when: ashlar_balanced.rc | default(1) == 0
