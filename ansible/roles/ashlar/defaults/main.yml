---
# The README has a table of these.

# Debian or RPM package: a path on the machine where Ansible runs, or a URL. Needed where no package is installed yet.
ashlar_package: ""

# The feature level of the cluster, for going back to an older package while no node runs; 0: the nodes are asked.
ashlar_feature_level: 0

# Of each host: `{ device: /dev/disk/by-id/... }` or `{ path: /srv/prepared/ashlar }`, both with `capacity` if not the whole
# device is to be used.
ashlar_drives: []
# Chooses blank disks by `min_size`, `max_size` and `model`, in addition to that list.
ashlar_drive_filter: {}
# A device for the data directory of a new node.
ashlar_metadata_device: ""
ashlar_file_system: xfs
ashlar_mounts_dir: /srv/ashlar

# Under which the other nodes reach this one.
ashlar_address: "{{ ansible_host | default(inventory_hostname) }}"
ashlar_s3_listen: 0.0.0.0:9000
ashlar_rpc_listen: 0.0.0.0:9100
ashlar_metrics_listen: "{{ '0.0.0.0' if ashlar_prometheus_targets else '127.0.0.1' }}:9200"

# Further keys of node.toml, such as `labels`, `memory_limit` and `s3`.
ashlar_settings: {}

# k+m; empty: the widest profile that still accepts writes after the loss of a node.
ashlar_profile: ""

# Where the first user's keys go, encrypted by ansible-vault, on the machine where Ansible runs.
ashlar_keys_file: "{{ inventory_dir }}/ashlar-keys.txt"

# Where a copy of the metadata goes on the machine where Ansible runs; empty: nowhere.
ashlar_backup_to: ""

# For restore.yml: the file of `ashlar backup new-key`, an earlier time, and whether newer metadata or the secrets may be lost.
ashlar_recovery_key: ""
ashlar_restore_to: ""
ashlar_accept_loss: false

# How long a node may take to answer, and the cluster to be able to do without one.
ashlar_wait_seconds: 900

# How long the data of a node may take to move.
ashlar_move_hours: 72

# `true` restarts nodes that the cluster cannot do without: of a store of one or two nodes for example.
ashlar_accept_outage: false

# `true` starts a new node although `ashlar preflight` fails on its machine.
ashlar_ignore_preflight: false

# Files on the control machine, plain or encrypted by ansible-vault: the S3 certificate chain, its key, and the store keys.
ashlar_tls_cert: ""
ashlar_tls_key: ""
ashlar_encryption_keys: ""
# `true` lets a run take the certificate out of the configuration.
ashlar_remove_tls: false

ashlar_rack: ""
ashlar_zone: ""
# Empty: no console.
ashlar_console_listen: ""

# One IPv4 address for all clients, served by HAProxy and keepalived on the nodes. Empty: none.
ashlar_virtual_address: ""
ashlar_virtual_port: "{{ 443 if ashlar_has_tls else 80 }}"
ashlar_virtual_router_id: "{{ ashlar_virtual_address.split('.') | last | int or 255 }}"

# Settings of the machine. `false` leaves the machine as it is.
ashlar_time_sync: false
ashlar_time_servers: []
ashlar_firewall: false
ashlar_cluster_networks: []
ashlar_monitoring_networks: []
ashlar_sysctl: false
ashlar_fstrim: false
ashlar_log_rotation: false
ashlar_log_days: 14

# The document for `ashlar apply`: settings, policies, groups, users and buckets.
ashlar_content: {}

# The second site: `name`, `url`, `access_key`, `secret_key`, and optionally `ca_file` on the host. With `standby: true`
# it becomes the standby of this cluster, optionally with `noncurrent_days` and `deletes`.
ashlar_site: {}

# A file of scrape targets, and the host on which it is written. Empty: none.
ashlar_prometheus_targets: ""
ashlar_prometheus_host: localhost
