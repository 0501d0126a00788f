---
# What the package settles.
ashlar_data_dir: /var/lib/ashlar
ashlar_config: /etc/ashlar/node.toml
ashlar_config_text: "{{ lookup('ansible.builtin.template', 'node.toml.j2') }}"
ashlar_backup_dir: /var/lib/ashlar/backup
ashlar_admin: [--admin, "{{ ashlar_data_dir }}/admin.sock", --json]
ashlar_rpc_advertise: "{{ ashlar_address }}:{{ ashlar_rpc_listen.split(':') | last }}"
# Of all drives: the given ones, and one in each file system that this role mounts.
ashlar_directories: >-
  {{ ashlar_drives | selectattr("path", "defined") | map(attribute="path") | list
  + ashlar_drives | selectattr("device", "defined") | map(attribute="device")
  | map("regex_replace", "^.*/(.*)$", ashlar_mounts_dir ~ "/\1/ashlar") | list }}
# Devices that hold nothing, and where the first of them is mounted.
ashlar_blank: "{{ ashlar_found | dict2items | selectattr('value', 'equalto', []) | map(attribute='key') | list }}"
ashlar_new_mount: "{{ ashlar_mounts_dir }}/{{ ashlar_blank | first | basename }}"
# Set by what puts a device in the place of another.
ashlar_replacing: false
# Set by what replaces the package of hosts that have one.
ashlar_upgrading: false
ashlar_package_is_url: "{{ ashlar_package is match('https?://') }}"
ashlar_package_differs: "{{ ashlar_builds.installed != ashlar_builds.package }}"
# Where a host that is to be removed is, and the nodes there.
ashlar_gone_at: "{{ hostvars[ashlar_gone].ansible_host | default(ashlar_gone) }}:{{ ashlar_rpc_listen.split(':') | last }}"
ashlar_gone_nodes: "{{ (ashlar_status.stdout | from_json).nodes | selectattr('rpc', 'equalto', ashlar_gone_at) | list }}"
# By which a file system made by this role is known. XFS takes 12 characters.
ashlar_label: ashlar
# Of the file system that is made on a device, here called `item.key`: the same during a run, and never again.
ashlar_new_uuid: "{{ (inventory_hostname ~ ansible_facts.date_time.iso8601_micro ~ item.key) | to_uuid }}"
