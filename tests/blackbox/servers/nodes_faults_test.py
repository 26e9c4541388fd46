"""Faults of single services and unusual installations on the servers of `pgdba node`."""
import os
import pathlib

import pytest

from harness.cluster import PROGRAM
from harness.manual import manual
from harness.node_etcd import etcdctl
from harness.nodes import CONFIG_DIR, create, join, three, votes
from harness.waiting import wait_until

pytestmark = [pytest.mark.timeout(900), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]


def wait_ok(server):
    return wait_until("status is OK", 60, lambda: server.pgdba(*manual("sudo pgdba status --check").split()[2:]).out, every=0.5)


def test_a_dead_or_missing_etcd_member_is_a_problem(servers):
    """`status --check` reported OK although the next failure would have stopped all writes."""
    _, db1, db2, db3 = three(servers)
    healthy = wait_ok(db1)
    db3.pgdba("stop", "etcd")
    dead = "etcd on db3 is not responding"
    line = db1.pgdba("status", "--check", code=1).out
    assert dead in line and "no voting server may fail" in line
    assert "3 of 3 voting members available, 1 server may fail" in healthy
    for command in (["status"], ["node", "list"], ["node", "status"]):
        quorum = db3.pgdba(*command, "-o", "json").json()["etcd_quorum"]
        assert (quorum["problems"], quorum["failures_tolerated"]) == ([dead], 0)
    for command in ("list", "status"):
        assert "voter (not responding)" in db3.pgdba("node", command, "-o", "table").out
    assert votes(db1) == ["voter"] * 3
    (finding,) = [each for each in db1.pgdba("doctor", "--json", code=1).json()["findings"] if each["text"] == dead]
    assert finding["urgency"] == "now" and "on db3" in finding["command"]

    db1.command("install", "-m", "755", PROGRAM, "/run/pgdba-copy")
    for command in (["status"], ["status", "--check"], ["doctor"]):
        unprivileged = db1.command("runuser", "-u", "nobody", "--", "env", "HOME=/nonexistent", "/run/pgdba-copy", *command, code=None)
        remote = db1.pgdba(*command, "--patroni-url", f"https://{db2.address}:8008", "--cacert", f"{CONFIG_DIR}/ca.crt", code=None)
        assert "etcd was not checked" in unprivileged.out and "etcd was not checked" in remote.out

    (member,) = [row.split(",")[0] for row in etcdctl(db1, "member", "list").out.splitlines() if ", db3," in row]
    etcdctl(db1, "member", "remove", member)
    assert "etcd has only 2 of 3 voting members (not voting: db3)" in db1.pgdba("status", "--check", code=1).out
    db2.pgdba("stop", "etcd")
    status = db1.pgdba("status", "-o", "json", code=None).json()
    assert not status["healthy"] and status["etcd_quorum"]["failures_tolerated"] is None


def test_a_join_does_not_promote_a_dead_learner(servers):
    """The dead learner became the second voter, and etcd lost its quorum."""
    db1, db2, db3 = servers(3)
    token = create(db1)
    join(db2, token)
    wait_ok(db1)
    # etcd promotes a learner that has 90% of the log.
    for number in range(100):
        etcdctl(db1, "put", "/padding", number)
    db2.pgdba("stop", "etcd")
    failed = db3.pgdba("node", "join", token, "--timeout", 5, code=4)
    assert votes(db1) == ["voter", "learner", "none"]
    assert "the etcd learner db2 is unavailable" in failed.err
    db1.psql("create table t (id int)")
    db2.pgdba("node", "start", seconds=120)
    join(db3, token)
    assert votes(db1) == ["voter"] * 3


def initdb(server, directory):
    """Returns the root of the PostgreSQL installation that it used."""
    program = max(pathlib.Path("/usr/lib/postgresql").glob("*/bin/initdb"))
    server.command("install", "-d", "-o", "postgres", os.path.dirname(directory))
    server.command("runuser", "-u", "postgres", "--", program, "--no-sync", directory)
    return program.parent.parent


