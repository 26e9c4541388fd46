"""Servers that come, go, are cut off or lose their power, and certificates that end: what happens to a cluster of `pgdba node` in years."""
import concurrent.futures
import os
import re
import time

import pytest

from harness.cluster import PROGRAM
from harness.node_etcd import etcd_status, etcdctl, member_ids
from harness.nodes import CONFIG_DIR, Writer, create, end_of, install, join, listed, sign, three, votes, write
from harness.tree import ROOT
from harness.waiting import stays, wait_until

pytestmark = [pytest.mark.timeout(900), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]


def log_of(server, name):
    return server.command("cat", f"/var/lib/pgdba/prod/log/{name}.log").out


def test_leave_and_replace(servers):
    token, db1, db2, db3 = three(servers)
    alive = db1.pgdba("node", "leave", "db3", "--yes", code=3)
    assert "db3 is still running" in alive.err
    db3.power_off()
    # db1 would be alone with a dead one.
    refused = db2.pgdba("node", "leave", "--yes", code=3)
    assert "without db2 etcd would have 2 voting members, of which 1 responds; a quorum requires 2" in refused.err
    assert sorted(listed(db2)) == ["db1", "db2", "db3"] and db2.command("ls", CONFIG_DIR).out, "a refusal changes nothing"

    replaced = db1.pgdba("node", "replace", "db3", "--yes", seconds=90)
    assert "the loss of either server stops writes" in replaced.err and "Strict mode is suspended" in replaced.err
    assert "synchronous_mode_strict" not in db1.pgdba("cluster", "config", "show").out
    assert sorted(listed(db1)) == ["db1", "db2"]
    (db4,) = servers(1)
    join(db4, replaced.out.split()[-1])
    assert votes(db1) == ["voter"] * 3
    write(db4)
    assert "synchronous_mode_strict: true" in db1.pgdba("cluster", "config", "show").out

    # The primary itself leaves: another one leads before it is gone.
    assert "Strict mode is suspended" in db1.pgdba("node", "leave", "--yes", "--timeout", 60, seconds=90).err
    db1.command("test", "-e", CONFIG_DIR, code=1)
    write(db2)
    assert sorted(listed(db2)) == ["db2", "db4"]

    # Two voters are left, and one of them is lost: nothing can be decided, and nothing is changed.
    db4.power_off()
    wait_until("etcd has no leader", 60, lambda: "leader" not in etcd_status(db2), every=0.5)
    assert "etcd" in db2.pgdba("node", "leave", "db4", "--yes", code=4).err


def test_leave_accepts_etcd_changes_that_have_already_happened(servers):
    """A lost response has the same effect. The command waits for the member key between its checks and its changes."""
    _, db1, _, db3 = three(servers)
    (db4,) = servers(1)
    join(db4, db1.pgdba("node", "token").out.split()[-1])
    ids, key, log = member_ids(db1), "/service/prod/members/db3", "/var/lib/leave.log"
    db3.power_off()
    wait_until("the key has no lease", 60, lambda: etcdctl(db1, "put", key, "{}").out, every=0.5)
    with concurrent.futures.ThreadPoolExecutor() as threads:
        leave = threads.submit(db1.command, "sh", "-c", f'"$0" node leave db3 --yes --timeout 120 2> {log}', PROGRAM, seconds=200, code=None)
        wait_until("the command waits", 60, lambda: "waiting for the lease" in db1.command("cat", log).out, every=0.5)
        for change, name in (("promote", "db4"), ("remove", "db3")):
            wait_until(f"{change} {name}", 60, lambda: etcdctl(db1, "member", change, f"{ids[name]:x}").out, every=0.5)
        etcdctl(db1, "del", key)
        assert leave.result().code == 0, db1.command("cat", log).out
    assert sorted(listed(db1)) == ["db1", "db2", "db4"] and votes(db1) == ["voter"] * 3


def test_the_first_of_two_servers_leaves(servers):
    """Only it had a vote in etcd."""
    db1, db2 = servers(2)
    join(db2, create(db1))
    db1.psql("create table t (id int)")
    db1.pgdba("node", "leave", "--yes", "--timeout", 60, seconds=120)
    assert votes(db2) == ["voter"]
    write(db2)


