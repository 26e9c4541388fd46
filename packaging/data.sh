# Says where clusters are that stay when the program goes. As root it looks at all users, else at
# the caller.
program=${pgdba_program:-/usr/bin/pgdba}
homes=$HOME
[ "$(id -u)" -ne 0 ] || homes="$homes $(getent passwd | cut -d: -f6 | sort -u)"
found=$(for home in $homes; do
  sed -n 's/.*"data_dir": *"\([^"]*\)".*/\1/p' "$home/.pgdba/clusters.json" 2> /dev/null | tr '\n' '\0' | xargs -0 -r ls -d 2> /dev/null
done; ls -d /etc/pgdba/* /var/lib/pgdba/* 2> /dev/null) || true
[ -z "$found" ] || printf 'pgdba was removed; these clusters and their data were kept:\n%s\n' "$(printf '%s\n' "$found" | sort -u | sed 's/^/  /')"
if ls -l /proc/[0-9]*/exe 2> /dev/null | grep -qF -- "-> $program (deleted)"; then
  echo "Some clusters will keep running until the machine shuts down. To stop or delete a cluster, reinstall pgdba and run: pgdba down [--purge]"
fi
