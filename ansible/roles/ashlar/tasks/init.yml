---
- name: Make the cluster
  ansible.builtin.command:
    argv: "{{ ['ashlar', 'cluster', 'init'] + ashlar_admin }}"
    creates: "{{ ashlar_data_dir }}/node.json"
  register: ashlar_made
  failed_when: false
  no_log: true

- name: Report why the cluster was not created
  ansible.builtin.fail:
    msg: "`ashlar cluster init` on {{ inventory_hostname }}: {{ ashlar_made.stderr }}"
  when: ashlar_made.rc | default(0) != 0

- name: Save the root user's keys
  ansible.builtin.command:
    argv: ["{{ ansible_playbook_python }}", -m, ansible, vault, encrypt, --output, "{{ ashlar_keys_file }}"]
    stdin: "{{ {'access_key': keys.access_key, 'secret_key': keys.secret_key} | to_nice_yaml }}"
    creates: "{{ ashlar_keys_file }}"
  vars:
    keys: "{{ ashlar_made.stdout | from_json }}"
  environment:
    ANSIBLE_CONFIG: "{{ ansible_config_file | default('', true) }}"
  register: ashlar_kept
  failed_when: false
  when: not ansible_check_mode
  no_log: true
  delegate_to: localhost
  become: false

- name: Report that the keys were not saved
  ansible.builtin.fail:
    msg: >-
      The cluster is there, but its first keys could not be written to {{ ashlar_keys_file }}: {{ ashlar_kept.stderr }}. `ashlar user create --id root
      --admin {{ ashlar_data_dir }}/admin.sock` on {{ inventory_hostname }} prints others. Then run this again.
  when: ashlar_kept.rc | default(0) != 0
