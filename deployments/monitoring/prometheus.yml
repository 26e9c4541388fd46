# Prometheus configuration for a pgdba cluster. Scrape targets are in targets/, one file per job; see docs/monitoring.md.
# `pgdba up --monitoring` uses this file as it is.
global:
  scrape_interval: 5s
  scrape_timeout: 4s
  evaluation_interval: 5s

rule_files: [rules.yml]

scrape_configs:
  # /metrics of the agents
  - job_name: pgdba
    file_sd_configs:
      - files: [targets/pgdba.yml]

  # /metrics of the poolers (http_listen)
  - job_name: pooler
    file_sd_configs:
      - files: [targets/pooler.yml]

  # prometheus-postgres-exporter, one for each node
  - job_name: postgres
    file_sd_configs:
      - files: [targets/postgres.yml]

  - job_name: etcd
    file_sd_configs:
      - files: [targets/etcd.yml]
    # Of etcd's hundreds of metrics, keep only those that the rules and dashboards use.
    metric_relabel_configs:
      - source_labels: [__name__]
        regex: etcd_server_(has_leader|is_leader|leader_changes_seen_total)|etcd_mvcc_db_total_size_in_bytes|etcd_server_quota_backend_bytes|etcd_disk_wal_fsync_duration_seconds_.*
        action: keep
