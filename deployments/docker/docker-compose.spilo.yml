# The same topology with Patroni in Spilo's image and PgBouncer fixed to pg-primary. For comparison and
# migration: same .env, ports and container names as docker-compose.yml, so only one of them runs at a time. It uses separate volumes.
#
#   docker compose -f docker-compose.spilo.yml up -d
#
# pgdba's pooler beside it, on 6433, follows the leader (docker compose build makes its image):
#   docker compose -f docker-compose.spilo.yml --profile pgdba-pooler up -d
name: pgdba-spilo

x-etcd: &etcd
  image: ${ETCD_IMAGE:-quay.io/coreos/etcd:v3.5.16}
  restart: unless-stopped
  networks: [pgdba-net]
  stop_grace_period: 10s
  environment: &etcd-environment
    ETCD_DATA_DIR: /etcd-data
    ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
    ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
    ETCD_INITIAL_CLUSTER: etcd1=http://etcd1:2380,etcd2=http://etcd2:2380,etcd3=http://etcd3:2380
    ETCD_INITIAL_CLUSTER_TOKEN: spilo-etcd
    ETCD_INITIAL_CLUSTER_STATE: new
    ETCD_AUTO_COMPACTION_MODE: periodic
    ETCD_AUTO_COMPACTION_RETENTION: 5m
    ETCD_PRE_VOTE: "true"
    ETCD_LOG_LEVEL: warn
  healthcheck:
    # No shell in etcd's own image, so no CMD-SHELL.
    test: ["CMD", "etcdctl", "--endpoints=http://127.0.0.1:2379", "--command-timeout=2s", "endpoint", "health"]
    interval: 2s
    timeout: 3s
    start_period: 30s
    retries: 5

x-node: &node
  image: ghcr.io/zalando/spilo-16:3.3-p3
  restart: unless-stopped
  networks: [pgdba-net]
  shm_size: 256mb
  stop_grace_period: 60s
  environment: &node-environment
    SPILO_PROVIDER: local
    SCOPE: ${SCOPE:-local-ha}
    PGVERSION: "16"
    ETCD3_HOSTS: etcd1:2379,etcd2:2379,etcd3:2379
    PGPASSWORD_SUPERUSER: "${POSTGRES_PASSWORD:?cp .env.example .env, then set the two passwords}"
    PGPASSWORD_STANDBY: "${REPLICATION_PASSWORD:?cp .env.example .env, then set the two passwords}"
    ALLOW_NOSSL: "true"
  healthcheck:
    test: ["CMD", "curl", "-sfo", "/dev/null", "http://127.0.0.1:8008/readiness"]
    interval: 2s
    timeout: 5s
    start_period: 180s
    retries: 5

# In a new cluster Patroni has no preferred member: pg-primary becomes the leader because it starts first.
x-after-etcd: &after-etcd
  etcd1: {condition: service_healthy}
  etcd2: {condition: service_healthy}
  etcd3: {condition: service_healthy}

x-after-primary: &after-primary
  pg-primary: {condition: service_healthy}

