---
- name: Apply the users, policies, buckets and settings
  ansible.builtin.command:
    argv: "{{ ['ashlar', 'apply', '-'] + (['--dry-run'] if ansible_check_mode else []) + ashlar_admin }}"
    stdin: "{{ ashlar_content | combine(unencrypted if lacks_keys else {}, recursive=true) | to_json }}"
  vars:
    # A dry run has not installed the first keys, and the node would refuse default encryption without them.
    lacks_keys: >-
      {{ ansible_check_mode and ashlar_all_settings.key_file is defined and not ashlar_present_key_file
      and ashlar_content.settings["default-encryption"] is defined }}
    unencrypted: {settings: {default-encryption: none}}
  register: ashlar_applied
  changed_when: (ashlar_applied.stdout | default("{}", true) | from_json).changes | default([]) | length > 0
  failed_when: false
  check_mode: false
  no_log: true

- name: List the changes
  ansible.builtin.debug:
    msg: "{{ reply.changes + reply.warnings }}"
  vars:
    reply: "{{ ashlar_applied.stdout | from_json }}"
  when: ashlar_applied.stdout | length > 0 and reply.changes | length > 0

- name: Report why the content was not applied
  ansible.builtin.fail:
    msg: "`ashlar_content`: {{ ashlar_applied.stderr }}"
  when: ashlar_applied.rc != 0
