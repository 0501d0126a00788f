# Scrapes an Ashlar cluster and evaluates alerts.yml. See docs/operations/alerts.md.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  # The alerts and the dashboard expect this job name.
  - job_name: ashlar
    static_configs:
      # `metrics_listen` of every node. It must not be on loopback.
      - targets: ["n1.example.net:9200", "n2.example.net:9200", "n3.example.net:9200"]
    # With Ansible, use the file that `ashlar_prometheus_targets` names instead:
    # file_sd_configs: [{ files: [ashlar-targets.yml] }]

# alerting:
#   alertmanagers:
#     - static_configs: [{ targets: ["alertmanager.example.net:9093"] }]
