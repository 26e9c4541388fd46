"""Two data servers (db1, db2), a witness (db3) and a pooler host (db4), shared by the tests. Clients use the pooler host. Tests print the write gap."""
import base64
import concurrent.futures
import contextlib
import json
import os
import time

import pytest

from harness.client import Session, Unreachable, ask
from harness.cluster import PROGRAM
from harness.journal import Journal
from harness.manual import manual
from harness.node_etcd import LONG_TTL, TTL, etcdctl, leads_etcd, long_etcd_lease, term
from harness.node_leader import wait_for_writes
from harness.nodes import CONFIG_DIR, end_of, install, listed, run, shown_end, sign, silent
from harness.partitions import POSTGRES, drop
from harness.releases import _network_of, restart_agent
from harness.timing import record_time
from harness.waiting import wait_until

pytestmark = [pytest.mark.timeout(600), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]


@pytest.fixture
def cluster(hosts):
    wait_until("status is OK", 90, lambda: hosts.db1.pgdba("status", "--check").out, every=0.5)
    wait_until("the replica lease is in force", 30, lambda: "failure_timeout_ms" in term(hosts.db1))
    hosts.primary, hosts.replica = (hosts.db1, hosts.db2) if term(hosts.db1)["leader"] == "db1" else (hosts.db2, hosts.db1)
    with _network_of(hosts.app):
        yield hosts


@contextlib.contextmanager
def writes(cluster, fault):
    with Journal(cluster.endpoints, pause=0.02, patience=10, write_patience=60, read_write=False) as journal:
        wait_until("the first writes", 60, lambda: journal.count("ok") > 50)
        yield journal
        wait_for_writes(journal)
        journal.stop()
        print(f"{fault}: longest gap {journal.longest_gap():.2f} s")
        journal.verify().check()


def new_login(cluster, role):
    cluster.primary.psql(f"create role {role} login password 'secret'")
    return f"host=127.0.0.1 port=6432 dbname=postgres user={role} password=secret gssencmode=disable"


def secret(server, name):
    return server.command("cat", f"{CONFIG_DIR}/secrets/{name}").out.strip()


def restart_pooler(server):
    server.pgdba("stop", "pooler")
    server.pgdba("start", "pooler")


@pytest.mark.parametrize("host", ["replica", "app"])
def test_a_pooler_that_cannot_start_is_reported(cluster, host):
    server, ini = getattr(cluster, host), f"{CONFIG_DIR}/pooler.local.ini"
    finding = f"the pooler on {server.name} is refusing connections"
    server.pgdba("stop", "pooler")
    server.command("sed", "-i", "1i pool_mode = misspelled\\nlisten_port = 6432", ini)
    try:
        for _ in range(2):  # the second command can find a process that is about to exit
            started = server.pgdba("start", "pooler", "--timeout", 5, code=None)
            assert started.code != 0 and "pgdba logs" in started.err, started
        assert finding in server.pgdba("status", "--check", code=1).out
        assert finding in server.pgdba("doctor", code=None).out
        assert (finding in cluster.primary.pgdba("status").out) == (host == "replica"), "a pooler host listens only on loopback"
    finally:
        server.command("sed", "-i", "1,2d", ini)
        restart_pooler(server)
    wait_until("status is OK", 60, lambda: server.pgdba("status", "--check").out, every=0.5)


@pytest.mark.parametrize("lost", ["primary", "replica", "witness"])
def test_the_cluster_survives_any_silent_server(cluster, lost):
    time.sleep(TTL / 2)  # voters wait for this long after the timeout is set
    wait_until("the etcd leader is not on the primary", 60, lambda: not leads_etcd(cluster.primary), every=0.5)
    login, server = new_login(cluster, f"without_{lost}"), getattr(cluster, lost)
    idle, busy = (Session(cluster.endpoints.conninfo(), 10) for _ in range(2))
    assert idle.query("select 1", 10).outcome == busy.query("begin", 10).outcome == busy.query("select 1", 10).outcome == "ok"
    fault = f"silent {lost}{' with the etcd leader' if leads_etcd(server) else ''}"
    with writes(cluster, fault) as journal, silent(server), concurrent.futures.ThreadPoolExecutor() as pool:
        first_login = pool.submit(ask, login, "select 1", 60)
        wait_for_writes(journal)
        answer = busy.query("select 1", 5)
        assert "rolled back because its server was lost" in answer.text if lost == "primary" else answer.outcome == "ok", answer
        assert idle.query("select 1", 30).outcome == "ok"
        assert first_login.result()
        time.sleep(TTL + 2)
        assert "db4-6432@" in etcdctl(cluster.witness if lost != "witness" else cluster.primary, "get", "--prefix", "/service/prod/pgdba/pooler/").out
    assert journal.count("ok") == len(journal.snapshot())
    idle.close()
    busy.close()


