---
# Needs plan.yml.
- name: Install the package
  ansible.builtin.include_tasks: install.yml
  when: ashlar_package_differs

- name: Check whether the node needs a restart
  ansible.builtin.include_tasks: outdated.yml
  when: not ashlar_package_differs and ashlar_builds.running == ashlar_builds.package.sha256

- name: Note whether this run changes the node
  ansible.builtin.set_fact:
    ashlar_upgraded: "{{ ashlar_package_differs or ashlar_builds.running != ashlar_builds.package.sha256 or ashlar_outdated }}"

- name: Restart the node
  ansible.builtin.include_tasks: restart.yml
  when: ashlar_upgraded

- name: Check its build before the next node stops
  ansible.builtin.include_tasks: running.yml
  when: ashlar_upgraded and not ansible_check_mode
