# Written by `pgdba node`, and again when servers join or leave. Patroni reads this file as well.
scope: prod
namespace: /service
name: db2
log:
  level: INFO
restapi:
  listen: "0.0.0.0:8008"
  connect_address: "10.0.0.2:8008"
  authentication:
    username: pgdba
    password: rest
  certfile: /etc/pgdba/prod/server.crt
  keyfile: /etc/pgdba/prod/server.key
  cafile: /etc/pgdba/prod/ca.crt
etcd3:
  hosts:
    - "10.0.0.2:2379"
    - "10.0.0.1:2379"
    - "10.0.0.3:2379"
  protocol: https
  cacert: /etc/pgdba/prod/ca.crt
  cert: /etc/pgdba/prod/server.crt
  key: /etc/pgdba/prod/server.key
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
        max_connections: 200
        max_wal_senders: 16
        max_replication_slots: 16
        max_slot_wal_keep_size: "10GB"
  initdb:
    - encoding: UTF8
    - locale: C.UTF-8
    - auth-host: scram-sha-256
    - auth-local: scram-sha-256
    - data-checksums
  delay: 0
postgresql:
  listen: "10.0.0.2,127.0.0.1:5432"
  connect_address: "10.0.0.2:5432"
  data_dir: /var/lib/pgdba/prod/data
  bin_dir: /usr/lib/postgresql/15/bin
  pgpass: /var/lib/pgdba/prod/pgpass.agent
  use_unix_socket: true
  create_tablespace: true
  authentication:
    superuser:
      username: postgres
      password: super
      sslmode: verify-ca
      sslrootcert: /etc/pgdba/prod/ca.crt
    replication:
      username: replicator
      password: replication
      sslmode: verify-ca
      sslrootcert: /etc/pgdba/prod/ca.crt
    rewind:
      username: rewinder
      password: rewind
      sslmode: verify-ca
      sslrootcert: /etc/pgdba/prod/ca.crt
  parameters:
    unix_socket_directories: /var/lib/pgdba/prod/run
    unix_socket_permissions: "0700"
    ssl: "on"
    ssl_min_protocol_version: TLSv1.2
    ssl_cert_file: /etc/pgdba/prod/server.crt
    ssl_key_file: /etc/pgdba/prod/server.key
    ssl_ca_file: /etc/pgdba/prod/ca.crt
  pg_hba:
    - "local all all scram-sha-256"
    - "hostssl all all all scram-sha-256"
    - "hostssl replication replicator all scram-sha-256"
  basebackup:
    - checkpoint: fast
  remove_data_directory_on_rewind_failure: true
  remove_data_directory_on_diverged_timelines: true
ctl:
  authentication:
    username: pgdba
    password: rest
  cacert: /etc/pgdba/prod/ca.crt
watchdog:
  mode: "off"
