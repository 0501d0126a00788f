---
# Installs `ashlar_packages`. Sets `ashlar_has_packages`, which is false only in a dry run that would install some.
- name: Look for system packages
  ansible.builtin.command:
    argv: "{{ (['dpkg-query', '--show', '--showformat=${db:Status-Status} '] if ashlar_is_debian else ['rpm', '--query']) + ashlar_packages }}"
  register: ashlar_queried
  changed_when: ashlar_queried.rc != 0 or (ashlar_is_debian and ashlar_queried.stdout.split() | unique != ['installed'])
  failed_when: false
  check_mode: false

- name: Install system packages
  ansible.builtin.package:
    name: "{{ ashlar_packages }}"
    update_cache: true
  when: ashlar_queried is changed and not ansible_check_mode

- name: Note whether their services exist
  ansible.builtin.set_fact:
    ashlar_has_packages: "{{ ashlar_queried is not changed or not ansible_check_mode }}"
