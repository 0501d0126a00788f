---
# Configures and starts a stopped node. Running nodes get a new configuration later, one at a time, from reconfigure.yml.
- name: Read the state of the node
  when: ashlar_binary.stat.exists
  block:
    - name: Check whether the node is running
      ansible.builtin.systemd_service:
        name: ashlar
      register: ashlar_service

    - name: Read its configuration
      ansible.builtin.slurp:
        src: "{{ ashlar_config }}"
      register: ashlar_present_config
      no_log: true
      failed_when: false

- name: Note whether a running node needs a new configuration
  ansible.builtin.set_fact:
    ashlar_was_running: "{{ is_running }}"
    ashlar_reconfigure: "{{ is_running and present not in ['', ashlar_config_text] }}"
  vars:
    is_running: "{{ ashlar_service.status.ActiveState | default('') == 'active' }}"
    present: "{{ ashlar_present_config.content | default('') | b64decode }}"

- name: Refuse to take the encryption keys from a node
  ansible.builtin.assert:
    that: ashlar_all_settings.key_file is defined or not ashlar_present_key_file
    fail_msg: >-
      {{ inventory_hostname }} uses the keys in {{ ashlar_present_key_file }}, but the inventory has no `ashlar_encryption_keys`.
      If no object is encrypted with them, delete `key_file` from {{ ashlar_config }} first.
    quiet: true

- name: Refuse to turn TLS off by mistake
  ansible.builtin.assert:
    that: "certificate not in ashlar_present_config.content | default('') | b64decode or ashlar_has_tls or 's3.tls_cert' in ashlar_settings"
    fail_msg: >-
      {{ inventory_hostname }} serves TLS, but the inventory has no `ashlar_tls_cert`. To serve plain HTTP, add `-e ashlar_remove_tls=true`.
    quiet: true
  vars:
    certificate: '"{{ ashlar_secrets_dir }}/s3.pem"'
  when: not ashlar_remove_tls | bool

- name: Validate the configuration, and install its secrets
  ansible.builtin.include_tasks: "{{ 'secrets.yml' if ashlar_secrets else 'validate.yml' }}"
  when: ashlar_binary.stat.exists or not ansible_check_mode

- name: Write the configuration
  ansible.builtin.import_tasks: configure.yml
  when: not ashlar_reconfigure

- name: Set up the machine
  ansible.builtin.include_tasks: system.yml
  when: '[ashlar_time_sync, ashlar_firewall, ashlar_sysctl, ashlar_fstrim, ashlar_log_rotation] | map("bool") is any'

- name: Check a new machine
  ansible.builtin.import_tasks: machine.yml
  when: not (ashlar_identity.stat.exists or ashlar_was_running or ansible_check_mode or ashlar_restoring)

- name: Start the node
  ansible.builtin.systemd_service:
    name: ashlar
    state: started
    enabled: true
    daemon_reload: "{{ ashlar_mounts is changed }}" # It reads /etc/fstab then.
  # A check finds no service before the package is there.
  when: (ashlar_binary.stat.exists or not ansible_check_mode) and not ashlar_restoring
