# Scrapes one Proofline cluster. Use it as it is, or copy `rule_files` and the job into your own configuration.
global:
  evaluation_interval: 15s

rule_files:
  - /usr/share/proofline/monitoring/alerts.yml

scrape_configs:
  # The alerts and the dashboard depend on this name, and on the label `cluster`.
  - job_name: proofline
    scrape_interval: 15s
    scrape_timeout: 15s
    scheme: https
    tls_config:
      # The roots of the nodes' `client_tls` certificates, for all clusters. Prometheus needs no certificate of its own.
      ca_file: /etc/prometheus/proofline-roots.pem
    static_configs:
      # One item for each cluster: the tiles port of every node, under a name that its certificate has.
      - targets: ["node-1.example:7480", "node-2.example:7480", "node-3.example:7480"]
        labels:
          cluster: production
