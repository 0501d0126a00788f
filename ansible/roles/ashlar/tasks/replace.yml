---
- name: Choose drives by the filter
  ansible.builtin.include_tasks: filter.yml
  vars:
    ashlar_take_blank: true
  when: ashlar_drive_filter | length > 0

- name: Check the host
  ansible.builtin.import_tasks: preflight.yml
  vars:
    ashlar_replacing: true

- name: Require one blank device
  ansible.builtin.assert:
    that: ashlar_blank | length == 1
    fail_msg: >-
      One drive of {{ inventory_hostname }} has to be blank, the new one; {{ ashlar_blank | length }} are. Where the new
      device has another name, put it in the place of the old one in `ashlar_drives`.
    quiet: true

- name: Read the feature level
  ansible.builtin.import_tasks: running-level.yml

- name: List the drives
  ansible.builtin.command:
    argv: "{{ ['ashlar', 'status'] + ashlar_admin }}"
  register: ashlar_status
  changed_when: false
  check_mode: false

- name: Find the old drive
  ansible.builtin.set_fact:
    ashlar_old: "{{ status.drives | selectattr('id', 'equalto', ashlar_drive | int) | selectattr('node', 'equalto', status.node) | list }}"
  vars:
    status: "{{ ashlar_status.stdout | from_json }}"

- name: Require a drive of this host
  ansible.builtin.assert:
    that: ashlar_old | length == 1
    fail_msg: "{{ inventory_hostname }} has no drive {{ ashlar_drive }}; `ashlar status` lists the drives. Nothing was changed."
    quiet: true

- name: Unmount what was there # noqa: command-instead-of-module - its module is not in ansible-core
  ansible.builtin.command:
    argv: [umount, --lazy, "{{ ashlar_new_mount }}"]
  when: ashlar_new_mount in ansible_facts.mounts | map(attribute="mount")
  changed_when: true

- name: Refresh the list of mounts
  ansible.builtin.setup:
    gather_subset: ["!all", hardware]

- name: Prepare the device
  ansible.builtin.import_tasks: drives.yml

- name: Replace the drive in the cluster
  ansible.builtin.command:
    argv: "{{ ['ashlar', 'drive', 'replace', ashlar_drive | string, item.path, '--yes'] + ashlar_capacity_flag + ashlar_admin }}"
  loop: "{{ ashlar_all_drives | selectattr('path', 'equalto', ashlar_new_mount ~ '/ashlar') | list }}"
  changed_when: true

- name: Remove the missing disk from /etc/fstab
  ansible.builtin.lineinfile:
    path: /etc/fstab
    regexp: ^UUID=\S+\s+{{ item | regex_escape }}\s
    state: absent
  loop: "{{ ashlar_filtered.missing | default([]) | select('equalto', ashlar_old[0].path | default('') | dirname) | list }}"
