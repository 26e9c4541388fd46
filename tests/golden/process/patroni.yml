# Written by `pgdba up`, and again at each `up`. Patroni reads this file as well.
scope: demo
namespace: /service
name: pg-primary
log:
  level: INFO
  dir: /srv/demo/pg-primary/log
  file_num: 2
  file_size: 4194304
restapi:
  listen: "127.0.0.1:8108"
  connect_address: "127.0.0.1:8108"
  authentication:
    username: pgdba
    password: rest
etcd3:
  hosts:
    - "127.0.0.1:12379"
    - "127.0.0.1:12381"
    - "127.0.0.1:12383"
bootstrap:
  dcs:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: quorum
    synchronous_node_count: 1
    pgdba_strict:
      default: true
    pgdba_access:
      pg_hba: true
      config_login: true
    postgresql:
      use_pg_rewind: true
      use_slots: true
      parameters:
        wal_level: replica
        wal_log_hints: "on"
        hot_standby: "on"
        password_encryption: scram-sha-256
        log_timezone: UTC
        log_line_prefix: "%m [%p] %q%u@%d "
        log_checkpoints: "on"
        logging_collector: "off"
        max_connections: 100
        max_wal_senders: 10
        max_replication_slots: 10
        max_worker_processes: 8
        wal_keep_size: "64MB"
        max_slot_wal_keep_size: "1GB"
        shared_buffers: "32MB"
        work_mem: "4MB"
        maintenance_work_mem: "32MB"
        autovacuum_max_workers: 2
        max_parallel_workers: 2
        jit: "off"
        huge_pages: "off"
        min_wal_size: "64MB"
        max_wal_size: "512MB"
  initdb:
    - encoding: UTF8
    - locale: C.UTF-8
    - auth-host: scram-sha-256
    - auth-local: scram-sha-256
    - data-checksums
  delay: 0
postgresql:
  listen: "127.0.0.1:5532"
  connect_address: "127.0.0.1:5532"
  data_dir: /srv/demo/pg-primary/data
  bin_dir: /usr/lib/postgresql/15/bin
  pgpass: /srv/demo/pg-primary/pgpass
  use_unix_socket: true
  create_tablespace: false
  authentication:
    superuser:
      username: postgres
      password: super
    replication:
      username: replicator
      password: replication
    rewind:
      username: rewinder
      password: rewind
  parameters:
    unix_socket_directories: /srv/demo/run/pg-primary
    unix_socket_permissions: "0700"
  pg_hba:
    - "local all all scram-sha-256"
    - "host all all 127.0.0.1/32 scram-sha-256"
    - "host all all ::1/128 scram-sha-256"
    - "local replication replicator scram-sha-256"
    - "host replication replicator 127.0.0.1/32 scram-sha-256"
  basebackup:
    - checkpoint: fast
  remove_data_directory_on_rewind_failure: true
  remove_data_directory_on_diverged_timelines: true
ctl:
  authentication:
    username: pgdba
    password: rest
watchdog:
  mode: "off"
