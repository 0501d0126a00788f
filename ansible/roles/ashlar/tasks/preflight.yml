---
# Everything that can be refused before anything is changed.
- name: Require a supported system
  ansible.builtin.assert:
    that:
      - ansible_facts.os_family in ["Debian", "RedHat"]
      - ansible_facts.service_mgr == "systemd"
    fail_msg: "{{ inventory_hostname }} is not of the Debian or RHEL family with systemd."
    quiet: true

- name: Require drives
  ansible.builtin.assert:
    that: ashlar_all_drives | length > 0
    fail_msg: "{{ inventory_hostname }} has no drives: list them in `ashlar_drives`, or set an `ashlar_drive_filter` that matches."
    quiet: true

- name: Require that each drive is a device or a directory
  ansible.builtin.assert:
    that:
      - (item.device is defined) != (item.path is defined)
      - item.device | default(item.path) is match("/\S+$")
      - item.keys() | difference(["device", "path", "capacity"]) | length == 0
    fail_msg: "In `ashlar_drives`, {{ item }} is neither a device nor a path, both absolute and without spaces, with an optional capacity."
    quiet: true
  loop: "{{ ashlar_drives }}"

- name: Check whether Ashlar is installed
  ansible.builtin.stat:
    path: /usr/bin/ashlar
    get_checksum: false
  register: ashlar_binary

- name: Require a package
  ansible.builtin.assert:
    that: ashlar_binary.stat.exists or ashlar_package | length > 0
    fail_msg: "Ashlar is not installed on {{ inventory_hostname }}: set `ashlar_package` to the path or the URL of its package."
    quiet: true

- name: Require the certificate and key files
  ansible.builtin.assert:
    that: item.src is abs and item.src is file
    fail_msg: "{{ item.src }} is not the absolute path of a file on the control machine."
    quiet: true
  loop: "{{ ashlar_secrets }}"
  when: not (ashlar_adding or ashlar_replacing)

- name: Check the prepared directories
  ansible.builtin.stat:
    path: "{{ item.path }}"
  loop: "{{ ashlar_drives | selectattr('path', 'defined') }}"
  register: ashlar_prepared

- name: Require the prepared directories
  ansible.builtin.assert:
    that: item.stat.isdir | default(false)
    fail_msg: "There is no directory {{ item.item.path }} on {{ inventory_hostname }}: mount its file system and make it."
    quiet: true
  loop: "{{ ashlar_prepared.results }}"
  loop_control:
    label: "{{ item.item.path }}"

- name: Resolve the names of the devices
  ansible.builtin.command:
    argv: "{{ ['realpath', '/dev/null'] + ashlar_listed_devices }}"
  register: ashlar_resolved
  changed_when: false
  check_mode: false

- name: Refuse a device that is listed twice
  ansible.builtin.assert:
    that: ashlar_resolved.stdout_lines | unique == ashlar_resolved.stdout_lines
    fail_msg: "`ashlar_drives` and `ashlar_metadata_device` name one device twice: {{ ashlar_resolved.stdout_lines[1:] | join(', ') }}."
    quiet: true

- name: Probe the devices
  ansible.builtin.command:
    argv: [wipefs, --no-act, --json, "{{ item }}"]
  loop: "{{ ashlar_mount_of | list }}"
  register: ashlar_signatures
  changed_when: false
  check_mode: false

- name: Record the signatures on the devices
  ansible.builtin.set_fact:
    ashlar_found: "{{ dict(devices | zip(signatures)) }}"
  vars:
    devices: "{{ ashlar_signatures.results | map(attribute='item') }}"
    signatures: "{{ ashlar_signatures.results | map(attribute='stdout') | map('default', nothing, true) | map('from_json') | map(attribute='signatures') }}"
    nothing: '{"signatures": []}'

