---
# The end of an upgrade: checks the build of every node, and says what the run did.
- name: Check the build of every node
  when: not ansible_check_mode
  block:
    - name: Check the node of each host
      ansible.builtin.import_tasks: running.yml

    - name: Ask the cluster for the builds of all its nodes
      ansible.builtin.command:
        argv: "{{ ['ashlar', 'upgrade', 'status'] + ashlar_admin }}"
      register: ashlar_cluster_builds
      changed_when: false
      run_once: true # noqa: run-once[task] - the plays use the linear strategy

    - name: Note the other nodes that have another build or do not answer
      ansible.builtin.set_fact:
        ashlar_left: "{{ others | difference(alike) | map(attribute='rpc') | sort }}"
      vars:
        nodes: "{{ (ashlar_cluster_builds.stdout | from_json).nodes }}"
        checked: "{{ ansible_play_hosts | map('extract', hostvars, ['ashlar_answered', 'stdout']) | map('from_json') | map(attribute='node') | list }}"
        build: "{{ (nodes | selectattr('node', 'equalto', checked | first) | first).build }}"
        others: "{{ nodes | rejectattr('node', 'in', checked) | list }}"
        alike: "{{ others | selectattr('build', 'equalto', build) | selectattr('understands', 'number') | list }}"
      run_once: true # noqa: run-once[task]

    - name: Require that those nodes are in the inventory
      ansible.builtin.assert:
        that: ashlar_left | length == 0 or ansible_limit is defined
        fail_msg: >-
          The nodes at {{ ashlar_left | join(", ") }} are not in the inventory, and run another build or do not answer. Add their hosts and
          run this again.
        quiet: true
      run_once: true # noqa: run-once[task]

- name: Say what was done
  ansible.builtin.debug:
    msg: "{{ [nothing if not changed else planned if ansible_check_mode else done] + ([left] if ashlar_left | default([]) else []) }}"
  vars:
    nothing: "Nothing was changed: {{ ansible_play_hosts | join(', ') }} already ran {{ version }}."
    planned: "A run would restart {{ changed | join(', ') }} with {{ version }}, in place of {{ before }}."
    done: "Restarted {{ changed | join(', ') }} with {{ version }}, in place of {{ before }}. It runs on {{ ansible_play_hosts | join(', ') }}."
    left: "Outside --limit, the nodes at {{ ashlar_left | default([]) | join(', ') }} run another build or do not answer."
    upgraded: "{{ dict(ansible_play_hosts | zip(ansible_play_hosts | map('extract', hostvars, 'ashlar_upgraded'))) }}"
    changed: "{{ upgraded | dict2items | selectattr('value') | map(attribute='key') | list }}"
    version: "{{ ansible_play_hosts | map('extract', hostvars, ['ashlar_builds', 'package', 'version']) | unique | join(', ') }}"
    before: "{{ changed | map('extract', hostvars, ['ashlar_builds', 'installed', 'version']) | unique | join(', ') }}"
  run_once: true # noqa: run-once[task]
