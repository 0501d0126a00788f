---
# From an inventory to a cluster that takes data. May be run at any time: it changes what differs from the inventory, and nothing else.
- name: Require hosts
  ansible.builtin.import_playbook: require-hosts.yml

- name: Leave out hosts that are unreachable or lack a device
  hosts: ashlar
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Reach the host
      ansible.builtin.import_role:
        name: ashlar
        tasks_from: reach

- name: Make each host a node, and the nodes a cluster
  hosts: ashlar:&ashlar_usable
  become: true
  any_errors_fatal: true
  gather_subset: ["!all", hardware]
  roles:
    - role: ashlar

- name: Restart nodes that run with an older configuration, one after the other
  hosts: ashlar:&ashlar_usable
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Apply the new configuration
      ansible.builtin.include_role:
        name: ashlar
        tasks_from: reconfigure
      when: ashlar_reconfigure

    - name: Restart the node
      ansible.builtin.include_role:
        name: ashlar
        tasks_from: restart
      when: ashlar_outdated and not ashlar_reconfigure

- name: Set up the services around the cluster
  hosts: ashlar:&ashlar_usable
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Set up or release the virtual address
      ansible.builtin.include_role:
        name: ashlar
        tasks_from: "{{ 'balancer' if ashlar_virtual_address | default('') else 'no-balancer' }}"

    - name: Write the Prometheus targets
      ansible.builtin.include_role:
        name: ashlar
        tasks_from: prometheus
      when: ashlar_prometheus_targets | default("") | length > 0 and inventory_hostname == ashlar_member

    - name: Apply the content
      ansible.builtin.include_role:
        name: ashlar
        tasks_from: content
      when:
        - ashlar_content | default({}) | length > 0 and inventory_hostname == ashlar_member
        - ashlar_phase == "ready" or not ansible_check_mode

    - name: Pair the cluster with its second site
      ansible.builtin.include_role:
        name: ashlar
        tasks_from: second_site
      when:
        - ashlar_site | default({}) | length > 0 and inventory_hostname == ashlar_member
        - not ansible_check_mode

- name: Name the hosts that have another build than the package
  hosts: ashlar:&ashlar_usable
  gather_facts: false
  tasks:
    - name: Say that the package was not installed
      ansible.builtin.debug:
        msg: >-
          {{ inventory_hostname }} keeps its build, version {{ ashlar_builds.installed.version }}: site.yml installs only on new hosts.
          upgrade.yml installs `ashlar_package`, version {{ ashlar_builds.package.version }}.
      when: ashlar_binary.stat.exists and ashlar_builds is defined and ashlar_builds.installed != ashlar_builds.package

- name: Report the hosts that were left out
  hosts: ashlar
  gather_facts: false
  tasks:
    - name: Warn of unknown variables
      ansible.builtin.debug:
        msg: "WARNING: the role does not use {{ ashlar_unknown | join(', ') }}. Check the spelling."
      when: ashlar_unknown | length > 0

    - name: Require that the host was usable
      ansible.builtin.assert:
        that: not ashlar_left_out
        fail_msg: "This host was left unchanged. {{ ashlar_left_out }}"
        quiet: true
