#!/bin/sh
# Beginning of preinst, postinst and postrm.
#
# The packages of PostgreSQL and etcd start what they install: a cluster `main` on 5432, etcd.service on 2379. Those are the ports of a
# cluster of pgdba. apt unpacks all packages before it configures any, so preinst forbids both starts, and postinst, which runs when
# both packages are configured, takes that back. What was installed before is left alone.
set -e
policy=/usr/sbin/policy-rc.d
saved=/usr/sbin/policy-rc.d.before-pgdba
no_cluster=/etc/postgresql-common/createcluster.d/pgdba.conf

hold_back() {
  mkdir -p "${no_cluster%/*}"
  echo "create_main_cluster = false" > "$no_cluster"
  [ "$(dpkg-query -W -f '${db:Status-Status}' etcd-server 2> /dev/null)" != installed ] || return 0
  ! grep -qs "package pgdba" "$policy" || return 0
  if [ -e "$policy" ] || [ -L "$policy" ]; then mv "$policy" "$saved"; fi
  cat > "$policy" << END
#!/bin/sh
# Temporary file of the package pgdba: prevents its dependency etcd from starting during installation.
case " \$* " in *" etcd "* | *" etcd.service "*) exit 101 ;; esac
[ ! -x $saved ] || exec $saved "\$@"
END
  chmod 755 "$policy"
}

# True if etcd was held back.
let_go() {
  rm -f "$no_cluster"
  grep -qs "package pgdba" "$policy" || return 1
  if [ -e "$saved" ] || [ -L "$saved" ]; then mv -f "$saved" "$policy"; else rm -f "$policy"; fi
}
