"""pgdba's own access to PostgreSQL does not depend on what operators change by SQL. access_matrix_test.py has more cases."""
import contextlib
import os
import subprocess

import pytest
import yaml

from harness import nodes
from harness.administrator import Administrator
from harness.client import Session, Unreachable, ask
from harness.cluster import PROGRAM
from harness.lone import Lone
from harness.manual import manual
from harness.servers import as_user, http
from harness.waiting import stays, wait_until


def two_nodes(make_cluster, **options):
    cluster = make_cluster(nodes=2, **options)
    cluster.up()
    cluster.wait_healthy()
    return Administrator(cluster)


def test_changed_passwords_and_a_dropped_database(make_cluster):
    """A new superuser password once ended all writes at the next failover, and DROP DATABASE postgres stopped the primary."""
    dba = two_nodes(make_cluster)
    cluster = dba.cluster
    with open(os.path.join(cluster.data_dir, "secrets", "superuser")) as file:
        old = file.read().strip()
    assert dba.pooled("postgres", old) == ("1",)
    dba.sql("alter role postgres password 'Second1'", "alter role replicator password 'Second2'")
    assert "the password of role replicator was changed" in dba.switchover(code=None).err
    assert dba.pooled("postgres", "Second1") == ("1",)
    with pytest.raises(Unreachable, match="authentication failed"):
        dba.pooled("postgres", old)
    assert cluster.run(*manual("pgdba psql").split()[1:], "--name", cluster.name, "--", "-XAtc", "select current_user").out == "postgres\n"
    dba.wait_reported(f"pgdba cluster set-password postgres --name {cluster.name}")

    assert "was not stored" in dba.set_password("replicator", "Mistyped3", code=3)
    dba.set_password(manual("pgdba cluster set-password replicator").split()[-1], "Second2")
    dba.sql("drop database postgres with (force)")
    wait_until("the database exists again", 60, lambda: dba.sql("select 1 from pg_database where datname = 'postgres'"), every=0.5)
    dba.sql("revoke connect on database postgres from public")
    before = cluster.primary()
    dba.switchover()
    assert cluster.wait_healthy() is not before
    dba.application_writes()
    dba.set_password("postgres", "Second1")
    dba.wait_ok()


def test_up_never_resets_a_changed_password(make_cluster):
    cluster = make_cluster(nodes=1)
    cluster.up()
    dba = Administrator(cluster)
    endpoints = cluster.endpoints
    stored = "select string_agg(rolpassword, ' ' order by rolname) from pg_authid"
    for role in ("pgdba_pooler", "postgres"):
        changed = dba.sql(f"alter role {role} password 'Second1'", stored)
        cluster.down()
        said = cluster.up().err
        cluster.endpoints = endpoints
        assert "the pooler could not be checked" in said and "through the pooler was acknowledged" not in said
        assert dba.sql(stored) == changed
        dba.set_password(role, "Second1")
        dba.application_writes()


def test_a_primary_that_refuses_its_agent_keeps_serving(make_cluster):
    """The agent once stopped it after 10 s, although every replica had the same fault."""
    dba = two_nodes(make_cluster)
    cluster = dba.cluster
    leader = cluster.primary()
    postmaster = leader.postmaster().pid
    # Without its open sessions, the agent cannot restore LOGIN.
    dba.sql("do $$ begin set local synchronous_commit = local; alter role postgres nologin; commit;"
            " perform pg_terminate_backend(pid) from pg_stat_activity where usename = 'postgres'; end $$")
    dba.wait_reported('role "postgres" is not permitted to log in')
    stays("the primary keeps running", 2 * cluster.ttl, lambda: leader.postmaster().pid == postmaster, every=0.5)
    dba.application_writes()
    leader.agent().send(9)
    stays("the primary outlives a restart of its agent", 15, lambda: leader.postmaster().pid == postmaster, every=0.5)
    dba.application_writes()
    dba.sql("alter role postgres login")
    assert cluster.wait_healthy() is leader
    dba.wait_ok()


def test_a_replica_reports_its_refused_login(make_cluster):
    dba = two_nodes(make_cluster)
    cluster = dba.cluster
    replica = cluster.replicas()[0]
    cluster.act("stop", replica.name)
    dba.sql("alter role replicator password 'Second1'")
    cluster.act("start", replica.name)
    dba.wait_reported('password authentication failed for user "replicator"')
    assert "the replication login is refused" in cluster.run("status", "--name", cluster.name).out
    dba.set_password("replicator", "Second1")
    cluster.wait_healthy()