services:
  etcd1:
    <<: *etcd
    container_name: etcd1
    hostname: etcd1
    volumes: [etcd1-data:/etcd-data]
    environment:
      <<: *etcd-environment
      ETCD_NAME: etcd1
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd1:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://etcd1:2380

  etcd2:
    <<: *etcd
    container_name: etcd2
    hostname: etcd2
    volumes: [etcd2-data:/etcd-data]
    environment:
      <<: *etcd-environment
      ETCD_NAME: etcd2
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd2:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://etcd2:2380

  etcd3:
    <<: *etcd
    container_name: etcd3
    hostname: etcd3
    volumes: [etcd3-data:/etcd-data]
    environment:
      <<: *etcd-environment
      ETCD_NAME: etcd3
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd3:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://etcd3:2380

  # Spilo publishes IP addresses by default. Patroni's timings and mode are Spilo's (ttl 30, asynchronous) unless
  # .env overrides them. Patroni raises a TTL below 20 to 20. Quorum mode requires Patroni 4, so use on or off.
  pg-primary:
    <<: *node
    container_name: pg-primary
    hostname: pg-primary
    depends_on: *after-etcd
    environment:
      <<: *node-environment
      RESTAPI_CONNECT_ADDRESS: pg-primary
      SPILO_CONFIGURATION: |
        bootstrap: {dcs: {ttl: ${TTL:-30}, synchronous_mode: ${SYNCHRONOUS_MODE:-off}}}
        postgresql: {connect_address: "pg-primary:5432"}
    ports:
      - "127.0.0.1:${PG_PRIMARY_PORT:-5432}:5432"
      - "127.0.0.1:${PG_PRIMARY_REST_PORT:-8008}:8008"
    volumes: [pg-primary-data:/home/postgres/pgdata]

  pg-replica-1:
    <<: *node
    container_name: pg-replica-1
    hostname: pg-replica-1
    depends_on: *after-primary
    environment:
      <<: *node-environment
      RESTAPI_CONNECT_ADDRESS: pg-replica-1
      SPILO_CONFIGURATION: |
        bootstrap: {dcs: {ttl: ${TTL:-30}, synchronous_mode: ${SYNCHRONOUS_MODE:-off}}}
        postgresql: {connect_address: "pg-replica-1:5432"}
    ports:
      - "127.0.0.1:${PG_REPLICA_1_PORT:-5433}:5432"
      - "127.0.0.1:${PG_REPLICA_1_REST_PORT:-8009}:8008"
    volumes: [pg-replica-1-data:/home/postgres/pgdata]

  pg-replica-2:
    <<: *node
    container_name: pg-replica-2
    hostname: pg-replica-2
    depends_on: *after-primary
    environment:
      <<: *node-environment
      RESTAPI_CONNECT_ADDRESS: pg-replica-2
      SPILO_CONFIGURATION: |
        bootstrap: {dcs: {ttl: ${TTL:-30}, synchronous_mode: ${SYNCHRONOUS_MODE:-off}}}
        postgresql: {connect_address: "pg-replica-2:5432"}
    ports:
      - "127.0.0.1:${PG_REPLICA_2_PORT:-5434}:5432"
      - "127.0.0.1:${PG_REPLICA_2_REST_PORT:-8010}:8008"
    volumes: [pg-replica-2-data:/home/postgres/pgdata]

  # Fixed to pg-primary, as in common guides: after a failover it reaches no primary until pg-primary is the leader again.
  pgbouncer:
    image: edoburu/pgbouncer:v1.25.1-p0
    container_name: pgbouncer
    hostname: pgbouncer
    restart: unless-stopped
    networks: [pgdba-net]
    depends_on: *after-primary
    environment:
      DB_HOST: pg-primary
      DB_PORT: "5432"
      DB_USER: postgres
      DB_PASSWORD: "${POSTGRES_PASSWORD:?cp .env.example .env, then set the two passwords}"
      LISTEN_PORT: "6432"
      AUTH_TYPE: scram-sha-256
      POOL_MODE: ${POOL_MODE:-transaction}
      DEFAULT_POOL_SIZE: ${DEFAULT_POOL_SIZE:-20}
      MAX_CLIENT_CONN: ${MAX_CLIENT_CONN:-1000}
    ports:
      - "127.0.0.1:${PGBOUNCER_PORT:-6432}:6432"
    healthcheck:
      # Tests a write through PgBouncer.
      test:
        - CMD-SHELL
        - PGPASSWORD=$$DB_PASSWORD PGCONNECT_TIMEOUT=5 psql -h 127.0.0.1 -p 6432 -U postgres -d postgres -qAtc "SELECT pg_logical_emit_message(true, 'healthy', '')"
      interval: 2s
      timeout: 10s
      start_period: 180s
      retries: 5

  # Patroni does not coordinate with the pooler, so clients are held for longer than its ttl.
  pooler:
    profiles: [pgdba-pooler]
    image: ${PGDBA_IMAGE:-pgdba:latest}
    container_name: pgdba-pooler
    hostname: pgdba-pooler
    command: [pooler]
    restart: unless-stopped
    networks: [pgdba-net]
    depends_on: *after-primary
    stop_grace_period: 10s
    environment:
      SCOPE: ${SCOPE:-local-ha}
      ETCD_HOSTS: etcd1:2379,etcd2:2379,etcd3:2379
      POSTGRES_PASSWORD: "${POSTGRES_PASSWORD:?cp .env.example .env, then set the two passwords}"
      REPLICATION_PASSWORD: "${REPLICATION_PASSWORD:?cp .env.example .env, then set the two passwords}"
      AUTH_USER: postgres
      FAILOVER_HOLD_TIMEOUT: 60
      POOL_MODE: ${POOL_MODE:-transaction}
      DEFAULT_POOL_SIZE: ${DEFAULT_POOL_SIZE:-20}
      MAX_CLIENT_CONN: ${MAX_CLIENT_CONN:-1000}
    ports:
      - "127.0.0.1:${PGDBA_POOLER_PORT:-6433}:6432"
    healthcheck:
      test: ["CMD", "healthy", "pooler"]
      interval: 2s
      timeout: 10s
      start_period: 120s
      retries: 5

networks:
  pgdba-net:
    name: pgdba-net
    driver: bridge

volumes:
  etcd1-data:
  etcd2-data:
  etcd3-data:
  pg-primary-data:
  pg-replica-1-data:
  pg-replica-2-data:
