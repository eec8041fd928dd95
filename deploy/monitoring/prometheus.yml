# Scrapes the cluster that deploy/local/up.sh starts. For another cluster, add its targets to both
# jobs, with a different `cluster` label.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yaml

scrape_configs:
  # The --listen-metrics-urls or the client URLs of all members.
  - job_name: synod-node
    static_configs:
      - targets: ["127.0.0.1:12381", "127.0.0.1:22381", "127.0.0.1:32381"]
        labels: { cluster: local }
      # With SYNOD_SHARDS=2:
      # - targets: ["127.0.0.1:12385", "127.0.0.1:22385", "127.0.0.1:32385"]
      #   labels: { cluster: local, shard: s1 }
    # For https URLs. The client certificate is needed only with --client-cert-auth.
    # scheme: https
    # tls_config: { ca_file: ca.crt, cert_file: prometheus.crt, key_file: prometheus.key }

  # The --admin-listen addresses of all balancers.
  - job_name: synod-balancer
    static_configs:
      - targets: ["127.0.0.1:2381"]
        labels: { cluster: local }

  # The --listen-metrics address of `synodctl backup run`. Use one job for each archive of a cluster.
  # - job_name: synod-backup-agent
  #   static_configs:
  #     - targets: ["127.0.0.1:2384"]
  #       labels: { cluster: local }
