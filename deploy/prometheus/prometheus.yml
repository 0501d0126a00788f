# Scrapes an Ashlar cluster and evaluates alerts.yml. See docs/operations/alerts.md.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  # The alerts and the dashboard expect this job name.
  - job_name: ashlar
    static_configs:
      # `metrics_listen` of every node. With Ansible, set `ashlar_metrics_listen`, whose default is loopback.
      - targets: ["n1.example.net:9200", "n2.example.net:9200", "n3.example.net:9200"]

# alerting:
#   alertmanagers:
#     - static_configs: [{ targets: ["alertmanager.example.net:9093"] }]