def sync_key(server):
    return etcdctl(server, "get", "-w", "json", "/service/prod/sync").json()["kvs"][0]


@contextlib.contextmanager
def cut_between(one, other):
    for source, target in ((one, other), (other, one)):
        drop(source, target, [""])
    try:
        yield
    finally:
        for server in (one, other):
            server.command("nft", "delete table ip cut")


@contextlib.contextmanager
def no_route_between(one, other):
    pairs = ((one, other), (other, one))
    for source, target in pairs:
        source.command("ip", "route", "add", "unreachable", target.address)
    try:
        yield
    finally:
        for source, target in pairs:
            source.command("ip", "route", "del", "unreachable", target.address)


@pytest.mark.parametrize("lost", ["replica", "primary", "link", "route"])
def test_the_remaining_data_server_does_not_wait_for_ttl(cluster, lost):
    if lost != "replica":
        restart_agent(cluster.replica)  # otherwise the backoff after an earlier failover applies for 3 * LONG_TTL
    wait_until("the etcd leader is not on the primary", 60, lambda: not leads_etcd(cluster.primary), every=0.5)
    remaining = cluster.primary if lost == "replica" else cluster.replica
    with long_etcd_lease(cluster.primary):
        time.sleep(LONG_TTL / 2 if lost != "replica" else 0)  # the replica may not vote before
        separate = {"link": cut_between, "route": no_route_between}.get(lost)
        fault = separate(cluster.primary, cluster.replica) if separate else silent(getattr(cluster, lost))
        with writes(cluster, f"lost {lost}") as journal, fault:
            began = time.monotonic()
            wait_until("the server commits alone", 90, lambda: json.loads(base64.b64decode(sync_key(cluster.witness)["value"])).get("sync_standby") is None)
            wait_for_writes(journal)
            assert time.monotonic() - began < LONG_TTL, "the primary waited for ttl"
            assert term(cluster.witness)["leader"] == remaining.name
        wait_until("status is OK", 90, lambda: remaining.pgdba("status", "--check").out, every=0.5)
    assert journal.count("ok") == len(journal.snapshot())
    record_time("node.write_gap_with_two_data_servers", journal.longest_gap())


def test_a_pause_of_the_only_standby_keeps_it_synchronous(cluster):
    run(cluster.primary, manual("sudo pgdba cluster config set sole_standby_timeout=3") + " --yes")
    before = sync_key(cluster.primary)["mod_revision"]
    rules = "add table ip pause; add chain ip pause in { type filter hook input priority 0; }; add rule ip pause in iif eth0 drop"
    with writes(cluster, "pause of 2.5 s"):
        cluster.replica.command("sh", "-ec", f"nft '{rules}'; sleep 2.5; nft delete table ip pause")
    assert sync_key(cluster.primary)["mod_revision"] == before


def test_a_pooler_host_that_is_cut_off_from_the_primary_refuses_logins(cluster):
    """It did not know that other poolers exist."""
    drop(cluster.app, cluster.primary, POSTGRES)
    login = ("psql", "-wh", cluster.app.address, "-p", 6432)
    try:
        wait_until("the refusal", 60, lambda: "cannot reach the primary" in cluster.replica.command(*login, code=2).err, every=1)
    finally:
        cluster.primary.command("nft", "delete table ip cut")
    wait_until("the refusal ends", 60, lambda: "password" in cluster.replica.command(*login, code=2).err, every=1)


