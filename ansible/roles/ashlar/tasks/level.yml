---
# Refuses a package whose build cannot run at the feature level of the cluster. Needs `ashlar_builds`.
# Hosts outside --limit are asked too: the node that has to go back may be the one that does not start.
- name: Ask the nodes for the feature level of the cluster
  ansible.builtin.command:
    argv: "{{ ['ashlar', 'upgrade', 'status'] + ashlar_admin }}"
  delegate_to: "{{ item }}"
  loop: "{{ groups['ashlar'] }}"
  register: ashlar_levels
  # With `run_once` or `any_errors_fatal`, a host that is unreachable would end the playbook here, with exit code 0.
  when: inventory_hostname == ansible_play_hosts | first
  any_errors_fatal: false
  ignore_unreachable: true
  failed_when: false
  changed_when: false
  check_mode: false

- name: Refuse a package that is too old for the cluster
  ansible.builtin.assert:
    that: ashlar_builds.package.level >= needed | int
    fail_msg: >-
      Package {{ ashlar_builds.package.version }} understands feature level {{ ashlar_builds.package.level }},
      {{ finalized if known else unknown }} Nothing was changed.
    quiet: true
  vars:
    finalized: "and the cluster is at level {{ needed }}: after `ashlar upgrade finalize` no node can go back to it. Use a newer package."
    unknown: >-
      the cluster may be at level {{ needed }}, and no node answers. Start a node; or, if `ashlar upgrade finalize` was not run with the
      installed build, add `-e ashlar_feature_level={{ ashlar_builds.package.level }}`.
    asked: "{{ hostvars[ansible_play_hosts | first].ashlar_levels.results }}"
    answers: "{{ asked | selectattr('rc', 'defined') | selectattr('rc', 'equalto', 0) | map(attribute='stdout') | list }}"
    known: "{{ answers | map('from_json') | map(attribute='feature_level') | list }}"
    needed: "{{ known | max if known else ashlar_feature_level | default(ashlar_builds.installed.level, true) }}"
  when: ashlar_builds is defined and (ashlar_upgrading or not ashlar_builds.installed.sha256)
