# Written at each start of the container. Patroni reads this file as well.
scope: local-ha
namespace: /service
name: pg-replica-1
log:
  level: INFO
restapi:
  listen: "0.0.0.0:8008"
  connect_address: "pg-replica-1:8008"
etcd3:
  hosts:
    - "etcd1:2379"
    - "etcd2:2379"
    - "etcd3:2379"
bootstrap:
  dcs:
    ttl: 10
    loop_wait: 3
    retry_timeout: 3
    failure_timeout: 1.5
    sole_standby_timeout: 3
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
        shared_buffers: "128MB"
        max_wal_senders: 10
        max_replication_slots: 10
        wal_keep_size: "128MB"
        max_slot_wal_keep_size: "4GB"
  initdb:
    - encoding: UTF8
    - locale: C.UTF-8
    - auth-host: scram-sha-256
    - auth-local: scram-sha-256
    - data-checksums
  delay: 20
  post_bootstrap: "/usr/lib/postgresql/17/bin/psql -Xq -v ON_ERROR_STOP=1 -f /run/pgdba/pooler.sql"
postgresql:
  listen: "*:5432"
  connect_address: "pg-replica-1:5432"
  data_dir: /var/lib/postgresql/data
  bin_dir: /usr/lib/postgresql/17/bin
  use_unix_socket: true
  create_tablespace: false
  authentication:
    superuser:
      username: postgres
    replication:
      username: replicator
    rewind:
      username: postgres
  parameters:
    unix_socket_directories: /run/postgresql
    unix_socket_permissions: "0700"
  pg_hba:
    - "local all all scram-sha-256"
    - "host all all 127.0.0.1/32 scram-sha-256"
    - "host all all samenet scram-sha-256"
    - "host replication replicator samenet scram-sha-256"
  basebackup:
    - checkpoint: fast
  remove_data_directory_on_rewind_failure: true
  remove_data_directory_on_diverged_timelines: true
watchdog:
  mode: "off"
