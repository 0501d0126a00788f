---
# Query each node's cluster membership, so that an interrupted run resumes where it stopped.
- name: Ask each node for its cluster
  ansible.builtin.command:
    argv: "{{ ['ashlar', 'status'] + ashlar_admin }}"
  register: ashlar_status
  until: ashlar_status.rc == 0
  retries: "{{ ashlar_wait_seconds }}"
  delay: 1
  changed_when: false
  check_mode: false
  when: ashlar_binary.stat.exists or not ansible_check_mode

- name: Remember the answers
  ansible.builtin.set_fact:
    ashlar_peer: "{{ ashlar_rpc_advertise }}" # Other hosts see facts, but no defaults.
    ashlar_phase: "{{ (ashlar_status.stdout | default('{\"phase\": \"unformed\"}') | from_json).phase }}"
    ashlar_cluster: "{{ (ashlar_status.stdout | default('{\"cluster\": \"\"}') | from_json).cluster }}"

- name: Refuse nodes of different clusters
  ansible.builtin.assert:
    that: clusters | length <= 1
    fail_msg: "The nodes belong to {{ clusters | length }} clusters already: {{ clusters | join(', ') }}. Use one inventory per cluster."
    quiet: true
  vars:
    clusters: "{{ ansible_play_hosts | map('extract', hostvars, 'ashlar_cluster') | select | unique }}"
  run_once: true

- name: Choose the node that issues join tokens
  ansible.builtin.set_fact:
    ashlar_member: "{{ (members + ansible_play_hosts) | first }}"
  vars:
    members: "{{ dict(ansible_play_hosts | zip(clusters)) | dict2items | selectattr('value') | map(attribute='key') }}"
    clusters: "{{ ansible_play_hosts | map('extract', hostvars, 'ashlar_cluster') }}"

- name: Make a cluster
  ansible.builtin.include_tasks: init.yml
  when:
    - ashlar_phase == "unformed"
    - inventory_hostname == ashlar_member

- name: Let the other nodes join
  ansible.builtin.include_tasks: join.yml
  when:
    - ashlar_phase == "unformed"
    - inventory_hostname != ashlar_member

- name: Bootstrap and finalize the cluster
  ansible.builtin.include_tasks: bootstrap.yml
  when:
    - hostvars[ashlar_member].ashlar_phase != "ready"
    - inventory_hostname == ashlar_member
