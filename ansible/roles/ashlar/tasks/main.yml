---
- name: Check the host
  ansible.builtin.import_tasks: preflight.yml

- name: Check the network settings
  ansible.builtin.import_tasks: network.yml

- name: Read the package
  when: ashlar_package | length > 0
  block:
    - name: Read the package
      ansible.builtin.import_tasks: package.yml
  rescue:
    # A host that has the program does not need the package.
    - name: Require the package for a new host
      ansible.builtin.assert:
        that: ashlar_binary.stat.exists
        fail_msg: "{{ ashlar_package }} cannot be read as a package of Ashlar; the error is above. Nothing was changed."
        quiet: true

- name: Compare the package with the feature level
  ansible.builtin.import_tasks: level.yml
  when: not (ansible_play_hosts | map("extract", hostvars, ["ashlar_binary", "stat", "exists"]) is all)

- name: Install the package
  ansible.builtin.import_tasks: install.yml
  when: not ashlar_binary.stat.exists

- name: Prepare the drives
  ansible.builtin.import_tasks: drives.yml

- name: Configure and start the node
  ansible.builtin.import_tasks: node.yml

- name: Check the build of a new node
  ansible.builtin.import_tasks: running.yml
  when: not (ashlar_binary.stat.exists or ansible_check_mode or ashlar_restoring)

- name: Form the cluster
  ansible.builtin.import_tasks: cluster.yml
  when: not ashlar_restoring

- name: Check whether the node needs a restart
  ansible.builtin.import_tasks: outdated.yml
  when: not ashlar_restoring
