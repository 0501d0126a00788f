---
# Everything that an upgrade can refuse before a host is changed.
- name: Check whether Ashlar is installed
  ansible.builtin.stat:
    path: /usr/bin/ashlar
    get_checksum: false
  register: ashlar_binary

- name: Require a node and a package
  ansible.builtin.assert:
    that: ashlar_binary.stat.exists and ashlar_package | length > 0
    fail_msg: "{{ 'Set `ashlar_package` to the package to install.' if ashlar_binary.stat.exists else 'There is no node yet: run site.yml.' }}"
    quiet: true

- name: Read the package
  ansible.builtin.import_tasks: package.yml

- name: Compare it with the feature level
  ansible.builtin.import_tasks: level.yml
  vars:
    ashlar_upgrading: true
