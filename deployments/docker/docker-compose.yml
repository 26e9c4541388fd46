# Three PostgreSQL nodes, three etcd members and the pooler on one bridge network. Every port is bound to 127.0.0.1.
#
#   cp .env.example .env      # and set the two passwords
#   docker compose up -d      # with --wait it returns when the cluster accepts a write through 6432
#   docker compose --profile monitoring up -d      # with Prometheus and Grafana: docs/monitoring.md
#
# docs/deploy-docker.md explains it. Works from Docker 20.10 and Compose 2.7 on.
name: pgdba

x-logging: &logging
  driver: json-file
  options: {max-size: 20m, max-file: "5"}

x-etcd: &etcd
  image: ${ETCD_IMAGE:-quay.io/coreos/etcd:v3.5.16}
  restart: unless-stopped
  logging: *logging
  extra_hosts: ["etcd1:240.0.0.2", "etcd2:240.0.0.3", "etcd3:240.0.0.4"]
  # Otherwise Linux also answers ARP requests for the peer address that arrive from pgdba-net or from the host.
  sysctls: {net.ipv4.conf.all.arp_ignore: "2"}
  stop_grace_period: 10s
  environment:
    # The nodes enable authentication. This user has no privileges, and lets etcdctl report health and status.
    ETCDCTL_USER: health:health
    # The only secret password is random, so an expensive hash would only delay logins.
    ETCD_BCRYPT_COST: 4
  depends_on:
    check-env: {condition: service_completed_successfully}
  healthcheck:
    # No shell in etcd's own image, so no CMD-SHELL.
    test: ["CMD", "etcdctl", "--endpoints=http://127.0.0.1:2379", "--command-timeout=2s", "endpoint", "health"]
    interval: 2s
    timeout: 3s
    start_period: 30s
    retries: 5

# check-env builds the image for all services: concurrent builds of the same tag conflict.
x-image: &image
  image: ${PGDBA_IMAGE:-pgdba:latest}
  pull_policy: never

x-node: &node
  <<: *image
  command: [node]
  restart: unless-stopped
  logging: *logging
  networks: [pgdba-net]
  shm_size: 256mb
  # Allows time for the handover, archiving of the remaining WAL and the shutdown checkpoint.
  stop_grace_period: 60s
  environment: &node-environment
    SCOPE: ${SCOPE:-local-ha}
    ETCD_HOSTS: etcd1:2379,etcd2:2379,etcd3:2379
    POSTGRES_PASSWORD: "${POSTGRES_PASSWORD:?cp .env.example .env, then set the two passwords}"
    REPLICATION_PASSWORD: "${REPLICATION_PASSWORD:?cp .env.example .env, then set the two passwords}"
    POOLER_PASSWORD: ${POOLER_PASSWORD:-}
    RESTAPI_USERNAME: ${RESTAPI_USERNAME:-}
    RESTAPI_PASSWORD: ${RESTAPI_PASSWORD:-}
    TTL: ${TTL:-10}
    SYNCHRONOUS_MODE: ${SYNCHRONOUS_MODE:-quorum}
    MAX_CONNECTIONS: ${MAX_CONNECTIONS:-100}
    SHARED_BUFFERS: ${SHARED_BUFFERS:-128MB}
    LOG_LEVEL: ${LOG_LEVEL:-INFO}
    CREATE_TABLESPACE: ${CREATE_TABLESPACE:-false}
    # Seconds to wait for pg-primary to create a new cluster. pg-primary itself does not wait.
    BOOTSTRAP_DELAY: 20
  healthcheck:
    test: ["CMD", "healthy", "node"]
    interval: 2s
    timeout: 5s
    # Time allowed for startup. After a node has been healthy, a failure is reported within ten seconds.
    start_period: 120s
    retries: 5

# monitor-role builds it.
x-monitoring: &monitoring
  profiles: [monitoring]
  image: pgdba-monitoring:latest
  pull_policy: never
  restart: unless-stopped
  logging: *logging
  networks: [pgdba-net]

x-exporter: &exporter
  <<: *monitoring
  depends_on:
    monitor-role: {condition: service_completed_successfully}
  volumes:
    - ../monitoring:/etc/monitoring:ro
    - monitor-secret:/var/lib/monitoring/secret:ro