def test_the_second_of_two_servers_goes_on_alone(servers):
    """Its etcd is a learner, which cannot become a cluster of one."""
    db1, db2, db3 = servers(3)
    join(db3, create(db1))
    db1.psql("create table t as select 42 as id")
    db1.power_off()
    db3.pgdba("node", "recover", "--yes", "--timeout", 0, code=None, seconds=150)  # ends half-way
    join(db2, db3.pgdba("node", "recover", "--yes", seconds=200).out.split()[-1])
    assert db2.psql("select id from t").out.strip() == "42" and votes(db2) == ["learner", "voter"]


def test_five_servers_and_certificates_after_the_first_one_is_gone(servers):
    _, db1, db2, db3 = three(servers)
    db4, db5 = servers(2)
    for server, expected in ((db4, ["voter"] * 3 + ["learner"]), (db5, ["voter"] * 5)):
        join(server, db2.pgdba("node", "token").out.split()[-1])
        assert votes(db1) == expected
    assert [entry["authority"] for entry in listed(db5).values()] == [True] * 3 + [False] * 2
    (db6,) = servers(1)
    join(db6, db3.pgdba("node", "token").out.split()[-1])
    db6.command("pgrep", "-x", "etcd", code=1)
    db6.pgdba("node", "leave", "--yes", seconds=120)
    assert votes(db1) == ["voter"] * 5

    # db1 made the authority, and never comes back. db4 does not have its key and has to ask.
    db1.power_off()
    write(db4)
    living = [db2, db3, db4, db5]
    short = {server: sign(db2, server.command("cat", f"{CONFIG_DIR}/server.crt").out, 90, owner=server) for server in living}
    with Writer(db4) as writer:
        for server in living:
            install(server, "server.crt", short[server])
        over = time.time() + 95
        for server in living:
            wait_until(f"{server.name} has a new certificate", 60, lambda: end_of(server) != end_of(server, short[server]))
        while time.time() < over:
            time.sleep(1)
        wait_until("everybody knows", 20, lambda: min(entry["certificate_ends"] for name, entry in listed(db5).items() if name != "db1")[:4]
                   > time.strftime("%Y"))
        writer.wait_for(21)
    assert writer.written > 20 and not writer.errors, writer.errors
    assert re.search("certificate renewal requested from=10.77.0.[45] answer=given", log_of(db2, "keeper") + log_of(db3, "keeper"))


def test_the_authority_is_renewed_without_an_outage(servers):
    _, *all_three = three(servers)
    db1 = all_three[0]
    first = db1.command("cat", f"{CONFIG_DIR}/ca.crt").out
    short = sign(db1, first, 1000, authority=True)
    etcd = {server: server.command("pgrep", "-x", "etcd").out for server in all_three}
    with Writer(db1) as writer:
        for server in all_three:
            install(server, "ca.crt", short)
        for server in all_three:
            wait_until(f"{server.name} has the new authority", 60, lambda: end_of(server, server.command("cat", f"{CONFIG_DIR}/ca.crt").out)
                       not in (end_of(server, first), end_of(server, short)))
        # etcd reads it when it starts, which its members do one at a time.
        for server in all_three:
            wait_until(f"etcd of {server.name} was restarted", 120, lambda: server.command("pgrep", "-x", "etcd", code=None).out not in ("", etcd[server])
                       and server.command("ls", "/var/lib/pgdba/prod/etcd.stale", code=None).code != 0)
        writer.wait_for(21)
    assert len({server.command("cat", f"{CONFIG_DIR}/ca.crt").out for server in all_three}) == 1
    assert writer.written > 20 and not writer.errors, writer.errors
    assert db1.pgdba("node", "status", "-o", "json").json()["authority_ends"][:4] >= str(int(time.strftime("%Y")) + 9)


