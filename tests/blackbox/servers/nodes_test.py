"""`pgdba node` on servers of its own: each a namespace with its own network, processes, /etc, /var/lib and /run."""
import concurrent.futures
import datetime
import json
import os
import re
import subprocess
import time

import pytest

from harness.nodes import TLS_PORTS, assert_repeatable, create, end_of, install, listed, shown_end, sign, three, write
from harness.tree import ROOT
from harness.waiting import wait_until

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")


def parse(timestamp):
    return datetime.datetime.fromisoformat(timestamp.replace("Z", "+00:00")).timestamp()


def test_one_server_takes_acknowledged_writes_with_tls(servers):
    (db1,) = servers(1)
    plan = db1.pgdba("node", "create", "--cluster", "prod", "--dry-run")
    assert "ssl_cert_file" in plan.out
    db1.command("test", "-e", "/etc/pgdba", code=1)
    began = time.monotonic()
    create(db1)
    print(f"create: {time.monotonic() - began:.1f} s")
    db1.psql("create table t (id int)")
    assert db1.psql("insert into t values (1) returning id").out.strip() == "1"
    assert db1.command("stat", "-c", "%U %a", "/etc/pgdba/prod/ca.key", "/etc/pgdba/prod/server.key").out.split("\n")[0] == "postgres 600"
    # Without a certificate etcd answers nobody.
    # With TLS 1.2, the refusal is part of the handshake.
    assert "alert" in db1.command("curl", "-sS", "--tls-max", "1.2", "--cacert", "/etc/pgdba/prod/ca.crt", "https://10.77.0.1:2379/version", code=35).err
    assert_repeatable(db1, "create", "--cluster", "prod")
    assert_repeatable(db1, "create", "--cluster", "prod", "--name", "db1", "--address", db1.address, "--data-dir", "/var/lib/pgdba/prod/data/")
    for option, value in (("--name", "db7"), ("--address", "10.77.0.7"), ("--data-dir", "/srv/data"), ("--pg-bin-dir", "/opt/bin")):
        assert f", not {value}" in db1.pgdba("node", "create", "--cluster", "prod", option, value, code=3).err

    # A certificate that ends soon is renewed, and every program shows the new one, without a restart.
    first = db1.command("cat", "/etc/pgdba/prod/server.crt").out
    short = sign(db1, first, seconds=60)
    install(db1, "server.crt", short)
    wait_until("the certificate is renewed", 40, lambda: end_of(db1) not in (end_of(db1, first), end_of(db1, short)))
    for program in TLS_PORTS:
        wait_until(f"{program} shows the new certificate", 20, lambda: shown_end(db1, program) == end_of(db1))
    status = db1.pgdba("node", "status", "-o", "json").json()
    left = parse(status["certificate_ends"]) - time.time()
    assert 364 * 86400 < left < 366 * 86400, status
    metrics = db1.command("curl", "-sS", "--cacert", "/etc/pgdba/prod/ca.crt", "https://10.77.0.1:8008/metrics").out
    assert int(re.search(r"^pgdba_certificate_end_time{.*} (\d+)$", metrics, re.M)[1]) == int(parse(status["certificate_ends"]))
    assert int(re.search(r"^pgdba_authority_end_time{.*} (\d+)$", metrics, re.M)[1]) == int(parse(status["authority_ends"]))


def test_what_is_wrong_with_a_server_is_said_at_once(servers):
    (db1,) = servers(1)
    for line, warning in (("", "does not resolve"), ("10.77.0.9 db1", "resolves to another machine, 10.77.0.9"), ("127.0.1.1 db1", None)):
        db1.command("sh", "-ec", f"echo 'hosts: files' > /etc/nsswitch.conf; printf '127.0.0.1 localhost\\n{line}\\n' > /etc/hosts")
        said = db1.pgdba("node", "create", "--cluster", "prod", "--dry-run").err
        assert f"the name db1 {warning}" in said if warning else "the name" not in said
    db1.command("sh", "-ec", ": > /etc/hosts; mount -t tmpfs tmpfs /usr/lib/locale")
    said = db1.pgdba("node", "create", "--cluster", "prod", code=3).err
    assert "localhost does not resolve" in said and "locale C.UTF-8" in said
    db1.command("test", "-e", "/etc/pgdba", code=1)


def test_systemd_takes_the_units(tmp_path):
    units = sorted((ROOT / "tests" / "golden" / "node").glob("*.service")) + sorted((ROOT / "packaging" / "units").iterdir())
    assert len(units) == 6
    for unit in units:
        # What it starts need not be installed for this.
        text = re.sub(r"^ExecStart=\S+", "ExecStart=/bin/true", unit.read_text(), flags=re.M)
        (tmp_path / unit.name).write_text(text)
    done = subprocess.run(["systemd-analyze", "verify", *map(str, sorted(tmp_path.iterdir()))], capture_output=True, text=True, timeout=60)
    assert done.returncode == 0 and "pgdba-" not in done.stderr, done.stderr