def test_a_switchover_waits_for_the_pooler_host(cluster):
    with contextlib.closing(Session(cluster.endpoints.conninfo(), 10)) as session:
        assert session.query("begin", 10).outcome == "ok"
        refused = cluster.primary.pgdba("cluster", "switchover", "--yes", code=1)
        assert f"pooler db4-6432@{cluster.app.address}" in refused.err, refused
        assert session.query("commit", 10).outcome == "ok"
    with writes(cluster, "switchover") as journal:
        cluster.primary.pgdba("cluster", "switchover", "--yes")
    assert journal.count("ok") == len(journal.snapshot()) and term(cluster.db1)["leader"] == cluster.replica.name


def test_poolers_serve_and_start_without_an_etcd_quorum(cluster):
    login, paused = new_login(cluster, "without_etcd"), (cluster.primary, cluster.witness)
    try:
        with writes(cluster, "no etcd quorum") as journal:
            for server in paused:
                server.command("sh", "-ec", "kill -STOP $(pidof etcd)")
            time.sleep(1.5 * TTL)
        assert journal.count("ok") == len(journal.snapshot())
        for server in (cluster.app, cluster.replica):
            restart_pooler(server)
            wait_until("a login", 30, lambda: ask(f"{login} host={server.address}", "select 1"))
    finally:
        for server in paused:
            server.command("sh", "-ec", "kill -CONT $(pidof etcd)")


def test_logins_are_looked_up_on_the_only_member_that_responds(cluster):
    waiting = new_login(cluster, "reader") + " dbname=postgres_ro"  # waits for a primary until failover_hold_timeout
    login = f"{waiting} options='-c pgdba.max_staleness=1h'"
    with silent(cluster.primary, cluster.witness):
        for server in (cluster.app, cluster.replica):
            assert ask(f"{login} host={server.address}", "select pg_is_in_recovery()", 20)[0] == "t"
            restart_pooler(server)
            wait_until("a login after the restart", 30, lambda: ask(f"{login} host={server.address}", "select 1"))
            with pytest.raises(Unreachable, match="authentication failed"):
                ask(f"{login} host={server.address} user=missing", "select 1")
            with pytest.raises((Unreachable, RuntimeError)):
                ask(f"{login} host={server.address} dbname=postgres", "select 1", 1)
        assert ask(f"{waiting} host={cluster.app.address}", "select pg_is_in_recovery()", 60)[0] == "t"


def assert_etcd_rejects_the_pooler_host(cluster):
    for port in (2379, 2380):
        curl = [*f"curl -sS --http1.1 --cacert {CONFIG_DIR}/ca.crt --cert {CONFIG_DIR}/server.crt --key {CONFIG_DIR}/server.key".split(),
                f"https://{cluster.db1.address}:{port}/version"]
        assert "etcdserver" in cluster.witness.command(*curl).out
        assert "alert" in cluster.app.command(*curl, "--tls-max", "1.2", code=35).err  # a refusal during the handshake


def test_the_hosts_have_only_their_own_credentials(cluster):
    assert_etcd_rejects_the_pooler_host(cluster)
    for host in (cluster.app, cluster.witness):
        host.command("test", "!", "-e", f"{CONFIG_DIR}/ca.key")
        for name in ("superuser", "replication", "rewind", "rest", "pooler"):
            host.command("grep", "-rqF", secret(cluster.db1, name), CONFIG_DIR, "/var/lib/pgdba", code=0 if (host, name) == (cluster.app, "pooler") else 1)


def test_the_pooler_password_allows_only_the_relay(cluster):
    def post(path, password=secret(cluster.app, "pooler"), **body):
        return cluster.app.command("curl", "-s", "--cacert", f"{CONFIG_DIR}/ca.crt", "-u", f"pgdba_pooler:{password}", "-d", json.dumps(body),
                                   "-w", "%{http_code}", f"https://{cluster.db1.address}:8008{path}").out

    def registration():
        return etcdctl(cluster.db1, "get", "-w", "json", "/service/prod/pgdba/pooler/db1-6432").json()["kvs"][0]["create_revision"]

    cluster.db1.pgdba("cluster", "config", "set", "postgresql.parameters.archive_command=true hunter2", "--yes")
    state = post("/pgdba/pooler/state")
    assert "pgdba/term" in state and "hunter2" not in state
    assert post("/pgdba/pooler/state", "wrong").endswith("401") and post("/reload").endswith("401")
    assert post("/pgdba/pooler/write", name="a/b", value="{}").endswith("400") and post("/pgdba/pooler/write", name="a", value="x").endswith("400")
    before = wait_until("the pooler of db1 is registered", 30, registration)
    assert post("/pgdba/pooler/leave", name="db1-6432").endswith("200") and registration() == before


