---
- name: Require that the hosts to lock out are in the inventory
  ansible.builtin.assert:
    that: ashlar_ca_left_out | difference(groups.ashlar) | length == 0
    fail_msg: "The inventory has no host {{ ashlar_ca_left_out | difference(groups.ashlar) | join(', ') }}. Nothing was changed."
    quiet: true

- name: Ask the node for its CA
  ansible.builtin.command:
    argv: "{{ ashlar_ca_command + ['status'] + ashlar_admin }}"
  register: ashlar_ca_asked
  changed_when: false
  check_mode: false

- name: Note the CA of the node
  ansible.builtin.set_fact:
    ashlar_ca: "{{ ashlar_ca_asked.stdout | from_json }}"

- name: Choose the host that has or creates the new CA
  ansible.builtin.set_fact:
    ashlar_ca_source: "{{ (joined + finished + ansible_play_hosts) | first }}"
  vars:
    stages: "{{ ansible_play_hosts | zip(ansible_play_hosts | map('extract', hostvars, ['ashlar_ca', 'stage'])) | list }}"
    joined: "{{ stages | selectattr(1, 'equalto', 'joined') | map('first') | list }}"
    finished: "{{ stages | selectattr(1, 'equalto', 'finished') | map('first') | list }}"

- name: End a dry run
  ansible.builtin.meta: end_play
  when: ansible_check_mode

# A host to lock out may have got the CA of a finished replacement.
- name: Create the new CA
  ansible.builtin.command:
    argv: "{{ ashlar_ca_command + ['start'] + ashlar_admin }}"
  when: >-
    inventory_hostname == ashlar_ca_source and (ashlar_ca.stage in ["original", "confirmed"]
    or ashlar_ca.stage == "finished" and ashlar_ca_left_out | length > 0)
  register: ashlar_ca_started
  changed_when: true
  failed_when: false
  no_log: true

- name: Say why the CA was not created
  ansible.builtin.fail:
    msg: "{{ ashlar_ca_started.stderr }}"
  when: ashlar_ca_started.rc | default(0) != 0

- name: Join the new CA
  when: >-
    inventory_hostname != ashlar_ca_source and (hostvars[ashlar_ca_source].ashlar_ca_started is not skipped
    or ashlar_ca.fingerprint != hostvars[ashlar_ca_source].ashlar_ca.fingerprint)
  block:
    - name: Get a token
      ansible.builtin.command:
        argv: "{{ ashlar_ca_command + ['token'] + ashlar_admin }}"
      register: ashlar_ca_token
      changed_when: false
      no_log: true
      delegate_to: "{{ ashlar_ca_source }}"

    - name: Use the token
      ansible.builtin.command:
        argv: "{{ ashlar_ca_command + ['join', '--peer', (ashlar_ca_token.stdout | from_json).peer, '--token', '-'] + ashlar_admin }}"
        stdin: "{{ (ashlar_ca_token.stdout | from_json).tokens | first }}"
      register: ashlar_ca_joined
      changed_when: true
      failed_when: false
      no_log: true

    - name: Say why the node did not join
      ansible.builtin.fail:
        msg: "{{ ashlar_ca_joined.stderr }}"
      when: ashlar_ca_joined.rc != 0

# On every host, so that no node depends on hearing of it from another.
- name: Lock the old CA out
  ansible.builtin.command:
    argv: "{{ ashlar_ca_command + ['finish'] + (['--without', without | join(',')] if without else []) + ashlar_admin }}"
  vars:
    addresses: >-
      [{% for host in ashlar_ca_left_out %}"{{ hostvars[host].ashlar_address | default(hostvars[host].ansible_host) | default(host) }}:{{
      hostvars[host].ashlar_rpc_listen | default(ashlar_rpc_listen) | split(':') | last }}"{{ '' if loop.last else ',' }}{% endfor %}]
    without: "{{ ashlar_ca.nodes | selectattr('rpc', 'in', addresses | from_json) | map(attribute='id') | list }}"
  register: ashlar_ca_finished
  changed_when: ashlar_ca_finished.rc == 0 and (ashlar_ca_finished.stdout | from_json).changed

- name: Require that the hosts to lock out lack the new CA
  ansible.builtin.assert:
    that: (ashlar_ca_finished.stdout | from_json).warnings | length == 0
    fail_msg: >-
      {{ (ashlar_ca_finished.stdout | from_json).warnings | join('. ') }}: run `ashlar cluster replace-ca start` on one node,
      then this playbook.
    quiet: true

- name: List the other secrets
  ansible.builtin.debug:
    msg: >-
      {{ ["The old CA is locked out. A stolen node or backup also has:"]
      + secrets | map(attribute="what") | zip(secrets | map(attribute="to_do")) | map("join", ": ") | list
      + ["Change these, then run `ashlar cluster replace-ca confirm` on one node."] }}
  vars:
    secrets: "{{ (ashlar_ca_finished.stdout | from_json).secrets }}"
  when: inventory_hostname == ashlar_ca_source