def test_a_leader_without_free_connections_is_not_healthy(make_cluster):
    cluster = make_cluster(nodes=1)
    cluster.up()
    dba = Administrator(cluster)
    conninfo = cluster.endpoints.conninfo([cluster.primary().port])
    with contextlib.ExitStack() as sessions:
        def connect():
            return sessions.enter_context(contextlib.closing(Session(conninfo, 30)))

        def use_all_connections():
            with pytest.raises(Unreachable, match="too many clients"):
                for _ in range(101):
                    connect()
        first = connect()
        use_all_connections()
        dba.wait_reported("max_connections is reached")
        assert not cluster.status()["healthy"]

        # Without a connection of its own, the agent cannot count the sessions.
        def reported_without_connection():
            first.query("select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'pgdba_access'", 30)
            use_all_connections()
            return "too many clients already; max_connections is reached" in str(cluster.status())
        wait_until("the advice follows a refused login", 60, reported_without_connection, every=0.5)
    dba.wait_ok()


class HandWritten:
    """One agent whose socket other users can reach, and whose pg_hba asks them for a password."""

    def __init__(self, lone, **postgresql):
        self.lone = lone
        self.path = os.path.join(lone.directory, "one.yml")
        lone.configure()
        self.edit(lambda section: section.update(pg_hba=["local all all scram-sha-256", "host all all 127.0.0.1/32 scram-sha-256"], **postgresql))
        lone.agent.start()
        self.wait_primary()

    def edit(self, change):
        with open(self.path) as file:
            config = yaml.safe_load(file)
        change(config["postgresql"])
        with open(self.path, "w") as file:
            yaml.safe_dump(config, file)

    def rest(self, path, method="GET"):
        return http(f"http://127.0.0.1:{self.lone.rest}{path}", method, "{}" if method == "POST" else None, {}, 60)

    def wait_primary(self):
        wait_until("the agent reports a primary", 90, lambda: self.rest("/primary")[0] == 200, every=0.3)

    def wait_status(self, text, present=True):
        wait_until(f"the status has {text!r}: {present}", 60, lambda: (text in self.rest("/patroni")[1]) == present, every=0.3)

    def sql(self, password, statement):
        return ask(f"host=127.0.0.1 port={self.lone.port} user=postgres password={password} dbname=postgres", statement, 30)


@pytest.fixture
def lone(program, folder):
    with contextlib.closing(Lone(folder)) as made:
        yield made


def test_password_logins_through_a_shared_socket_keep_working(lone):
    site = HandWritten(lone)
    wait_until("the agent has its own role", 60, lambda: site.sql("Super1", "select 1 from pg_authid where rolname = 'pgdba_agent' and rolpassword is null"))
    site.sql("Super1", "alter role postgres password 'Second1'")
    site.wait_status("postgresql.authentication.superuser.password")
    lone.agent.stop()
    lone.agent.start()
    site.wait_primary()

    def other_user(role, password):
        return subprocess.run(["psql", "-XAtwc", "select 1", "-h", lone.directory, "-p", str(lone.port), "-U", role, "postgres"], capture_output=True,
                              text=True, timeout=30, cwd="/", env={"PATH": os.environ["PATH"], "PGPASSWORD": password},
                              **as_user("nobody" if os.geteuid() == 0 else None))
    assert other_user("postgres", "Second1").stdout == "1\n"
    assert "password authentication failed" in other_user("postgres", "Super1").stderr
    if os.geteuid() == 0:
        assert "Peer authentication failed" in other_user("pgdba_agent", "Second1").stderr
    site.wait_status("was changed in PostgreSQL")
    site.edit(lambda section: section["authentication"]["superuser"].update(password="Second1"))
    assert site.rest("/reload", "POST")[0] == 202
    site.wait_status("was changed in PostgreSQL", present=False)


def test_the_password_is_used_when_postgres_rejects_pg_ident(lone):
    site = HandWritten(lone, pg_ident=["incomplete line"], parameters={"shared_buffers": "16MB"})
    site.wait_status("peer authentication failed, so the agent depends on the superuser's password")
    assert site.sql("Super1", "select pg_is_in_recovery()") == ("f",)


def test_each_server_stores_a_changed_password(servers):
    db1, db2 = servers(2)
    nodes.join(db2, nodes.create(db1))
    db1.psql("alter role replicator password 'Second:1'")
    db1.psql("alter role pgdba_pooler password 'Second:2'")
    db1.psql("alter role postgres password 'Second:3'")

    def check():
        return db1.pgdba("status", "--check", code=None)
    wait_until("status reports all three", 60, lambda: check().out.count("sudo pgdba cluster set-password") == 3, every=0.5)
    local = db1.command("runuser", "-u", "postgres", "--", *manual("sudo -u postgres psql -h /var/lib/pgdba/prod/run").split()[3:], "-XAtc", "select 1")
    assert local.out == "1\n"
    for server in (db1, db2):
        for number, role in enumerate(("replicator", "pgdba_pooler", "postgres"), 1):
            server.command("sh", "-c", f"echo Second:{number} | {PROGRAM} cluster set-password {role}", seconds=90)
    wait_until("status passes", 60, lambda: check().code == 0, every=0.5)
    db1.pgdba("cluster", "switchover", "--yes", seconds=120)
    wait_until("status passes after the switchover", 60, lambda: check().code == 0, every=0.5)
    db2.psql("create table t (id int)")
