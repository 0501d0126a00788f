---
# Compares the new key file with the one that it would overwrite, and with the one that the node is configured with.
- name: Read the fingerprints of the key files
  ansible.builtin.command:
    argv: [sh, -c, '{{ "" if required else unless_absent }} ashlar key fingerprints --json "$0"', "{{ item }}"]
  vars:
    # Only the role's own file may be absent. Keys elsewhere, such as a stopped node's credential, must be compared.
    required: "{{ item != ashlar_secrets_dir ~ '/keys' }}"
    unless_absent: test ! -e "$0" ||
  loop: "{{ [ashlar_staged ~ '/keys', ashlar_secrets_dir ~ '/keys', ashlar_present_key_file] | select | unique | list }}"
  register: ashlar_fingerprints
  changed_when: false

- name: Record the fingerprints
  ansible.builtin.set_fact:
    ashlar_new_keys: "{{ files[0] }}"
    ashlar_held_keys: "{{ files[1:] | map(attribute='all') | flatten }}"
    ashlar_encrypting_keys: "{{ files[1:] | map(attribute='encrypting') | flatten }}"
  vars:
    files: "{{ ashlar_fingerprints.results | map(attribute='stdout') | select | map('from_json') | list }}"

- name: Refuse a key file that lacks a key
  ansible.builtin.assert:
    that: lacking | length == 0
    fail_msg: >-
      {{ ashlar_encryption_keys }} lacks the keys {{ lacking | join(', ') }} of {{ inventory_hostname }}, so objects could become
      unreadable. No key file was changed. Add those keys to it, or run `ashlar key erase` on each host first.
    quiet: true
  vars:
    lacking: "{{ ashlar_held_keys | difference(ashlar_new_keys.all) }}"

- name: Refuse to encrypt with a key that no node has yet
  ansible.builtin.assert:
    that: ashlar_encrypting_keys is subset(ashlar_new_keys.encrypting) or ashlar_new_keys.encrypting is subset(distributed)
    fail_msg: >-
      {{ ashlar_encryption_keys }} encrypts with a key that the nodes could not read during their restarts. No key file was changed.
      Run site.yml with the file from after `ashlar key new`, and then with the one from after `ashlar key promote`.
    quiet: true
  vars:
    distributed: "{{ ansible_play_hosts | map('extract', hostvars) | map(attribute='ashlar_held_keys', default=[]) | flatten }}"
