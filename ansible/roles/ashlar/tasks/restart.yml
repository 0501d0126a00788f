---
- name: Check whether the node is running
  ansible.builtin.systemd_service:
    name: ashlar
  register: ashlar_service

- name: Wait until the node may stop
  ansible.builtin.include_tasks: gate.yml
  when: ashlar_service.status.ActiveState == "active"

- name: Restart the node
  ansible.builtin.systemd_service:
    name: ashlar
    state: restarted

- name: Wait until the cluster is healthy again
  ansible.builtin.include_tasks: gate.yml
