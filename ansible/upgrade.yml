---
# Installs `ashlar_package` on one node after the other and restarts it, each when the cluster can do without it.
# The package may be an older one as long as its build understands the feature level of the cluster.
- name: Require hosts
  ansible.builtin.import_playbook: require-hosts.yml

- name: Check the package before any host is changed
  hosts: ashlar
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check the package
      ansible.builtin.include_role:
        name: ashlar
        tasks_from: plan

- name: Upgrade one node after the other
  hosts: ashlar
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Upgrade the node
      ansible.builtin.include_role:
        name: ashlar
        tasks_from: upgrade

- name: Check the build that runs on every node
  hosts: ashlar
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check the nodes
      ansible.builtin.include_role:
        name: ashlar
        tasks_from: report
