---
# What the package settles.
ashlar_data_dir: /var/lib/ashlar
ashlar_config: /etc/ashlar/node.toml
ashlar_config_text: "{{ lookup('ansible.builtin.template', 'node.toml.j2') }}"
ashlar_backup_dir: /var/lib/ashlar/backup
ashlar_admin: [--admin, "{{ ashlar_data_dir }}/admin.sock", --json]
ashlar_ca_command: [ashlar, cluster, replace-ca]
ashlar_ca_left_out: "{{ ashlar_lock_out | default('') | split(',') | map('trim') | select | list }}"
ashlar_rpc_advertise: "{{ ashlar_address }}:{{ ashlar_rpc_listen.split(':') | last }}"
ashlar_is_debian: "{{ ansible_facts.os_family == 'Debian' }}"
# Drives, each with its directory as `path`. Devices also have `mount`.
ashlar_listed: "{{ ashlar_drives | ashlar_listed_drives(ashlar_mounts_dir) }}"
ashlar_all_drives: "{{ ashlar_listed + ashlar_filtered.drives | default([]) }}"
ashlar_listed_devices: "{{ (ashlar_drives | map(attribute='device', default='') | list + [ashlar_metadata_device]) | select | list }}"
# The mount point of every device.
ashlar_mount_of: >-
  {{ ashlar_all_drives | selectattr("device", "defined") | list | items2dict(key_name="device", value_name="mount")
  | combine({ashlar_metadata_device: ashlar_data_dir} if ashlar_metadata_device else {}) }}
# Devices that hold nothing, and where the first of them is mounted.
ashlar_blank: "{{ ashlar_found | dict2items | selectattr('value', 'equalto', []) | map(attribute='key') | list }}"
ashlar_new_mount: "{{ ashlar_mount_of[ashlar_blank | first] }}"
# The option for the capacity of the drive `item`. Below feature level 5, the next site.yml sets it instead.
ashlar_capacity_flag: >-
  {{ ["--capacity", item.capacity | string]
  if item.capacity is defined and (ashlar_running_level.stdout | from_json).feature_level >= 5 else [] }}
# Set by replace-drive.yml and add-drive.yml.
ashlar_replacing: false
ashlar_adding: false
# Set by restore.yml.
ashlar_restoring: false
# Set by what replaces the package of hosts that have one.
ashlar_upgrading: false
ashlar_package_is_url: "{{ ashlar_package is match('https?://') }}"
ashlar_package_differs: "{{ ashlar_builds.installed != ashlar_builds.package }}"
# Where a host that is to be removed is, and the nodes there.
ashlar_gone_at: "{{ hostvars[ashlar_gone].ansible_host | default(ashlar_gone) }}:{{ ashlar_rpc_listen.split(':') | last }}"
ashlar_gone_nodes: "{{ (ashlar_status.stdout | from_json).nodes | selectattr('rpc', 'equalto', ashlar_gone_at) | list }}"
# The label of the file system on the device `item.key`. XFS takes 12 characters.
ashlar_label: "{{ 'ashlar-meta' if item.key == ashlar_metadata_device else 'ashlar' }}"
# Of the file system that is made on a device, here called `item.key`: the same during a run, and never again.
ashlar_new_uuid: "{{ (inventory_hostname ~ ansible_facts.date_time.iso8601_micro ~ item.key) | to_uuid }}"
ashlar_secrets_dir: /etc/ashlar
ashlar_staged: /run/ashlar-staged
ashlar_secrets: >-
  {{ {"s3.pem": ashlar_tls_cert, "s3.key": ashlar_tls_key, "keys": ashlar_encryption_keys}
  | dict2items(key_name="name", value_name="src") | selectattr("src") | list }}
# The key file in the host's present configuration, or an empty string.
ashlar_key_file_pattern: (?m)^\s*key_file\s*=\s*["'](.+?)["']
ashlar_present_key_file: >-
  {{ ashlar_present_config.content | default("") | b64decode | regex_findall(ashlar_key_file_pattern) | join
  | regex_replace("^credential:", "/run/credentials/ashlar.service/") }}
# The keys of node.toml that follow from other variables. They override `ashlar_settings`.
ashlar_derived_settings:
  - if: "{{ ashlar_rack | string }}"
    then: {labels: {rack: "{{ ashlar_rack | string }}"}}
  - if: "{{ ashlar_zone | string }}"
    then: {labels: {zone: "{{ ashlar_zone | string }}"}}
  - if: "{{ ashlar_console_listen }}"
    then: {console_listen: "{{ ashlar_console_listen }}"}
  - if: "{{ ashlar_tls_cert }}"
    then: {s3: {tls_cert: "{{ ashlar_secrets_dir }}/s3.pem"}}
  - if: "{{ ashlar_tls_key }}"
    then: {s3: {tls_key: "{{ ashlar_secrets_dir }}/s3.key"}}
  - if: "{{ ashlar_encryption_keys }}"
    then: {key_file: "{{ ashlar_secrets_dir }}/keys"}
  - if: "{{ ashlar_virtual_address }}"
    then: {s3: {trusted_proxies: ["{{ ashlar_virtual_address }}"], proxy_source: proxy-protocol}}
ashlar_all_settings: >-
  {{ ashlar_settings | combine(ashlar_derived_settings | selectattr("if") | map(attribute="then") | list,
  recursive=true, list_merge="append_rp") }}
ashlar_has_tls: "{{ ashlar_all_settings.s3.tls_cert is defined }}"
# The ports of the node.
ashlar_ports: >-
  {{ [ashlar_s3_listen, ashlar_rpc_listen, ashlar_metrics_listen, ashlar_all_settings.console_listen | default(""),
  ashlar_all_settings.website_listen | default("")] | select | map("split", ":") | map("last") | list }}
