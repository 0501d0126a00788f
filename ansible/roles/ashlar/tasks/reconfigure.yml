---
# Gives a running node its new configuration, and restores the previous one if the node does not start with it.
- name: Wait until the node may stop
  ansible.builtin.include_tasks: gate.yml

- name: Apply the configuration
  block:
    - name: Write the configuration
      ansible.builtin.import_tasks: configure.yml

    - name: Restart the node
      ansible.builtin.systemd_service:
        name: ashlar
        state: restarted
  rescue:
    - name: Read the node's log
      ansible.builtin.command:
        argv: [journalctl, --unit, ashlar, --lines, "8", --output, cat]
      register: ashlar_log
      changed_when: false
      failed_when: false

    - name: Restore the previous configuration
      ansible.builtin.copy:
        content: "{{ ashlar_present_config.content | b64decode }}"
        dest: "{{ ashlar_config }}"
        owner: root
        group: ashlar
        mode: "0640"

    - name: Start the node with the previous configuration
      ansible.builtin.systemd_service:
        name: ashlar
        state: restarted

    - name: Report the failed configuration
      ansible.builtin.fail:
        msg: >-
          {{ inventory_hostname }} did not start with the new configuration, and runs with the previous one again.
          No further host was changed. Its log: {{ ashlar_log.stdout }}

- name: Wait until the cluster is healthy again
  ansible.builtin.include_tasks: gate.yml