def test_a_server_is_cut_off_and_comes_back(servers):
    _, db1, db2, db3 = three(servers)
    # A replica: nobody notices.
    db3.unplug()
    with Writer(db1) as writer:
        time.sleep(15)  # longer than the lease
        writer.wait_for(11)
    assert writer.written > 10 and not writer.errors, writer.errors
    db3.plug()
    wait_until("db3 follows", 60, lambda: listed(db1)["db3"]["postgresql"] == "streaming")

    # The primary: it acknowledges nothing from then on, and its former writes are all there.
    before = int(db1.psql("select count(*) from t").out)
    db1.unplug()
    write(db2)
    lost = db1.psql("insert into t values (666)", code=None, seconds=150)
    assert lost.code != 0, "a primary that is cut off has acknowledged a write"
    db1.plug()
    wait_until("db1 follows", 90, lambda: listed(db2)["db1"]["postgresql"] == "streaming")
    assert int(db2.psql("select count(*) from t where id <> 666").out) > before


def test_all_servers_lose_their_power(servers):
    _, *all_three = three(servers)
    write(all_three[0])
    for server in all_three:
        server.power_off()
    for server in all_three:
        server.boot()
    # A start script calls this on each; none can be done before another one runs.
    for server in all_three:
        server.pgdba("node", "start", "--timeout", 1, code=None, seconds=60)
    write(all_three[2], 120)
    wait_until("all are back", 90, lambda: sorted(entry["postgresql"] for entry in listed(all_three[1]).values()) == ["primary", "streaming", "streaming"])


def test_a_server_of_before_is_adopted_with_its_data(servers):
    (db1,) = servers(1)
    bin_dir = db1.pgdba("node", "create", "--cluster", "prod", "--dry-run").out.split("\n")[0].split()[-1]
    data = "/var/lib/postgresql/main"
    sockets = "/var/lib/postgresql"  # /tmp is shared with the servers of other tests
    run = f"runuser -u postgres -- {bin_dir}"
    db1.command("sh", "-ec", f"""install -d -o postgres /var/lib/postgresql
        {run}/initdb -D {data} -U postgres -A trust --no-sync >/dev/null
        echo "max_connections = 333" >> {data}/postgresql.conf; echo "unix_socket_directories = '{sockets}'" >> {data}/postgresql.conf
        {run}/pg_ctl -D {data} -w -l {data}/log start >/dev/null
        psql -h {sockets} -U postgres -Xqc "set password_encryption = md5; create role old login password 'old'" \
            -c "create table kept as select 42 as answer" """)
    running = db1.pgdba("node", "create", "--cluster", "prod", "--data-dir", data, "--yes", code=3)
    assert f"PostgreSQL is running in {data}" in running.err
    db1.command("test", "-e", "/etc/pgdba", code=1)
    db1.command("sh", "-ec", f"{run}/pg_ctl -D {data} -w -m fast stop")
    adopted = db1.pgdba("node", "create", "--cluster", "prod", "--data-dir", data, "--timeout", 60, "--yes", seconds=120)
    assert "set the passwords of old again" in adopted.err
    assert db1.psql("select answer from kept").out.strip() == "42"
    assert db1.psql("show max_connections").out.strip() == "333", "no standby may have less than its primary had"
    (db2,) = servers(1)
    join(db2, adopted.out.split()[-1])
    assert db2.psql("select answer from kept", database="postgres_ro").out.strip() == "42"


def example(name):
    """A configuration of docs/one-address.md, with the addresses of the test's servers."""
    return re.search(rf"```{name}\n(.*?)```", (ROOT / "docs" / "one-address.md").read_text(), re.S)[1].replace("10.0.0.", "10.77.0.")


def through(client, host, port, sql):
    return client.command("env", f"PGPASSFILE={CONFIG_DIR}/pgpass.all", "psql", "-XAtqc", sql,
                          f"host={host} port={port} dbname=postgres user=postgres sslmode=require connect_timeout=5", code=None, seconds=30)


def let_in(client, server):
    """The password for a port that the server's own file does not name."""
    password = server.command("cat", f"{CONFIG_DIR}/secrets/superuser").out.strip()
    client.command("sh", "-ec", f"mkdir -p {CONFIG_DIR} /etc/haproxy; umask 077; echo '*:*:*:postgres:{password}' > {CONFIG_DIR}/pgpass.all")


