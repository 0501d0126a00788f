---
- name: Choose drives by the filter
  ansible.builtin.include_tasks: filter.yml
  vars:
    ashlar_take_blank: true
  when: ashlar_drive_filter | length > 0

- name: Check the host
  ansible.builtin.import_tasks: preflight.yml
  vars:
    ashlar_adding: true

- name: Require a new drive
  ansible.builtin.assert:
    that: ansible_play_hosts | map('extract', hostvars, 'ashlar_further') | flatten | length > 0
    fail_msg: "There is no new drive in `ashlar_drives`, and `ashlar_drive_filter` matches no blank device. Nothing was added."
    quiet: true

- name: Read the feature level
  ansible.builtin.import_tasks: running-level.yml

- name: Prepare the devices
  ansible.builtin.import_tasks: drives.yml

- name: Add the drives to the cluster
  ansible.builtin.command:
    argv: "{{ ['ashlar', 'drive', 'add', item.path] + ashlar_capacity_flag + ashlar_admin }}"
  loop: "{{ ashlar_further }}"
  loop_control:
    label: "{{ item.path }}"
  throttle: 1
  changed_when: true
