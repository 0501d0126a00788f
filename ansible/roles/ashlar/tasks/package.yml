---
# Sets `ashlar_builds`: what is in `ashlar_package`, what is installed and what runs. Leaves nothing on the host.
- name: Make a temporary folder for the package
  ansible.builtin.tempfile:
    state: directory
  register: ashlar_staging
  changed_when: false
  check_mode: false

- name: Read the package
  check_mode: false
  block:
    - name: Copy the package there
      ansible.builtin.copy:
        src: "{{ ashlar_package }}"
        dest: "{{ ashlar_staging.path }}/package"
        mode: "0644"
      changed_when: false
      when: not ashlar_package_is_url

    - name: Download the package there
      ansible.builtin.get_url:
        url: "{{ ashlar_package }}"
        dest: "{{ ashlar_staging.path }}/package"
        mode: "0644"
      changed_when: false
      when: ashlar_package_is_url

    - name: Compare it with the build of the host
      ansible.builtin.command:
        argv: [bash, -s, "{{ ashlar_staging.path }}/package"]
        stdin: "{{ lookup('ansible.builtin.file', 'builds.sh') }}"
      register: ashlar_compared
      changed_when: false

    - name: Note the builds
      ansible.builtin.set_fact:
        ashlar_builds: "{{ ashlar_compared.stdout | from_json }}"
  always:
    - name: Remove the temporary folder
      ansible.builtin.file:
        path: "{{ ashlar_staging.path }}"
        state: absent
      changed_when: false