def test_haproxy_leads_to_where_one_can_write(servers):
    _, db1, db2, db3 = three(servers)
    (client,) = servers(1)
    let_in(client, db1)
    client.command("sh", "-c", f"cat > /etc/haproxy/prod-ca.crt <<'END'\n{db1.command('cat', f'{CONFIG_DIR}/ca.crt').out}END")
    client.command("sh", "-c", f"cat > /etc/haproxy/prod.cfg <<'END'\n{example('haproxy')}\nEND")
    client.command("haproxy", "-D", "-f", "/etc/haproxy/prod.cfg")
    wait_until("a write", 30, lambda: through(client, "127.0.0.1", 5000, "insert into t values (1)").code == 0)
    # Until its first check HAProxy takes every server for good.
    wait_until("replicas only", 30, lambda: all(through(client, "127.0.0.1", 5001, "select pg_is_in_recovery()").out.strip() == "t" for _ in range(3)))
    db1.power_off()
    wait_until("a write on another server", 60, lambda: through(client, "127.0.0.1", 5000, "insert into t values (1)").code == 0)


def test_keepalived_has_the_address_where_one_can_write(servers):
    _, *living = three(servers)
    (client,) = servers(1)
    let_in(client, living[0])
    shared = "10.77.0.100"

    def holders():
        return [server for server in living if f" {shared}/" in server.command("ip", "address").out]

    def writes():
        return through(client, shared, 6432, "insert into t values (1)").code == 0 and len(holders()) == 1

    for server in living:
        server.command("sh", "-c", f"cat > /etc/keepalived/keepalived.conf <<'END'\n{example('keepalived')}\nEND")
        server.command("keepalived", "--vrrp")
    wait_until("a write", 60, writes)
    (first,) = holders()
    first.pgdba("cluster", "switchover", "--yes", seconds=90)
    stays("the address stays in a switchover", 10, lambda: holders() == [first] and writes(), every=0.5)

    # Its keepalived is well, so only the check can tell.
    pooler = first.command("pgrep", "-f", f"pooler {CONFIG_DIR}/pooler.ini").out.split()
    first.command("kill", "-STOP", *pooler)
    wait_until("the address leaves a pooler that hangs", 60, lambda: first not in holders() and writes())
    first.command("kill", "-CONT", *pooler)

    (second,) = holders()
    second.power_off()
    living.remove(second)
    wait_until("a write on another server", 90, writes)


def test_a_server_was_away_for_a_day(servers):
    """What a day does, without waiting for it: its slot, its WAL and etcd's history are gone; primary and settings are others."""
    _, db1, db2, db3 = three(servers)
    db1.pgdba("cluster", "config", "set", "member_slots_ttl=0", "postgresql.parameters.wal_keep_size=16MB", "--yes")
    needed = db1.psql("select pg_walfile_name(pg_current_wal_lsn())").out.strip()
    db1.power_off()
    write(db2)
    db2.pgdba("cluster", "config", "set", "postgresql.parameters.work_mem=77MB", "--yes")

    def wal_is_gone():
        for sql in ("insert into t values (1)", "select pg_switch_wal()", "checkpoint"):
            db2.psql(sql)
        return db2.psql(f"select count(*) from pg_ls_waldir() where length(name) = 24 and substr(name, 9) <= '{needed[8:]}'").out.strip() == "0"

    wait_until("its WAL is gone", 90, wal_is_gone, every=2)
    etcdctl = ["etcdctl", "--endpoints=https://127.0.0.1:2379", f"--cacert={CONFIG_DIR}/ca.crt", f"--cert={CONFIG_DIR}/server.crt",
               f"--key={CONFIG_DIR}/server.key"]
    db2.command(*etcdctl, "compact", "--physical", db2.command(*etcdctl, "get", "/", "-w", "json").json()["header"]["revision"])

    with Writer(db2) as writer:
        db1.boot()
        db1.pgdba("node", "start", "--timeout", 60, seconds=90)
        wait_until("db1 follows", 120, lambda: listed(db2)["db1"]["postgresql"] == "streaming", every=0.5)
    assert writer.written and not writer.errors, writer.errors
    rows = db2.psql("select count(*) from t").out
    wait_until("db1 can lead", 60, lambda: db2.pgdba("cluster", "switchover", "--candidate", "db1", "--yes"), every=1)
    db3.power_off()
    assert db1.psql("select count(*) from t").out == rows and db1.psql("show work_mem").out.strip() == "77MB"
    write(db1)
