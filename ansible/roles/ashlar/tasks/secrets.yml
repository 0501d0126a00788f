---
# Validates certificates and keys together with the configuration, on all hosts, and only then installs them.
- name: Validate the secrets in a temporary directory
  check_mode: false
  diff: false
  block:
    - name: Create the temporary directory in memory
      ansible.builtin.file:
        path: "{{ ashlar_staged }}"
        state: directory
        group: ashlar
        mode: "0750"
      changed_when: false

    - name: Copy the secrets there
      ansible.builtin.copy:
        src: "{{ item.src }}"
        dest: "{{ ashlar_staged }}/{{ item.name }}"
        owner: ashlar
        mode: "0600"
      loop: "{{ ashlar_secrets }}"
      changed_when: false

    - name: Validate the configuration with them
      ansible.builtin.import_tasks: validate.yml
      vars:
        ashlar_secrets_dir: "{{ ashlar_staged }}"

    - name: Compare the encryption keys
      ansible.builtin.import_tasks: compare-keys.yml
      when: ashlar_encryption_keys | length > 0
  always:
    - name: Remove the temporary directory
      ansible.builtin.file:
        path: "{{ ashlar_staged }}"
        state: absent
      changed_when: false

- name: Install the secrets
  ansible.builtin.copy:
    src: "{{ item.src }}"
    dest: "{{ ashlar_secrets_dir }}/{{ item.name }}"
    owner: ashlar
    group: ashlar
    mode: "0600"
  loop: "{{ ashlar_secrets }}"
  diff: false
  register: ashlar_secrets_installed

# A new key file needs a restart instead, which outdated.yml detects.
- name: Load the new certificate
  ansible.builtin.systemd_service:
    name: ashlar
    state: reloaded
  when:
    - ashlar_was_running
    - ashlar_secrets_installed.results | select("changed") | rejectattr("item.name", "equalto", "keys") | list | length > 0