- name: Refuse devices that hold something else
  ansible.builtin.assert:
    that: item.value | length == 0 or (item.value | map(attribute="label") == [ashlar_label] and item.value[0].type in ["xfs", "ext4"])
    fail_msg: >-
      {{ item.key }} of {{ inventory_hostname }} is not blank: it has {{ item.value | map(attribute="type") | join(", ") }}. Nothing was changed.
      Correct `ashlar_drives`; or, if nothing on it is needed, erase it yourself with `wipefs --all {{ item.key }}`; or, to use a file system
      that is there, give a directory of it as `path`.
    quiet: true
  loop: "{{ ashlar_found | dict2items }}"
  loop_control:
    label: "{{ item.key }}"

- name: Read /etc/fstab
  ansible.builtin.slurp:
    src: /etc/fstab
  register: ashlar_fstab

- name: Refuse devices that do not match /etc/fstab
  ansible.builtin.assert:
    that: known in ["", item.value | map(attribute="uuid") | join(" ")]
    fail_msg: >-
      According to /etc/fstab of {{ inventory_hostname }}, {{ directory }} is for the file system {{ known }}, and {{ item.key }} is not it. If the kernel
      has renamed the devices, use their names in /dev/disk/by-id. To replace a drive with a new device, run replace-drive.yml.
    quiet: true
  vars:
    directory: "{{ ashlar_mount_of[item.key] }}"
    known: "{{ ashlar_fstab.content | b64decode | regex_findall('(?m)^UUID=(\\S+)\\s+' ~ (directory | regex_escape) ~ '\\s') | join(' ') }}"
  loop: "{{ ashlar_found | dict2items }}"
  loop_control:
    label: "{{ item.key }}"
  when: not ashlar_replacing

- name: Check whether the host is in a cluster
  ansible.builtin.stat:
    path: "{{ ashlar_data_dir }}/node.json"
  register: ashlar_identity

- name: Require a node that has joined
  ansible.builtin.assert:
    that: ashlar_identity.stat.exists
    fail_msg: "{{ inventory_hostname }} is not in a cluster yet: run site.yml."
    quiet: true
  when: ashlar_adding or ashlar_replacing

- name: Refuse to mount over the metadata of a node
  ansible.builtin.assert:
    that: ashlar_metadata_device not in ashlar_blank and ashlar_data_dir in ansible_facts.mounts | map(attribute="mount")
    fail_msg: "{{ inventory_hostname }} already has its metadata on another device. `ashlar_metadata_device` is only for new nodes."
    quiet: true
  when: ashlar_metadata_device | length > 0 and ashlar_identity.stat.exists

- name: Require what a new cluster needs
  ansible.builtin.include_tasks: keys.yml
  when:
    - not ashlar_restoring
    - not (ansible_play_hosts | map("extract", hostvars, ["ashlar_identity", "stat", "exists"]) is any)
    - inventory_hostname == ansible_play_hosts | first

- name: Read the configuration of a node that has joined
  ansible.builtin.slurp:
    src: "{{ ashlar_config }}"
  register: ashlar_configured_before
  when: ashlar_identity.stat.exists

# Drives that were added by command are listed there.
- name: Read the drives that were added at run time
  ansible.builtin.command:
    argv: [cat, "{{ ashlar_data_dir }}/drives.json"]
  register: ashlar_added
  changed_when: false
  failed_when: false
  check_mode: false
  when: ashlar_identity.stat.exists

- name: Find the drives that the node does not have yet
  ansible.builtin.set_fact:
    ashlar_further: "{{ ashlar_all_drives | rejectattr('path', 'in', before) | list }}"
  vars:
    before: "{{ configured + ashlar_added.stdout | regex_findall('\"path\": \"([^\"]+)\"') }}"
    configured: "{{ ashlar_configured_before.content | b64decode | regex_findall('path = \"([^\"]+)\"') }}"
  when: ashlar_identity.stat.exists

- name: Refuse further drives of a node that has joined
  ansible.builtin.assert:
    that: ashlar_further | length == 0
    fail_msg: "{{ inventory_hostname }} has already joined. Run add-drive.yml to add {{ ashlar_further | map(attribute='path') | join(', ') }}."
    quiet: true
  when: ashlar_identity.stat.exists and not (ashlar_replacing or ashlar_adding)
