---
# Replaces the cluster's CA. Hosts in `-e ashlar_lock_out=HOST,HOST` are not contacted, and end up locked out.
# Until the replacement is confirmed, another run continues it, and readmits hosts that were down.
# With hosts to lock out, it then makes a new one, because those hosts may have the last CA.
- name: Require hosts
  ansible.builtin.import_playbook: require-hosts.yml

- name: Replace the CA
  hosts: "{{ (['ashlar'] + ashlar_lock_out | default('') | split(',') | map('trim') | select | list) | join(':!') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Replace the CA
      ansible.builtin.include_role:
        name: ashlar
        tasks_from: replace-ca
