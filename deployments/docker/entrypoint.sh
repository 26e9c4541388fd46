#!/bin/bash
# What a container of this image runs: `node` (agent and PostgreSQL), `pooler`, `check-env`, or any other command as it is.
# Checks what the environment says, writes the configuration to /run/pgdba and becomes pgdba; check-env checks, and generates the secrets.
set -euo pipefail
shopt -s inherit_errexit

refuse() { printf 'pgdba: %s\n' "$*" >&2; exit 78; }

# password NAME SAMPLE: at least 12 characters, upper case, lower case and digits, and not the line of .env.example.
password() {
  local name=$1 value=${!1-}
  local length=${#value} LC_ALL=C  # characters; below, letters are A to Z whatever the locale
  [ -n "$value" ] || refuse "$name is not set. Set it in .env, then: docker compose up -d"
  [ "$value" != "$2" ] || refuse "$name still has the sample value from .env.example. Set your own password in .env"
  [ $length -ge 12 ] || refuse "$name has fewer than 12 characters"
  [[ $value == *[A-Z]* ]] || refuse "$name has no upper case letter"
  [[ $value == *[a-z]* ]] || refuse "$name has no lower case letter"
  [[ $value == *[0-9]* ]] || refuse "$name has no digit"
  [[ $value != *$'\n'* && $value != *\"* ]] || refuse "$name has a quotation mark or a line break, which is not allowed in the pooler's userlist"
}

# As people write it: 010 would be 8 to this shell, and 08 nothing.
number='0|[1-9][0-9]{0,8}'

# matches NAME PATTERN WORDS
matches() { [[ ${!1-} =~ ^($2)$ ]] || refuse "$1 is '${!1-}', but it must be $3"; }

passwords() {
  password POSTGRES_PASSWORD your_strong_password_here
  password REPLICATION_PASSWORD your_replication_password_here
  POOLER_PASSWORD=${POOLER_PASSWORD:-$REPLICATION_PASSWORD}
  password POOLER_PASSWORD ""
  matches SCOPE '[A-Za-z0-9_.-]+' "a name of letters, digits, '_', '.' and '-'"
  matches ETCD_HOSTS '[A-Za-z0-9_.:,-]+' "a comma-separated list of host:port"
}

check_node() {
  passwords
  matches TTL "$number" "a number of seconds"
  [ "$TTL" -ge 2 ] || refuse "TTL is $TTL, but it must be at least 2 seconds"
  matches SYNCHRONOUS_MODE 'quorum|on|off' "quorum, on or off"
  matches MAX_CONNECTIONS "$number" "a number"
  matches SHARED_BUFFERS '[0-9]+(kB|MB|GB)' "a size, such as 128MB"
  matches LOG_LEVEL 'DEBUG|INFO|WARNING|ERROR' "DEBUG, INFO, WARNING or ERROR"
  matches BOOTSTRAP_DELAY "$number" "a number of seconds"
  export CREATE_TABLESPACE=${CREATE_TABLESPACE:-false}
  matches CREATE_TABLESPACE 'true|false' "true or false"
  [ "${RESTAPI_USERNAME:+set}" = "${RESTAPI_PASSWORD:+set}" ] || refuse "RESTAPI_USERNAME and RESTAPI_PASSWORD must both be set or both be unset"
}

check_pooler() {
  passwords
  matches POOL_MODE 'session|transaction|statement' "session, transaction or statement"
  export TRANSACTION_RECOVERY=${TRANSACTION_RECOVERY:-off}
  matches TRANSACTION_RECOVERY 'off|retry|replay' "off, retry or replay"
  export MAX_STALENESS=${MAX_STALENESS:-5s}
  matches MAX_STALENESS 'auto|[0-9]+(ms|s|min|h|d)?' "auto, or a time such as 0 or 5s"
  matches DEFAULT_POOL_SIZE "$number" "a number"
  matches MAX_CLIENT_CONN "$number" "a number"
  export FAILOVER_HOLD_TIMEOUT=${FAILOVER_HOLD_TIMEOUT:-30}
  matches FAILOVER_HOLD_TIMEOUT "$number" "a number of seconds"
  export AUTH_USER=${AUTH_USER:-pgdba_pooler}
  matches AUTH_USER 'pgdba_pooler|postgres' "pgdba_pooler, or postgres in front of a cluster that Patroni runs"
}

# A volume. Its passwords do not depend on .env, so that no change there locks a container out.
secrets=/var/lib/pgdba-secrets

generate_secrets() {
  local name
  for name in etcd rest; do
    [ ! -s $secrets/$name ] || continue
    od -An -N24 -tx1 /dev/urandom | tr -d ' \n' > $secrets/$name.new
    sync $secrets/$name.new
    mv $secrets/$name.new $secrets/$name
    sync $secrets
  done
}

# etcd_post HOST:PORT PATH JSON: prints the response. JSON is not an argument of any process.
etcd_post() {
  printf 'POST /v3/auth/%s HTTP/1.0\r\nHost: %s\r\nContent-Length: %s\r\n\r\n%s' "$2" "$1" ${#3} "$3" |
    timeout 5 bash -c 'exec 3<> "/dev/tcp/${0%:*}/${0##*:}" && cat >&3 && cat <&3' "$1" 2>&1 || true
}

# Returns when etcd requires a password and accepts that of root. Every step can be repeated, also by several nodes at once.
# The user health has no privileges; etcdctl in etcd's containers logs in with it.
protect_etcd() {
  local root host answer
  root="{\"name\": \"root\", \"password\": \"$(< $secrets/etcd)\"}"
  for ((SECONDS = 0; SECONDS < 120; )); do
    for host in ${ETCD_HOSTS//,/ }; do
      answer=$(etcd_post "$host" authenticate "$root")
      case $answer in
        *'"token"'*) return ;;
        *'authentication failed'*)
          refuse "etcd rejects the password in the volume secrets. Restore that volume, or run docker compose down, remove the three volumes of etcd, and start again" ;;
        *'authentication is not enabled'*)
          etcd_post "$host" user/add "$root" > /dev/null
          [[ $(etcd_post "$host" user/add '{"name": "health", "password": "health"}') =~ \"header\"|'already exists' ]] || continue
          [[ $(etcd_post "$host" user/changepw "$root") == *'"header"'* ]] || continue
          etcd_post "$host" user/grant '{"user": "root", "role": "root"}' > /dev/null
          [[ $(etcd_post "$host" enable '{}') != *'"header"'* ]] || return 0 ;;
      esac
    done
    sleep 0.3
  done
  printf 'pgdba: could not log in to etcd: %s. See: docker compose logs etcd1\n' "${answer##*$'\n'}" >&2
  exit 1
}

node() {
  check_node
  if [ -s $secrets/etcd ]; then
    protect_etcd
    PATRONI_ETCD3_PASSWORD=$(< $secrets/etcd)
    export PATRONI_ETCD3_USERNAME=root PATRONI_ETCD3_PASSWORD
    if [ -z "${RESTAPI_USERNAME:-}" ]; then
      RESTAPI_USERNAME=pgdba RESTAPI_PASSWORD=$(< $secrets/rest)
      export PGDBA_OPEN_SWITCHOVER=1
    fi
  else
    echo "pgdba: warning: etcd is not protected; mount the volume secrets as deployments/docker/docker-compose.yml does" >&2
  fi
  if [ -n "${RESTAPI_USERNAME:-}" ]; then export PATRONI_RESTAPI_USERNAME=$RESTAPI_USERNAME PATRONI_RESTAPI_PASSWORD=$RESTAPI_PASSWORD; fi
  NODE_NAME=${NODE_NAME:-$(hostname)} ETCD_HOSTS=${ETCD_HOSTS%,} pgdba container-config patroni.yml > /run/pgdba/patroni.yml
  export PATRONI_SUPERUSER_PASSWORD=$POSTGRES_PASSWORD PATRONI_REPLICATION_PASSWORD=$REPLICATION_PASSWORD
  export PATRONI_REWIND_PASSWORD=$POSTGRES_PASSWORD
  # A new cluster's role for the pooler gets a password; what it may do, the agent sees to. Never into a log.
  cat > /run/pgdba/pooler.sql <<SQL
SET log_statement = 'none';
SET log_min_error_statement = 'panic';
SET password_encryption = 'scram-sha-256';
CREATE ROLE pgdba_pooler LOGIN PASSWORD '${POOLER_PASSWORD//\'/\'\'}';
SQL
  # The agent checks that the role still has this password.
  mkdir /run/pgdba/secrets
  printf '%s\n' "$POOLER_PASSWORD" > /run/pgdba/secrets/pooler
  export PGDBA_DEPLOYMENT=compose
  unset POSTGRES_PASSWORD REPLICATION_PASSWORD POOLER_PASSWORD RESTAPI_USERNAME RESTAPI_PASSWORD
  exec pgdba agent /run/pgdba/patroni.yml
}

pooler() {
  check_pooler
  printf '"pgdba_pooler" "%s"\n"postgres" "%s"\n' "$POOLER_PASSWORD" "$POSTGRES_PASSWORD" > /run/pgdba/userlist.txt
  pgdba container-config pooler.ini > /run/pgdba/pooler.ini
  if [ -s $secrets/etcd ]; then
    printf 'root:%s\n' "$(< $secrets/etcd)" > /run/pgdba/etcd-login
    echo 'cluster_dcs_credentials = /run/pgdba/etcd-login' >> /run/pgdba/pooler.ini
  fi
  unset POSTGRES_PASSWORD REPLICATION_PASSWORD POOLER_PASSWORD
  exec pgdba pooler /run/pgdba/pooler.ini
}

umask 077
rm -rf /run/pgdba/*
case "${1:-}" in
  node|pooler) "$@" ;;
  check-env) check_node; check_pooler; generate_secrets ;;
  *) exec "$@" ;;
esac
