# After an upgrade, running agents and keepers change to the new program, which no client notices. $1 is the command that restarts a unit.
update_services() {
  [ -d /run/systemd/system ] || return 0
  /usr/bin/pgdba check-executable > /dev/null || return  # a program that cannot run must not replace a running one
  running() { systemctl list-units --state=running --plain --no-legend "$@" | cut -d' ' -f1; }
  systemctl daemon-reload || true
  for unit in $(running 'pgdba*-agent.service'); do
    # A unit of the operator's own may restart by SIGTERM, which stops PostgreSQL.
    ! systemctl cat "$unit" | grep -qx RestartKillSignal=SIGUSR2 || "$1" restart "$unit" || true
  done
  for unit in $(running 'pgdba-*-keeper.service'); do "$1" restart "$unit" || true; done
  if [ -n "$(running 'pgdba-*-pooler.service')" ]; then
    echo "The pooler is still running the previous pgdba version. To update it: sudo pgdba cluster restart --pending"
  fi
  for unit in $(running pgdba-pooler.service); do
    echo "$unit is still running the previous pgdba version. To update it: sudo pgdba pooler --replace $(systemctl show --value -p MainPID "$unit")"
  done
}
