---
# A node makes its admin socket when it starts: configuration, keys or program that are newer have not been read yet.
- name: Check whether the node runs with outdated files
  ansible.builtin.command:
    argv: "{{ ['find', '/usr/bin/ashlar', ashlar_config] + key_file + ['-cnewer', ashlar_data_dir ~ '/admin.sock'] }}"
  vars:
    key_file: "{{ [ashlar_secrets_dir ~ '/keys'] if ashlar_encryption_keys and not ashlar_reconfigure | default(true) else [] }}"
  register: ashlar_newer
  changed_when: false
  check_mode: false
  when: ashlar_binary.stat.exists or not ansible_check_mode

- name: Note whether it has to restart
  ansible.builtin.set_fact:
    ashlar_outdated: "{{ ashlar_newer.stdout | default('') | length > 0 }}"
