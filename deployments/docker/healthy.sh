#!/bin/bash
# healthy node|pooler: what Docker's health check asks.
set -euo pipefail

# status PORT PATH: the HTTP status, by bash alone.
status() {
  exec 3<>"/dev/tcp/127.0.0.1/$1"
  printf 'GET %s HTTP/1.0\r\nHost: localhost\r\n\r\n' "$2" >&3
  local protocol code rest
  IFS=' ' read -r protocol code rest <&3
  printf '%s' "$code"
}

# Without etcd the replicas stream from a former primary that serves reads only, and /readiness calls them ready.
knows_a_leader() {
  exec 3<>/dev/tcp/127.0.0.1/8008
  printf 'GET /patroni HTTP/1.0\r\nHost: localhost\r\n\r\n' >&3
  local answer
  answer=$(cat <&3)
  [[ $answer == *'"patroni"'* && $answer != *'"cluster_unlocked"'* ]]
}

case "${1:-}" in
  # PostgreSQL runs, as a replica it streams, and somebody leads.
  node) [ "$(status 8008 /readiness)" = 200 ] && knows_a_leader ;;
  pooler)
    if [ ! -e /run/pgdba/was-ready ]; then
      export PGCONNECT_TIMEOUT=5
      # A write of its own, acknowledged when a replica has it, too. A transaction that only took a number would not wait for one.
      # The message is rolled back, so that logical replication does not carry it.
      PGPASSWORD=$POSTGRES_PASSWORD psql -h 127.0.0.1 -p 6432 -U postgres -d postgres -qAtc \
        "BEGIN; SET LOCAL statement_timeout = 0; SAVEPOINT probe; SELECT pg_logical_emit_message(true, 'pgdba', ''); ROLLBACK TO probe; COMMIT"
      # Other roles' passwords are looked up by a role of the pooler's own.
      if [ "${AUTH_USER:-pgdba_pooler}" = pgdba_pooler ]; then
        PGPASSWORD=${POOLER_PASSWORD:-$REPLICATION_PASSWORD} psql -h 127.0.0.1 -p 6432 -U pgdba_pooler -d postgres -qAtc "SELECT FROM pgdba.user_lookup('postgres')"
      fi
      touch /run/pgdba/was-ready
    fi
    [ "$(status 9127 /health)" = 200 ] ;;
  *) echo "usage: healthy node|pooler" >&2; exit 2 ;;
esac