def test_adoption_finds_postgresql_in_the_rpm_layout(servers):
    """Only Debian's directory was tried."""
    (db1,) = servers(1)
    root = initdb(db1, "/var/lib/pgsql/data")
    db1.command("sh", "-ec", f"mkdir -p /run/rpm/pgsql-{root.name}; mount -t overlay overlay -o lowerdir=/run/rpm:/usr /usr; "
                f"mount --bind {root} /usr/pgsql-{root.name}; mount -t tmpfs tmpfs {root}")
    db1.pgdba("node", "create", "--cluster", "prod", "--data-dir", "/var/lib/pgsql/data", "--dry-run")


def test_paths_that_systemd_hides_are_refused(servers):
    """The paths were accepted, and the services failed later."""
    db1, db2 = servers(2)
    token = create(db1)
    home = "/run/user/1000"
    root = initdb(db2, f"{home}/data")
    db2.command("sh", "-ec", f"cp {PROGRAM} {home}/pgdba; cp $(command -v etcd) {home}; mkdir {home}/pg; mount --bind {root} {home}/pg")
    db1.command("sh", "-ec", f"mkdir -p {home}; ln -s {home} /run/link")

    def node(*words, code):
        return db2.command("env", f"PATH={home}:{os.environ['PATH']}", "pgdba", "node", *words, "--pg-bin-dir", f"{home}/pg/bin", "--dry-run", code=code).err

    node("join", token, code=0)
    for server in (db1, db2):
        server.command("mkdir", "-p", "/run/systemd/system")  # the test of sd_booted(3)
    refusal = node("join", token, code=3)
    for name in ("pgdba", "etcd", "pg/bin"):
        assert f"{home}/{name} is in a home directory" in refusal
    assert f"{home}/data is in a home directory" in node("create", "--cluster", "prod", "--data-dir", f"{home}/data", code=3)
    for repository in ("/home/backup", "/root", "/run/link/backup"):
        assert "ProtectHome" in db1.pgdba("backup", "enable", "--repo", repository, "--dry-run", code=3).err


def test_node_stop_stops_the_services_of_this_server(servers):
    (db1,) = servers(1)
    assert "does not belong to a cluster" in db1.pgdba("node", "stop", code=2).err
    create(db1)
    db1.pgdba("node", "stop", "--dry-run")
    db1.psql("create table t as select 42 as id")
    for _ in range(2):
        db1.pgdba(*manual("sudo pgdba node stop").split()[2:], seconds=120)
        assert db1.command("ss", "-Hltn").out == ""
    db1.pgdba("node", "start", seconds=120)
    assert db1.psql("select id from t").out == "42\n"


def test_node_stop_warns_before_it_ends_the_quorum(servers):
    _, db1, db2, db3 = three(servers)
    assert "quorum" not in db3.pgdba("node", "stop", seconds=120).err
    warning = "etcd has no quorum without db1"
    assert warning in db1.pgdba("node", "stop", "--dry-run").err
    output = db1.pgdba("node", "stop", seconds=120).err
    assert warning in output and "is now the leader" not in output
    db1.pgdba("node", "start", seconds=120)
    assert db2.psql("select count(*) from t").out == "0\n"


def test_the_last_server_names_the_commands_that_remove_its_cluster(servers):
    (db1,) = servers(1)
    create(db1)
    commands = f"sudo {PROGRAM} node stop --cluster prod && sudo {PROGRAM} node reset --cluster prod"
    assert commands in db1.pgdba("node", "leave", "--yes", code=3).err
    refusal = db1.pgdba("node", "create", "--cluster", "other", code=3).err
    assert "node leave --cluster prod" in refusal and "systemctl" not in refusal
    db1.pgdba("node", "stop", "--cluster", "prod", seconds=120)
    reset = db1.pgdba("node", "reset", "--cluster", "prod", "--yes")
    assert "join again" not in reset.out + reset.err
    assert f"sudo {PROGRAM} node create" in db1.pgdba("status", code=2).err
