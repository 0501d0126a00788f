---
- name: Write the configuration
  # The URL of a proxy may have a password.
  diff: "{{ ansible_diff_mode and '@' not in ashlar_config_text }}"
  ansible.builtin.copy:
    content: "{{ ashlar_config_text }}"
    dest: "{{ ashlar_config }}"
    owner: root
    group: ashlar
    mode: "0640"
