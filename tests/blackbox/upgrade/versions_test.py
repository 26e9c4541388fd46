"""What differs in PostgreSQL 19, and versions that pgdba does not support."""
import os
import pathlib
import subprocess

import psycopg
import pytest

from harness.commands import configure, log, manage
from harness.postgres import BIN
from harness.upgrades import check_members, major, programs, to, upgrade, writers
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(600)
UNKNOWN = "PostgreSQL 99 is newer than the versions that this pgdba supports"


def write_script(path, commands):
    path.parent.mkdir(exist_ok=True)
    path.write_text(f"#!/bin/sh\n{commands}\n")
    path.chmod(0o755)


def future_programs(cluster):
    directory = pathlib.Path(cluster.base, "future")
    for name in os.listdir(BIN):
        write_script(directory / name, "echo 'postgres (PostgreSQL) 99.1'")
    return directory


def test_up_refuses_unsupported_programs(make_cluster):
    cluster = make_cluster(nodes=1)
    assert UNKNOWN in cluster.up("--pg-bin-dir", future_programs(cluster), code=1).err
    etcd = pathlib.Path(cluster.base, "old", "etcd")
    write_script(etcd, "echo 'etcd Version: 3.3.25'")
    environment = cluster.environment(PATH=f"{etcd.parent}:{os.environ['PATH']}")
    refused = cluster.run("up", "--name", cluster.name, "--data-dir", cluster.data_dir, "--port-offset", cluster.offset, environment=environment, code=1)
    assert "is etcd 3.3.25, and 3.4 or later is needed" in refused.err
    assert not os.path.exists(os.path.join(cluster.data_dir, "cluster.json"))


def test_upgrade_refuses_an_unknown_version(old):
    cluster = old(19, nodes=1)
    for arguments in (("--pg-bin-dir", future_programs(cluster)), ("--to", 99)):
        assert UNKNOWN in upgrade(cluster, *arguments, "--without-backup", code=3).err
    assert major(cluster.wait_healthy()) == 19


@pytest.mark.parametrize("configured, expected", [(None, "128"), (100, "200")], ids=["default", "configured"])
def test_upgrade_from_18_keeps_the_capacity_of_the_lock_table(old, configured, expected):
    cluster = old(18)
    if configured:
        configure(cluster, f"postgresql.parameters.max_locks_per_transaction={configured}")
        manage(cluster, "restart")
    cluster.wait_healthy()
    with writers(cluster.pooled()):
        upgrade(cluster, *to(19))
        upgrade(cluster, "--finish")
    cluster.wait_healthy()
    check_members(cluster, 19)
    assert {node.sql("show max_locks_per_transaction")[0] for node in cluster.nodes.values()} == {expected}


@pytest.mark.parametrize("destination", ["stdout", "program 'sleep 100'"], ids=["client", "program"])
def test_a_blocked_session_cannot_block_a_promotion(old, destination):
    """The promotion waited for a signal barrier, which a backend does not accept while it is blocked in a write."""
    cluster = old(19)
    replica = cluster.replicas()[0]
    with psycopg.connect(cluster.endpoints.conninfo([replica.port]), autocommit=True) as client:
        client.pgconn.send_query(f"copy (select repeat('x', 1000), generate_series(1, 10000000)) to {destination}".encode())
        blocked = "select count(*) from pg_stat_activity where query like 'copy%' and state = 'active' and query_start < now() - interval '1 s'"
        wait_until("the backend is blocked", 30, lambda: replica.sql(blocked)[0] == "1")
        manage(cluster, "switchover", "--candidate", replica.name)
        assert cluster.wait_healthy() is replica
        client.close()
    assert "blocked the promotion" in log(cluster, replica.name)


def test_a_logical_slot_does_not_change_wal_level(old):
    cluster = old(19, nodes=1)
    cluster.primary().sql("select pg_create_logical_replication_slot('changes', 'pgoutput')", 30)
    manage(cluster, "restart")
    assert cluster.wait_healthy().sql("select current_setting('wal_level'), current_setting('effective_wal_level')") == ("replica", "logical")


def test_a_declared_slot_is_copied_after_logical_decoding_was_disabled(old):
    """The restart for the copy replayed that record again, which invalidated the copy."""
    cluster = old(19)
    leader, (replica, _) = cluster.primary(), cluster.replicas()
    configure(cluster, "member_slots_ttl=0")  # the replica then stops without a restartpoint
    leader.sql("create table t (n int primary key)", 30)
    leader.sql("repack (concurrently) t", 60)
    wait_until("logical decoding is disabled", 60, lambda: leader.sql("show effective_wal_level")[0] == "replica")
    leader.sql("select pg_create_logical_replication_slot('app', 'test_decoding')", 30)
    configure(cluster, 'slots={"app": {"type": "logical", "database": "postgres", "plugin": "test_decoding"}}')
    valid = "select count(*) from pg_replication_slots where slot_name = 'app' and confirmed_flush_lsn is not null and invalidation_reason is null"
    leader.sql("insert into t values (1)", 60)
    wait_until("the replica has a copy", 100, lambda: replica.sql("table t") and replica.sql(valid)[0] == "1")
    cluster.wait_healthy()
    manage(cluster, "switchover", "--candidate", replica.name)
    assert replica.sql("select count(*) from pg_logical_slot_peek_changes('app', null, null) where data like '%INSERT%'", 30)[0] == "1"


def test_new_commands_pass_through_the_pooler(old):
    cluster = old(19)
    with psycopg.connect(cluster.pooled().conninfo(), autocommit=True) as writer, \
            psycopg.connect(cluster.pooled("postgres_ro").conninfo(), autocommit=True) as reader:
        for statement in ("create table t (n int primary key)", "insert into t values (1)", "repack (analyze) t", "checkpoint (mode fast)"):
            writer.execute(statement)
        lsn = writer.execute("select pg_current_wal_flush_lsn()::text").fetchone()[0]
        assert writer.execute(f"wait for lsn '{lsn}' with (mode 'primary_flush')").fetchone() == ("success",)
        with reader.transaction():
            assert reader.execute(f"wait for lsn '{lsn}'").fetchone() == ("success",)
            assert reader.execute("select n from t").fetchall() == [(1,)]


def test_backups_name_the_pgbackrest_that_they_need(make_cluster):
    if os.geteuid() != 0:
        pytest.skip("needs root for a mount namespace")
    cluster = make_cluster(nodes=1)
    program = pathlib.Path(cluster.base, "old", "pgbackrest")
    write_script(program, "echo 'ERROR: [046]: unexpected control version = 1905 and catalog version = 202610061'; exit 46")
    subprocess.run(["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /usr/bin/pgbackrest && exec "$@"', program, cluster.program, "up",
                    "--name", cluster.name, "--data-dir", cluster.data_dir, "--port-offset", str(cluster.offset), "--nodes", "1",
                    "--profile", cluster.profile, "--pg-bin-dir", programs(19)], env=cluster.environment(), cwd="/", check=True, timeout=120)
    refused = cluster.run("backup", "enable", "--name", cluster.name, "--repo", os.path.join(cluster.base, "repository"), "--yes", code=3)
    assert "install version 2.60 or later" in refused.err