@pytest.mark.parametrize("issued, used", [("pooler", "data"), ("pooler", "witness"), ("witness", "data"), ("data", "pooler")])
def test_a_token_is_bound_to_its_role(cluster, issued, used):
    token = cluster.db1.pgdba("node", "token", "--role", issued).out.split()[-1]
    assert f"issued for --role {issued}" in cluster.spare.pgdba("node", "join", "--role", used, token, code=1).err
    assert "db5" not in listed(cluster.db1)


def test_the_access_rules_apply(cluster):
    login = new_login(cluster, "limited")
    cluster.db1.pgdba("cluster", "config", "set", 'postgresql.pg_hba=["host postgres limited 127.0.0.1/32 scram-sha-256"]', "--yes")
    try:
        restart_pooler(cluster.app)
        wait_until("a permitted login", 30, lambda: ask(login, "select 1"))
        with _network_of(cluster.spare):
            for options, error in (("", "no pg_hba.conf entry"), ("user=postgres sslmode=disable", "SSL required")):
                with pytest.raises(Unreachable, match=error):
                    ask(f"{login} host={cluster.app.address} {options}", "select 1")
    finally:
        cluster.db1.pgdba("cluster", "config", "set", "postgresql.pg_hba=null", "--yes")


def test_certificates_are_renewed(cluster):
    for host, service in ((cluster.app, "pooler"), (cluster.witness, "etcd")):
        expiring = sign(cluster.db1, host.command("cat", f"{CONFIG_DIR}/server.crt").out, 600, owner=host)
        install(host, "server.crt", expiring)
        wait_until("the renewed certificate is in use", 60, lambda: end_of(host, expiring) != end_of(host) == shown_end(host, service), every=1)
    assert_etcd_rejects_the_pooler_host(cluster)


def test_commands_work_or_explain(cluster):
    for role, host in (("pooler", cluster.app), ("witness", cluster.witness)):
        assert [entry["role"] for entry in listed(host).values()] == ["data", "data", "witness", "pooler"]
        assert host.pgdba("node", "status", "-o", "json").json()["role"] == role
        host.pgdba("status", "--check")
        assert "run doctor on a data server" in " ".join(host.pgdba("doctor", code=None).out.split())
        for command in ("psql", "node replace db1 --yes", "cluster switchover --yes"):
            assert "on a data server" in host.pgdba(*command.split(), code=3).err
        assert "is still a" in host.pgdba("node", "reset", "--yes", code=3).err
        host.pgdba("node", "stop", "--yes")
        host.pgdba("node", "start")


def test_the_pooler_password_can_be_changed(cluster):
    cluster.primary.psql("alter role pgdba_pooler password 'changed'")
    for host in (cluster.db1, cluster.db2, cluster.app):
        host.command("sh", "-ec", f"echo changed | {PROGRAM} cluster set-password pgdba_pooler")
    cluster.primary.pgdba("cluster", "switchover", "--yes")
    cluster.app.pgdba("node", "start")


def test_hosts_are_replaced_and_leave(cluster):
    assert "still running" in cluster.db1.pgdba("node", "replace", "db3", "--yes", code=3).err
    for role, host in (("pooler", cluster.app), ("witness", cluster.witness)):
        host.pgdba("node", "stop", "--yes")
        line = cluster.db1.pgdba("node", "replace", host.name, "--yes").out
        assert f"--role {role}" in line and host.name not in listed(cluster.db1)
        assert "was removed" in host.pgdba("node", "start", code=1).err
        host.pgdba("node", "reset", "--delete-data", "--yes")
        run(host, line)
        host.pgdba("node", "leave", "--yes")
        assert host.name not in listed(cluster.db1)
        run(host, line)
