---
- name: Write the configuration
  ansible.builtin.copy:
    content: "{{ ashlar_config_text }}"
    dest: "{{ ashlar_config }}"
    owner: root
    group: ashlar
    mode: "0640"
