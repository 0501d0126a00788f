---
ashlar:
  vars:
    ashlar_package: /home/me/ashlar_0.1.0.20270104093000.g1a2b3c4d5e6f_amd64.deb
    # Prometheus scrapes this port from another machine. The default is loopback.
    ashlar_metrics_listen: 0.0.0.0:9200
  hosts:
    n1.example.net:
      ashlar_drives:
        - device: /dev/disk/by-id/nvme-EXAMPLE_S4EVNX0M100001
        - device: /dev/disk/by-id/nvme-EXAMPLE_S4EVNX0M100002
    n2.example.net:
      ashlar_drives:
        - device: /dev/disk/by-id/nvme-EXAMPLE_S4EVNX0M100003
        - device: /dev/disk/by-id/nvme-EXAMPLE_S4EVNX0M100004
    n3.example.net:
      ashlar_drives:
        - device: /dev/disk/by-id/nvme-EXAMPLE_S4EVNX0M100005
        - device: /dev/disk/by-id/nvme-EXAMPLE_S4EVNX0M100006
