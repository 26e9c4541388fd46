# docker-compose.spilo.yml with images built from Debian 13's packages, for machines that cannot pull Spilo's: etcd 3.5, Patroni 4.0 with
# PostgreSQL 17, PgBouncer 1.24. Patroni keeps Spilo's settings and variables.
#
#   docker compose -f docker-compose.spilo.yml -f docker-compose.packages.yml up -d --wait
name: pgdba-packages

# The first service of each kind builds the image for all: concurrent builds of the same tag conflict.
x-etcd: &etcd
  image: pgdba-etcd:latest
  pull_policy: never

x-node: &node
  image: packages-patroni:latest
  pull_policy: never
  environment:
    PGVERSION: "17"
    TTL: ${TTL:-30}
    # off, on, or quorum (Patroni 4)
    SYNCHRONOUS_MODE: ${SYNCHRONOUS_MODE:-off}
    MAX_CONNECTIONS: ${MAX_CONNECTIONS:-100}
    SHARED_BUFFERS: ${SHARED_BUFFERS:-128MB}
  healthcheck:
    test: ["CMD", "healthy", "node"]

services:
  etcd1:
    <<: *etcd
    build:
      context: .
      dockerfile: etcd.Dockerfile
  etcd2: *etcd
  etcd3: *etcd
  pg-primary:
    <<: *node
    build:
      context: .
      dockerfile: packages/patroni.Dockerfile
  pg-replica-1: *node
  pg-replica-2: *node
  pgbouncer:
    image: packages-pgbouncer:latest
    pull_policy: never
    build:
      context: .
      dockerfile: packages/pgbouncer.Dockerfile
