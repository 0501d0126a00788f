---
# The machines of the group `ashlar_clients` load the cluster together, and their runs are added up:
# `-e "ashlar_bench='--mix get --size 1MiB --time 2m'"`. Keys come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
- name: Require hosts
  ansible.builtin.import_playbook: require-hosts.yml
  vars:
    ashlar_group: ashlar_clients

- name: Load the cluster from several machines
  hosts: ashlar_clients
  gather_facts: false
  any_errors_fatal: true
  vars:
    ashlar_bench: --profile standard
    ashlar_endpoints: "{{ ashlar_node_urls | split }}"
    ashlar_node_urls: >-
      {% for node in groups.ashlar | map('extract', hostvars) %}
      {% set scheme = 'https' if node.ashlar_settings.s3.tls_cert is defined or node.ashlar_tls_cert | default('') else 'http' %}
      {% set address = node.ashlar_address | default(node.ansible_host) | default(node.inventory_hostname) %}
      {% set port = node.ashlar_s3_listen | default('9000') | string | split(':') | last %}
      {{ node.ashlar_settings.s3_advertise | default(scheme ~ '://' ~ address ~ ':' ~ port) }}
      {% endfor %}
    ashlar_ca_bundle: "{{ lookup('ansible.builtin.env', 'AWS_CA_BUNDLE') }}"
    ashlar_program: /usr/bin/ashlar
    ashlar_keys:
      AWS_ACCESS_KEY_ID: "{{ lookup('ansible.builtin.env', 'AWS_ACCESS_KEY_ID') }}"
      AWS_SECRET_ACCESS_KEY: "{{ lookup('ansible.builtin.env', 'AWS_SECRET_ACCESS_KEY') }}"
  tasks:
    - name: Require keys
      ansible.builtin.assert:
        that: ashlar_keys.AWS_ACCESS_KEY_ID | length > 0 and ashlar_keys.AWS_SECRET_ACCESS_KEY | length > 0
        fail_msg: Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to the keys of a user who may make buckets
        quiet: true
      run_once: true

    - name: Make a folder for the program here
      ansible.builtin.tempfile:
        state: directory
      register: ashlar_here
      delegate_to: localhost
      run_once: true
      changed_when: false

    - name: Make a folder for the program on each client
      ansible.builtin.tempfile:
        state: directory
      register: ashlar_there
      changed_when: false

    - name: Load the cluster, and clean up
      block:
        - name: Fetch the program of the first node
          ansible.builtin.fetch:
            src: "{{ ashlar_program }}"
            dest: "{{ ashlar_here.path }}/ashlar"
            flat: true
          delegate_to: "{{ groups.ashlar | first }}"
          run_once: true
          changed_when: false

        - name: Copy it to the clients
          ansible.builtin.copy:
            src: "{{ ashlar_here.path }}/ashlar"
            dest: "{{ ashlar_there.path }}/ashlar"
            mode: "0755"
          changed_when: false

        - name: Copy the CA certificates to the clients
          ansible.builtin.copy:
            src: "{{ ashlar_ca_bundle }}"
            dest: "{{ ashlar_there.path }}/ca.pem"
            mode: "0644"
          changed_when: false
          when: ashlar_ca_bundle | length > 0

        - name: Load the cluster
          ansible.builtin.command:
            argv: "{{ [ashlar_there.path ~ '/ashlar', 'bench', '--json'] + addresses + ashlar_bench | split }}"
          vars:
            addresses: "{{ ashlar_endpoints | map('regex_replace', '^', '--endpoint=') | list }}"
          environment: "{{ ashlar_keys | combine({'AWS_CA_BUNDLE': ashlar_there.path ~ '/ca.pem'} if ashlar_ca_bundle else {}) }}"
          register: ashlar_run
          changed_when: false

        - name: Collect the results
          ansible.builtin.copy:
            content: "{{ hostvars[item].ashlar_run.stdout }}"
            dest: "{{ ashlar_there.path }}/{{ item }}.json"
            mode: "0600"
          loop: "{{ ansible_play_hosts }}"
          run_once: true
          changed_when: false

        - name: Merge the results
          ansible.builtin.command:
            argv: "{{ [ashlar_there.path ~ '/ashlar', 'bench', 'merge'] + files }}"
          vars:
            files: "{{ ansible_play_hosts | map('regex_replace', '^(.*)$', ashlar_there.path ~ '/\\1.json') | list }}"
          register: ashlar_sum
          run_once: true
          changed_when: false

        - name: Print the results
          ansible.builtin.debug:
            var: ashlar_sum.stdout_lines
          run_once: true
      always:
        - name: Remove the program from the clients
          ansible.builtin.file:
            path: "{{ ashlar_there.path }}"
            state: absent
          changed_when: false

        - name: Remove the local copy of the program
          ansible.builtin.file:
            path: "{{ ashlar_here.path }}"
            state: absent
          delegate_to: localhost
          run_once: true
          changed_when: false
