---
# Sets `ashlar_filtered`: the drives that `ashlar_drive_filter` chooses.
- name: List the disks
  ansible.builtin.command:
    argv: "{{ item }}"
    stdin: "{{ lookup('ansible.builtin.file', 'disks.sh') if item[0] == 'bash' else omit }}"
  loop:
    - [bash, -s]
    - [cat, /etc/fstab]
    - "{{ ['realpath', '--canonicalize-missing', '/dev/null'] + ashlar_listed_devices }}"
    - [sh, -c, 'test -e "$0" || echo new', "{{ ashlar_data_dir }}/node.json"]
  loop_control:
    label: "{{ item[0] }}"
  register: ashlar_disks
  changed_when: false
  check_mode: false

- name: Apply the drive filter
  ansible.builtin.set_fact:
    ashlar_filtered: "{{ ashlar_drive_filter | ashlar_filtered_drives(outputs[0], outputs[1], listed, ashlar_mounts_dir, take_blank) }}"
  vars:
    outputs: "{{ ashlar_disks.results | map(attribute='stdout') | list }}"
    listed: "{{ outputs[2].splitlines() + ashlar_listed | map(attribute='mount', default='') | list }}"
    take_blank: "{{ outputs[3] == 'new' or ashlar_take_blank | default(false) }}"

- name: Preview the drives
  ansible.builtin.debug:
    msg: "{{ ashlar_filtered.preview }}"
