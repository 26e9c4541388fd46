#!/bin/bash
# What the containers of the profile `monitoring` run: `role`, `exporter NODE` or `prometheus`.
set -euo pipefail

files=/etc/monitoring  # deployments/monitoring
secret=/var/lib/monitoring/secret/password
nodes=(pg-primary pg-replica-1 pg-replica-2)

# The exporters' role reads statistics and nothing else. Its password is made here and is in no setting and no log.
role() {
  [ -s $secret ] || od -An -N24 -tx1 /dev/urandom | tr -d ' \n' > $secret
  PGPASSWORD=$POSTGRES_PASSWORD PGCONNECT_TIMEOUT=60 psql -Xq -v ON_ERROR_STOP=1 -h pgbouncer -p 6432 -U postgres -d postgres <<SQL
BEGIN READ WRITE;
SET LOCAL statement_timeout = 0;
SET LOCAL lock_timeout = 0;
SET LOCAL log_statement = 'none';
SET LOCAL log_min_duration_statement = -1;
SET LOCAL log_min_error_statement = 'panic';
SELECT 'CREATE ROLE pgdba_monitor LOGIN IN ROLE pg_monitor' WHERE to_regrole('pgdba_monitor') IS NULL \\gexec
ALTER ROLE pgdba_monitor PASSWORD '$(cat $secret)';
COMMIT;
SQL
}

exporter() {
  export DATA_SOURCE_URI="$1:5432/postgres?sslmode=disable&connect_timeout=2" DATA_SOURCE_USER=pgdba_monitor DATA_SOURCE_PASS_FILE=$secret
  exec prometheus-postgres-exporter --web.listen-address=:9187 --extend.query-path=$files/queries.yml --log.level=warn
}

# targets PREFIX PORT MEMBER…: each member is asked at the host of its name, with PREFIX before it.
targets() {
  local member
  for member in "${@:3}"; do
    printf -- '- targets: ["%s"]\n  labels: {cluster: "%s", member: "%s"}\n' "$1$member:$2" "$SCOPE" "$member"
  done
}

watch() {
  cd /run/monitoring
  cp -f $files/*.yml .
  mkdir -p targets
  targets "" 8008 "${nodes[@]}" > targets/pgdba.yml
  targets exporter- 9187 "${nodes[@]}" > targets/postgres.yml
  targets "" 9127 pgbouncer | sed 's/, member: /, pooler: /' > targets/pooler.yml
  targets "" 2379 etcd1 etcd2 etcd3 > targets/etcd.yml
  exec prometheus --config.file="$PWD/prometheus.yml" --storage.tsdb.path=/var/lib/monitoring/data \
    --storage.tsdb.retention.time=15d --storage.tsdb.retention.size=1GB --log.level=warn
}

umask 077
case "${1:-}" in
  role|exporter) "$@" ;;
  prometheus) watch ;;
  *) exec "$@" ;;
esac
