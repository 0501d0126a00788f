---
# Whether the cluster can do without this node now: `ashlar upgrade check` decides it, and says why. A node that is back passes
# again once the cluster is whole.
- name: Wait until this node can stop safely
  when: not ashlar_accept_outage | bool
  block:
    - name: Find the number of the node
      ansible.builtin.command:
        argv: "{{ ['ashlar', 'status'] + ashlar_admin }}"
      register: ashlar_status
      changed_when: false
      check_mode: false

    # The first host of a play has the newest program, whose answer counts.
    - name: Check that reads and writes continue without it
      ansible.builtin.command:
        argv: >-
          {{ ['ashlar', 'upgrade', 'check', '--node', (ashlar_status.stdout | from_json).node | string,
          '--wait', ashlar_wait_seconds | string ~ 's'] + ashlar_admin }}
      delegate_to: "{{ ansible_play_hosts_all | first }}"
      register: ashlar_check
      changed_when: false
      check_mode: false
  rescue:
    - name: Report why the node cannot stop
      ansible.builtin.fail:
        msg: >-
          {{ inventory_hostname }} cannot be stopped safely: {{ answer | trim | default('its node does not answer', true) }}.
          No further node was stopped. Fix what `ashlar status` or `journalctl --unit ashlar` reports and run this again, or accept
          a short outage with `-e ashlar_accept_outage=true`.
      vars:
        answer: "{{ ashlar_check.stdout | default('', true) }}"
