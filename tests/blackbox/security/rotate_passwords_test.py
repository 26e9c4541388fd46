"""`pgdba cluster rotate-passwords` on a cluster of `pgdba up`. nodes_passwords_test.py covers servers."""
import contextlib
import dataclasses
import json
import pathlib

import pytest

from harness import backups
from harness.client import Session, ask
from harness.rotation import INSERT, SETUP, accepts, application, login, new_role
from harness.servers import http
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(600)
ROLES = {"superuser": "postgres", "replication": "replicator", "rewind": "rewinder", "pooler": "pgdba_pooler"}
COMMAND = ("cluster", "rotate-passwords", "--yes")


def start(make_cluster, *options, nodes=3):
    cluster = make_cluster(nodes=nodes)
    cluster.up(*options)
    cluster.wait_healthy().sql(f"do $$begin {SETUP}; end$$")
    passfile = pathlib.Path(cluster.base, "dba.pass")
    passfile.touch(0o600)
    passfile.write_text("*:*:*:dba:dba\n")
    cluster.endpoints = dataclasses.replace(cluster.endpoints, user="dba", passfile=str(passfile))
    return cluster, f"host=127.0.0.1 port={cluster.pooler_port}"


def secrets(cluster):
    return {path.name: path.read_text().strip() for path in pathlib.Path(cluster.data_dir, "secrets").iterdir() if not path.suffix}


def rotate(cluster, *options, code=0):
    return cluster.run(*COMMAND, *options, seconds=200, code=code)


def assert_rotated(cluster, old):
    new, primary = secrets(cluster), f"host=127.0.0.1 port={cluster.wait_healthy(120).port}"
    assert not set(new.values()) & set(old.values())
    for name, role in ROLES.items():
        assert accepts(primary, role, new[name]) and not accepts(primary, role, old[name]), role
    wait_until("status is OK", 60, lambda: cluster.run("status", "--check").out, every=0.5)


def test_rotation_under_load(make_cluster):
    cluster, pooler = start(make_cluster, nodes=2)
    old = secrets(cluster)
    assert "would change" in rotate(cluster, "--dry-run").out and secrets(cluster) == old
    for node in (cluster.primary(), *cluster.replicas()):
        node.sql("alter system set log_statement = 'ddl'")
        node.sql("select pg_reload_conf()")
    with application(pooler):
        done = rotate(cluster, "-o", "json")
    assert done.json()["changed"] == sorted(old) and done.json()["pending"] == []
    assert_rotated(cluster, old)
    new = secrets(cluster)
    assert accepts(pooler, "postgres", new["superuser"], "pgbouncer") and not accepts(pooler, "postgres", old["superuser"], "pgbouncer")
    assert not any(secret in done.out + done.err for secret in new.values())
    for path in pathlib.Path(cluster.data_dir).rglob("*"):
        if not path.is_file() or {"base", "pg_wal", "global"} & set(path.parts):
            continue
        with contextlib.suppress(FileNotFoundError):
            content = path.read_bytes()
            assert b"SCRAM-SHA-256$" not in content, path
            if any(secret.encode() in content for secret in new.values()):
                assert path.stat().st_mode & 0o077 == 0 and not {"log", "member"} & set(path.parts), path


def test_clients_of_the_superuser(make_cluster):
    cluster, pooler = start(make_cluster, nodes=1)
    old = secrets(cluster)
    with contextlib.closing(Session(login(pooler, "postgres", old["superuser"]), 10)) as session:
        assert session.query(INSERT, 10).outcome == "ok"
        assert "--superuser keep" in rotate(cluster, code=3).err and secrets(cluster) == old
        rotate(cluster, "--superuser", "keep")
        assert [name for name, value in secrets(cluster).items() if value == old[name]] == ["superuser"]
        rotate(cluster, "--superuser", "change")
        ask(login(pooler, "postgres", secrets(cluster)["superuser"], "pgbouncer"), "RECONNECT")
        assert session.query(INSERT, 10).outcome == "ok"
    assert_rotated(cluster, old)
    cluster.primary().sql("alter role rewinder password 'by hand'")
    assert "set-password rewinder" in rotate(cluster, code=3).err
    assert "not stored on this machine" in rotate(cluster, "--patroni-url", f"http://127.0.0.1:{cluster.primary().rest_port}", code=3).err


def test_replication_clients_are_reported(make_cluster):
    cluster, _ = start(make_cluster, nodes=1)
    address = f"host=127.0.0.1 port={cluster.primary().port} replication=database application_name=consumer"
    with contextlib.closing(Session(login(address, "postgres", secrets(cluster)["superuser"]), 10)):
        assert "consumer in database postgres" in rotate(cluster, code=3).err
    with contextlib.closing(Session(login(address, "replicator", secrets(cluster)["replication"]), 10)):
        assert 'client "consumer" is not a member' in rotate(cluster, "--superuser", "keep").err


def test_the_command_and_the_primary_are_killed_in_each_phase(make_cluster):
    cluster, pooler = start(make_cluster)
    state = pathlib.Path(cluster.data_dir, "secrets", "rotation.json")
    for phase in (1, 2, 3):
        old, primary = secrets(cluster), cluster.wait_healthy()
        with cluster.popen(*COMMAND) as command:
            wait_until("the phase begins", 60,
                       lambda: state.exists() and [json.loads(state.read_text())[key] for key in ("generation", "phase")] == [phase] * 2)
            command.kill()
        cluster.act("kill", primary.name)
        wait_until("a new role writes", 90, lambda: ask(login(pooler, new_role(pooler), "app"), INSERT, 30), every=0.5)
        cluster.act("start", primary.name)
        cluster.wait_healthy(120)
        assert ("rotation is unfinished" in cluster.run("status", code=None).out) == (phase < 3)
        with application(pooler):
            assert rotate(cluster, "-o", "json").json()["resumed"] == (phase < 3)
        assert_rotated(cluster, old)


def test_old_passwords_do_not_return_with_old_data(make_cluster):
    cluster, pooler = start(make_cluster, nodes=2)
    old = secrets(cluster)
    backups.enable(cluster)
    (dump,) = cluster.primary().sql("select string_agg(format('alter role %I password %L', rolname, rolpassword), ';') from pg_authid where rolcanlogin")
    timestamp = backups.now(cluster)
    rotate(cluster)
    backups.backup(cluster)
    cluster.primary().sql(f"do $dump$begin {dump}; end$dump$")
    wait_until("the leader sets the passwords again", 60, lambda: accepts(pooler, "rewinder", secrets(cluster)["rewind"]), every=0.5)
    assert_rotated(cluster, old)
    cluster.run("restore", "--to", timestamp, "--in-place", "--confirm", cluster.name, seconds=200)
    assert_rotated(cluster, old)
    with application(pooler):
        rotate(cluster)


def test_the_exporter_gets_its_new_password(make_cluster):
    cluster, pooler = start(make_cluster, "--monitoring", nodes=1)
    old = secrets(cluster)
    assert "monitor" in rotate(cluster, "-o", "json").json()["changed"]
    assert not accepts(pooler, "pgdba_monitor", old["monitor"])
    cluster.primary().sql("select count(pg_terminate_backend(pid)) from pg_stat_activity where usename = 'pgdba_monitor'")
    (spec,) = pathlib.Path(cluster.data_dir, "supervised").glob("*exporter*.spec")
    address = spec.read_text().split("--web.listen-address=")[1].split()[0]
    wait_until("the exporter logs in", 60, lambda: "\npg_up 1" in http(f"http://{address}/metrics")[1], every=0.5)
