---
- name: Check the host
  ansible.builtin.import_tasks: preflight.yml
  vars:
    ashlar_replacing: true

- name: Require one blank device
  ansible.builtin.assert:
    that: ashlar_blank | length == 1
    fail_msg: >-
      One device of `ashlar_drives` of {{ inventory_hostname }} has to be blank, the new one; {{ ashlar_blank | length }} are. Where the new
      device has another name, put it in the place of the old one there.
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
    argv: "{{ ['ashlar', 'drive', 'replace', ashlar_drive | string, ashlar_new_mount ~ '/ashlar', '--yes'] + ashlar_admin }}"
  changed_when: true