def test_three_servers_and_any_one_can_be_lost(servers):
    token, db1, db2, db3 = three(servers)
    assert db1.psql("show synchronous_standby_names").out.startswith("ANY 1"), "a write is on two servers when it is acknowledged"
    # Between the machines nothing is readable.
    assert db1.psql("select bool_and(ssl) from pg_stat_ssl join pg_stat_replication using (pid)").out.strip() == "t"
    assert "db1" in db3.pgdba("status").out, "without registration"

    version, _, fingerprint, secret = token.split(".")
    expired = b"prod 10.77.0.1 1".hex()
    assert_repeatable(db2, "join", f"{version}.{expired}.{fingerprint}.{secret}")
    assert "its role is data, not witness" in db2.pgdba("node", "join", token, "--role", "witness", code=3).err
    assert "from another cluster of that name" in db2.pgdba("node", "join", token.replace(fingerprint, "0" * 64), code=3).err

    # A planned switchover waits for the transactions of every pooler: they follow etcd, by their server's certificate.
    rows = "; ".join(["insert into t values (3)", "select pg_sleep(0.02)"] * 200)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        client = pool.submit(db3.command, "env", "PGPASSFILE=/etc/pgdba/prod/pgpass", "sh", "-c", f"echo '{rows};' | tr ';' '\\n' | sed 's/$/;/' | "
                             f"psql -Xq -v ON_ERROR_STOP=1 '{db3.target()}'")
        wait_until("the client writes", 60, lambda: db1.psql("select count(*) from t where id = 3").out.strip() != "0")
        db1.pgdba("cluster", "switchover", "--yes", seconds=90)
        client.result()
    assert db1.psql("select count(*) from t where id = 3").out.strip() == "200"
    assert "has no effect" not in db3.command("cat", "/var/lib/pgdba/prod/log/pooler.log").out
    (lost,) = wait_until("another server leads", 20, lambda: [server for server in (db2, db3) if listed(db1)[server.name]["postgresql"] == "primary"])
    other = db3 if lost is db2 else db2

    lost.power_off()
    write(other)
    wait_until("its member key has expired", 60, lambda: listed(db1)[lost.name]["postgresql"] == "missing", every=0.5)

    # All processes gone, mounts new: it comes back as it was.
    lost.boot()
    lost.pgdba("node", "start", "--timeout", 60, seconds=90)
    wait_until("it follows", 40, lambda: listed(other)[lost.name]["postgresql"] == "streaming")
    assert lost.psql("select count(*) from t where id = 1").out.strip() == "1"


def test_who_has_no_good_token_stays_outside(servers):
    db1, db2, db3, db4 = servers(4)
    db1.command("sh", "-ec", "cp -a /usr/lib/locale /run; cp -a /run/locale/C.utf8 /run/locale/xx_XX.utf8; mount --bind /run/locale /usr/lib/locale")
    token = create(db1)
    # It joined, and after a failover nobody got into that database.
    db1.psql("create database local template template0 locale 'xx_XX.UTF-8'")
    assert "needs the locale xx_XX.UTF-8" in db2.pgdba("node", "join", token, code=1).err
    db1.psql("drop database local")
    wrong = token[:-32] + "x" * 32
    assert "the token was not issued by this server" in db2.pgdba("node", "join", wrong, code=1).err
    stranger = token.split(".")
    stranger[2] = "0" * 64
    assert "is not the server that issued the token" in db2.pgdba("node", "join", ".".join(stranger), code=1).err
    assert "incomplete token" in db2.pgdba("node", "join", "pgdba1.abc", code=2).err
    db2.command("test", "-e", "/etc/pgdba", code=1)

    one = db1.pgdba("node", "token").out.split()[-1]
    db2.pgdba("node", "join", one, "--timeout", 60, seconds=90)
    assert "the token has reached its use limit; it was used by db2 10.77.0.2" in db3.pgdba("node", "join", one, code=1).err

    # An hour later, by the clock of the server that made it.
    path = "/etc/pgdba/prod/tokens.json"
    tokens = json.loads(db1.command("cat", path).out)
    for entry in tokens:
        entry["ends"] = int(time.time()) - 1
    db1.command("sh", "-c", f"echo '{json.dumps(tokens)}' > {path}")
    # The token says so, too, and was refused without a line in any log.
    old = token.replace(token.split(".")[1], f"prod {db1.address} {tokens[0]['ends']}".encode().hex())
    assert "the token expired at" in db4.pgdba("node", "join", old, code=1).err
    log = db1.command("cat", "/var/lib/pgdba/prod/log/keeper.log").out
    assert log.count("join request rejected") == 4 and token[-32:] not in log, log
