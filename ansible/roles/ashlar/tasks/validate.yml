---
# Validates the new configuration without writing it, as the service user, who has to read the certificates and keys.
- name: Validate the configuration
  ansible.builtin.command:
    # That user may not open root's pipe as /dev/stdin, so `cat` provides another.
    argv: [runuser, --user, ashlar, --, sh, -c, cat | ashlar server --check --config /dev/stdin]
    stdin: "{{ ashlar_config_text }}"
    chdir: /
  register: ashlar_validated
  changed_when: false
  failed_when: false
  check_mode: false

- name: Refuse an invalid configuration
  ansible.builtin.assert:
    that: ashlar_validated.rc == 0
    fail_msg: >-
      The new configuration of {{ inventory_hostname }} is invalid, and none was written on any host. Check the inventory.
      {{ ashlar_validated.stderr | replace('/dev/stdin', ashlar_config) | replace(ashlar_staged ~ '/', 'the new ') }}
    quiet: true
  # Until the restore, the check refuses drives that the node does not know. The restore reads the configuration itself.
  when: not ashlar_restoring
