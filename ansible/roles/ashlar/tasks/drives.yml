---
# Each device gets a file system that is mounted by UUID, because its kernel name may change at boot. A host
# with a missing device still boots, and its node continues with the other drives.
- name: Install the tools of the file system
  ansible.builtin.include_tasks: packages.yml
  vars:
    ashlar_packages: ["{{ {'xfs': 'xfsprogs', 'ext4': 'e2fsprogs'}[ashlar_file_system] }}"]
  when: ashlar_blank | length > 0

- name: Make file systems on blank devices
  ansible.builtin.command:
    argv: "{{ ['mkfs.' ~ ashlar_file_system, '-q', '-L', ashlar_label] + named[ashlar_file_system] + [item.key] }}"
    # There is never such a file. Ansible wants a name to be able to say in a check that the command would run.
    creates: "{{ item.key }}/made"
  vars:
    named: {xfs: [-m, "uuid={{ ashlar_new_uuid }}"], ext4: [-U, "{{ ashlar_new_uuid }}"]}
  when: item.value | length == 0
  loop: "{{ ashlar_found | dict2items }}"
  loop_control:
    label: "{{ item.key }}"

- name: Add the file systems to /etc/fstab
  ansible.builtin.lineinfile:
    path: /etc/fstab
    regexp: ^UUID=\S+\s+{{ directory | regex_escape }}\s
    line: "UUID={{ made.uuid }} {{ directory }} {{ made.type }} noatime,nofail,x-systemd.before=ashlar.service 0 0"
  vars:
    directory: "{{ ashlar_mount_of[item.key] }}"
    made: "{{ item.value | first | default({'uuid': ashlar_new_uuid, 'type': ashlar_file_system}) }}"
  loop: "{{ ashlar_found | dict2items }}"
  loop_control:
    label: "{{ item.key }}"
  register: ashlar_mounts

- name: Make the mount points
  ansible.builtin.file:
    path: "{{ ashlar_mount_of[item] }}"
    state: directory
    owner: root
    group: root
    mode: "0755"
  loop: "{{ ashlar_found | reject('equalto', ashlar_metadata_device) | list }}"

- name: Mount them # noqa: command-instead-of-module - its module is not in ansible-core
  ansible.builtin.command:
    argv: [mount, "{{ directory }}"]
    creates: "{{ item }}/made" # As above.
  vars:
    directory: "{{ ashlar_mount_of[item] }}"
  when: directory not in ansible_facts.mounts | map(attribute="mount")
  loop: "{{ ashlar_found | list }}"

- name: Make the service user the owner of the drive directories
  ansible.builtin.file:
    path: "{{ item }}"
    state: directory
    owner: ashlar
    group: ashlar
    mode: "0750"
  loop: "{{ ashlar_all_drives | map(attribute='path') | list + ([ashlar_data_dir] if ashlar_metadata_device else []) }}"
