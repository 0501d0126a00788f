---
# A new cluster tells the first user's keys once: here it is made sure that they can be kept.
- name: Refuse to create a cluster from only some of the hosts
  ansible.builtin.assert:
    that: ansible_limit is not defined
    fail_msg: "None of these hosts is in a cluster. If the others are, include one of them in --limit; else run without it."
    quiet: true

- name: Require all hosts
  ansible.builtin.import_tasks: all-hosts.yml

- name: Look for older keys
  ansible.builtin.stat:
    path: "{{ ashlar_keys_file }}"
  register: ashlar_older_keys
  delegate_to: localhost
  become: false

- name: Check that ansible-vault can encrypt
  ansible.builtin.command:
    argv: ["{{ ansible_playbook_python }}", -m, ansible, vault, encrypt, --output, "-"]
    stdin: nothing
  environment:
    ANSIBLE_CONFIG: "{{ ansible_config_file | default('', true) }}"
  register: ashlar_vault
  changed_when: false
  failed_when: false
  check_mode: false
  delegate_to: localhost
  become: false

- name: Require that the keys can be saved
  ansible.builtin.assert:
    that:
      - ashlar_vault.rc == 0
      - not ashlar_older_keys.stat.exists
    fail_msg: >-
      {{ "There is " ~ ashlar_keys_file ~ " from another cluster: move it away." if ashlar_older_keys.stat.exists else
      "The first user's keys could not be encrypted: name a password file as `vault_password_file` in ansible.cfg or in
      ANSIBLE_VAULT_PASSWORD_FILE. ansible-vault said: " ~ ashlar_vault.stderr.splitlines() | last | default('', true) }}
    quiet: true
