---
# A node makes its admin socket when it starts: configuration or program that are newer have not been read yet.
- name: Check whether the node runs with outdated files
  ansible.builtin.command:
    argv: [find, /usr/bin/ashlar, "{{ ashlar_config }}", -cnewer, "{{ ashlar_data_dir }}/admin.sock"]
  register: ashlar_newer
  changed_when: false
  check_mode: false
  when: ashlar_binary.stat.exists or not ansible_check_mode

- name: Note whether it has to restart
  ansible.builtin.set_fact:
    ashlar_outdated: "{{ ashlar_newer.stdout | default('') | length > 0 }}"
