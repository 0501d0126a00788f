---
- name: Require all hosts
  ansible.builtin.import_tasks: all-hosts.yml

- name: Bootstrap the cluster
  ansible.builtin.command:
    argv: "{{ ['ashlar', 'cluster', 'bootstrap'] + (['--profile', ashlar_profile] if ashlar_profile else []) + ashlar_admin }}"
  changed_when: true

# For older packages, whose bootstrap does not finalize.
- name: Raise the feature level
  ansible.builtin.command:
    argv: "{{ ['ashlar', 'upgrade', 'finalize'] + ashlar_admin }}"
  changed_when: true

- name: Wait until the cluster is healthy
  ansible.builtin.command:
    argv: "{{ ['ashlar', 'status'] + ashlar_admin }}"
  register: ashlar_settled
  until: (ashlar_settled.stdout | from_json).verdict.level in ["safe", "look"]
  retries: "{{ ashlar_wait_seconds }}"
  delay: 1
  changed_when: false
  when: not ansible_check_mode