services:
  etcd1:
    <<: *etcd
    container_name: etcd1
    hostname: etcd1
    networks: {pgdba-net: {}, etcd-peers: {ipv4_address: 240.0.0.2}}
    volumes: [etcd1-data:/etcd-data]
    command:
      - /usr/local/bin/etcd
      - --name=etcd1
      - --advertise-client-urls=http://etcd1:2379
      - --initial-advertise-peer-urls=http://etcd1:2380
      - --data-dir=/etcd-data
      - --listen-client-urls=http://0.0.0.0:2379
      - --listen-peer-urls=http://240.0.0.2:2380
      - --initial-cluster=etcd1=http://etcd1:2380,etcd2=http://etcd2:2380,etcd3=http://etcd3:2380
      - --initial-cluster-token=pgdba-etcd
      - --initial-cluster-state=new
      - --auto-compaction-mode=periodic
      - --auto-compaction-retention=5m
      - --pre-vote=true
      - --log-level=warn

  etcd2:
    <<: *etcd
    container_name: etcd2
    hostname: etcd2
    networks: {pgdba-net: {}, etcd-peers: {ipv4_address: 240.0.0.3}}
    volumes: [etcd2-data:/etcd-data]
    command:
      - /usr/local/bin/etcd
      - --name=etcd2
      - --advertise-client-urls=http://etcd2:2379
      - --initial-advertise-peer-urls=http://etcd2:2380
      - --data-dir=/etcd-data
      - --listen-client-urls=http://0.0.0.0:2379
      - --listen-peer-urls=http://240.0.0.3:2380
      - --initial-cluster=etcd1=http://etcd1:2380,etcd2=http://etcd2:2380,etcd3=http://etcd3:2380
      - --initial-cluster-token=pgdba-etcd
      - --initial-cluster-state=new
      - --auto-compaction-mode=periodic
      - --auto-compaction-retention=5m
      - --pre-vote=true
      - --log-level=warn

  etcd3:
    <<: *etcd
    container_name: etcd3
    hostname: etcd3
    networks: {pgdba-net: {}, etcd-peers: {ipv4_address: 240.0.0.4}}
    volumes: [etcd3-data:/etcd-data]
    command:
      - /usr/local/bin/etcd
      - --name=etcd3
      - --advertise-client-urls=http://etcd3:2379
      - --initial-advertise-peer-urls=http://etcd3:2380
      - --data-dir=/etcd-data
      - --listen-client-urls=http://0.0.0.0:2379
      - --listen-peer-urls=http://240.0.0.4:2380
      - --initial-cluster=etcd1=http://etcd1:2380,etcd2=http://etcd2:2380,etcd3=http://etcd3:2380
      - --initial-cluster-token=pgdba-etcd
      - --initial-cluster-state=new
      - --auto-compaction-mode=periodic
      - --auto-compaction-retention=5m
      - --pre-vote=true
      - --log-level=warn

  pg-primary:
    <<: *node
    container_name: pg-primary
    hostname: pg-primary
    depends_on:
      check-env: {condition: service_completed_successfully}
      etcd1: {condition: service_started}
      etcd2: {condition: service_started}
      etcd3: {condition: service_started}
    environment:
      <<: *node-environment
      BOOTSTRAP_DELAY: 0
    ports:
      - "127.0.0.1:${PG_PRIMARY_PORT:-5432}:5432"
      - "127.0.0.1:${PG_PRIMARY_REST_PORT:-8008}:8008"
    volumes: [pg-primary-data:/var/lib/postgresql, backup:/backup, "secrets:/var/lib/pgdba-secrets:ro"]

  pg-replica-1:
    <<: *node
    container_name: pg-replica-1
    hostname: pg-replica-1
    depends_on: [pg-primary]
    ports:
      - "127.0.0.1:${PG_REPLICA_1_PORT:-5433}:5432"
      - "127.0.0.1:${PG_REPLICA_1_REST_PORT:-8009}:8008"
    volumes: [pg-replica-1-data:/var/lib/postgresql, backup:/backup, "secrets:/var/lib/pgdba-secrets:ro"]

  pg-replica-2:
    <<: *node
    container_name: pg-replica-2
    hostname: pg-replica-2
    depends_on: [pg-primary]
    ports:
      - "127.0.0.1:${PG_REPLICA_2_PORT:-5434}:5432"
      - "127.0.0.1:${PG_REPLICA_2_REST_PORT:-8010}:8008"
    volumes: [pg-replica-2-data:/var/lib/postgresql, backup:/backup, "secrets:/var/lib/pgdba-secrets:ro"]

  pgbouncer:
    <<: *image
    container_name: pgbouncer
    hostname: pgbouncer
    command: [pooler]
    restart: unless-stopped
    logging: *logging
    networks: [pgdba-net]
    depends_on: [pg-primary]
    stop_grace_period: 10s
    environment: &pooler-environment
      SCOPE: ${SCOPE:-local-ha}
      ETCD_HOSTS: etcd1:2379,etcd2:2379,etcd3:2379
      POSTGRES_PASSWORD: "${POSTGRES_PASSWORD:?cp .env.example .env, then set the two passwords}"
      REPLICATION_PASSWORD: "${REPLICATION_PASSWORD:?cp .env.example .env, then set the two passwords}"
      POOLER_PASSWORD: ${POOLER_PASSWORD:-}
      POOL_MODE: ${POOL_MODE:-transaction}
      TRANSACTION_RECOVERY: ${TRANSACTION_RECOVERY:-off}
      MAX_STALENESS: ${MAX_STALENESS:-5s}
      DEFAULT_POOL_SIZE: ${DEFAULT_POOL_SIZE:-20}
      MAX_CLIENT_CONN: ${MAX_CLIENT_CONN:-1000}
    ports:
      - "127.0.0.1:${PGBOUNCER_PORT:-6432}:6432"
    volumes: ["secrets:/var/lib/pgdba-secrets:ro"]
    healthcheck:
      # Tests that a write through 6432 reaches two nodes. After the first success, checks only that a leader is known.
      test: ["CMD", "healthy", "pooler"]
      interval: 2s
      timeout: 10s
      start_period: 120s
      retries: 5

  # Runs once, before everything else. It fails when .env is invalid, and logs the reason: docker compose logs check-env
  # The first time, it generates the passwords of etcd and the REST API.
  check-env:
    image: ${PGDBA_IMAGE:-pgdba:latest}
    build:
      context: ../..
      dockerfile: deployments/docker/Dockerfile
      args:
        PG_MAJOR: ${PG_MAJOR:-17}
        PG_NEXT: ${PG_NEXT:-}
        PGDBA_BINARY: ${PGDBA_BINARY:-}
    container_name: check-env
    command: [check-env]
    network_mode: none
    volumes: [secrets:/var/lib/pgdba-secrets]
    environment:
      <<: [*node-environment, *pooler-environment]

  # Runs once: creates the exporters' role, so that they never see the superuser's password.
  monitor-role:
    profiles: [monitoring]
    image: pgdba-monitoring:latest
    build:
      context: ../..
      dockerfile: deployments/docker/monitoring.Dockerfile
    command: [role]
    networks: [pgdba-net]
    depends_on:
      pgbouncer: {condition: service_healthy}
    environment:
      POSTGRES_PASSWORD: "${POSTGRES_PASSWORD:?cp .env.example .env, then set the two passwords}"
    volumes: [monitor-secret:/var/lib/monitoring/secret]

  exporter-pg-primary:
    <<: *exporter
    command: [exporter, pg-primary]

  exporter-pg-replica-1:
    <<: *exporter
    command: [exporter, pg-replica-1]

  exporter-pg-replica-2:
    <<: *exporter
    command: [exporter, pg-replica-2]

  prometheus:
    <<: *monitoring
    command: [prometheus]
    environment:
      SCOPE: ${SCOPE:-local-ha}
    ports:
      - "127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"
    volumes:
      - ../monitoring:/etc/monitoring:ro
      - prometheus-data:/var/lib/monitoring/data

  grafana:
    profiles: [monitoring]
    image: ${GRAFANA_IMAGE:-grafana/grafana:11.6.0}
    restart: unless-stopped
    logging: *logging
    networks: [pgdba-net]
    depends_on: [prometheus]
    environment:
      # Anonymous read-only access, as in Prometheus. Login is disabled.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_AUTH_BASIC_ENABLED: "false"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/pgdba/cluster.json
    ports:
      - "127.0.0.1:${GRAFANA_PORT:-3000}:3000"
    volumes:
      - ../monitoring/grafana/datasource.yml:/etc/grafana/provisioning/datasources/pgdba.yml:ro
      - ../monitoring/grafana/dashboards.yml:/etc/grafana/provisioning/dashboards/pgdba.yml:ro
      - ../monitoring/dashboards:/etc/grafana/pgdba:ro

networks:
  pgdba-net:
    name: pgdba-net
    driver: bridge
  # etcd's peer port accepts any change without a password, so it listens only here. The host has no address on this network and no route to it.
  # The range is reserved, and hides no real network.
  etcd-peers:
    driver: bridge
    internal: true
    driver_opts: {com.docker.network.bridge.inhibit_ipv4: "true"}
    ipam:
      config: [{subnet: 240.0.0.0/24}]

volumes:
  backup:
  secrets:
  monitor-secret:
  prometheus-data:
  etcd1-data:
  etcd2-data:
  etcd3-data:
  pg-primary-data:
  pg-replica-1-data:
  pg-replica-2-data:
