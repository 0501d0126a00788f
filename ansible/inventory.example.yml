---
# A complete rollout. Only the package and the drives are required; README.md explains every variable.
ashlar:
  hosts:
    n1.example.net: {ansible_host: 10.0.0.11, ashlar_rack: r1, ashlar_metadata_device: /dev/disk/by-id/nvme-EXAMPLE_1}
    n2.example.net: {ansible_host: 10.0.0.12, ashlar_rack: r2, ashlar_metadata_device: /dev/disk/by-id/nvme-EXAMPLE_2}
    n3.example.net: {ansible_host: 10.0.0.13, ashlar_rack: r3, ashlar_metadata_device: /dev/disk/by-id/nvme-EXAMPLE_3}
  vars:
    ashlar_package: /home/me/ashlar_1.0.0.20270104093000.g1a2b3c4d5e6f_amd64.deb
    ashlar_zone: hall-a

    # Every blank disk that matches is formatted. `site.yml --check` lists them.
    ashlar_drive_filter: {min_size: 3 TB, model: SAMSUNG MZQL2*}

    ashlar_tls_cert: "{{ inventory_dir }}/secrets/s3.pem"
    ashlar_tls_key: "{{ inventory_dir }}/secrets/s3.key"
    ashlar_encryption_keys: "{{ inventory_dir }}/secrets/store-keys"

    # Point the name in the certificate at this address.
    ashlar_virtual_address: 10.0.0.10

    ashlar_time_sync: true
    ashlar_time_servers: [ntp.example.net]
    ashlar_firewall: true
    ashlar_cluster_networks: [10.0.0.0/24]
    ashlar_monitoring_networks: [10.0.9.5]
    ashlar_sysctl: true
    ashlar_fstrim: true
    ashlar_log_rotation: true

    ashlar_console_listen: 0.0.0.0:9001
    ashlar_prometheus_targets: "{{ inventory_dir }}/ashlar-targets.yml"

    ashlar_settings:
      s3: {access_log: /var/log/ashlar/access.log}

    ashlar_content:
      settings: {default-encryption: aes256, out-after: 1h}
      policies:
        photos:
          Version: "2012-10-17"
          Statement:
            - {Effect: Allow, Action: "s3:*", Resource: ["arn:aws:s3:::photos", "arn:aws:s3:::photos/*"]}
      groups:
        editors: {policies: [photos]}
      users:
        gallery:
          access_key: gallery
          secret_key: "{{ lookup('ansible.builtin.file', inventory_dir ~ '/secrets/gallery') }}"
          groups: [editors]
      buckets:
        photos: {quota_bytes: 10 TiB}
