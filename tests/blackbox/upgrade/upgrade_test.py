"""`pgdba cluster upgrade` on clusters of `pgdba up`."""
import concurrent.futures
import contextlib
import fcntl
import os
import pathlib
import shutil
import subprocess
import threading

import psycopg
import pytest

from harness import backups
from harness.client import ask
from harness.cluster import PROGRAM
from harness.commands import manage
from harness.pooler import Pooler, open_folder
from harness.tablespaces import as_the_released_version_made_it, disk
from harness.upgrades import check_members, install_newer_pgbackrest, major, programs, script, to, upgrade, with_pg_upgrade, writers
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(600)


def inode(node, table):
    return os.stat(os.path.join(node.data, node.sql(f"select pg_relation_filepath('{table}')")[0])).st_ino


@contextlib.contextmanager
def session(conninfo):
    """One connection that keeps using a setting and a prepared statement. Yields the versions that it has seen."""
    versions, stop = set(), threading.Event()

    def run(connection):
        while not stop.wait(0.02):
            with connection.transaction():
                row = connection.execute("select current_setting('server_version_num')::int / 10000, current_setting('search_path')", prepare=True).fetchone()
            assert row[1] == "kept"
            versions.add(row[0])

    with psycopg.connect(conninfo, autocommit=True) as connection, concurrent.futures.ThreadPoolExecutor() as pool:
        connection.execute("set search_path = kept")
        running = pool.submit(run, connection)
        try:
            yield versions
        finally:
            stop.set()
        running.result()


def test_upgrade_under_load_then_finish(old):
    cluster = old()
    manage(cluster, "switchover", "--candidate", "pg-replica-1")
    manage(cluster, "config", "set", "postgresql.parameters.work_mem=7MB")
    primary, replica, kept = cluster.wait_healthy(), cluster["pg-primary"], cluster["pg-replica-2"]
    script(primary, "create table big as select g from generate_series(1, 100000) g; create index on big (g); create unlogged table scratch as select 7 n;"
           "create table parts (n int) partition by hash (n); create table part partition of parts for values with (modulus 1, remainder 0);"
           "insert into parts values (1); select lo_from_bytea(42, 'large')")
    replica.sql("alter system set random_page_cost = 1.5")
    file = wait_until("the table is replicated", 30, lambda: inode(replica, "big"))
    with writers(cluster.pooled()), session(cluster.pooled().conninfo()) as written, session(cluster.pooled("postgres_ro").conninfo()) as read:
        result = upgrade(cluster, *to(18), "-o", "json").json()
    assert written == read == {16, 18}
    assert (result["state"], result["from"], result["to"], result["kept"]) == ("upgraded", 16, 18, kept.name) and result["wait_seconds"] > 0
    check_members(cluster, 18, [primary, replica])
    assert inode(replica, "big") == file
    assert primary.sql("select n, encode(lo_get(42), 'escape'), current_setting('work_mem') from scratch") == ("7", "large", "7MB")
    assert primary.sql("select count(*) from pg_stats where tablename in ('big', 'parts')")[0] == "2"
    assert primary.sql("select string_agg(application_name || ' ' || sync_state, ',') from pg_stat_replication")[0] == replica.name + " quorum"
    assert replica.sql("show random_page_cost")[0] == "1.5"
    assert major(kept) == 16 and kept.postmaster() is None
    status = cluster.status()
    assert not status["healthy"] and "redundancy is reduced" in " ".join(status["problems"])
    with writers(cluster.pooled()):
        manage(cluster, "switchover")
        assert upgrade(cluster, "--finish", "-o", "json").json()["state"] == "finished"
    cluster.wait_healthy()
    check_members(cluster, 18)
    assert "restore a backup" in upgrade(cluster, "--rollback", code=3).err
    cluster.down()
    for node in cluster.nodes.values():
        subprocess.run([programs(18) + "/pg_checksums", "--check", node.data], check=True)


def test_rollback_returns_to_the_state_before_the_upgrade(old):
    cluster = old()
    with writers(cluster.pooled()) as journal:
        pass
    kept = cluster[upgrade(cluster, *to(18), "-o", "json").json()["kept"]]
    assert ask(cluster.pooled().conninfo(), "delete from journal returning current_setting('server_version_num')::int / 10000", 60) == ("18",)
    assert "lose all writes since" in upgrade(cluster, "--rollback", "--dry-run").out
    assert "--confirm" in upgrade(cluster, "--rollback", code=3).err
    upgrade(cluster, "--rollback", "--confirm", cluster.name)
    assert cluster.wait_healthy() is kept
    journal.verify().check()
    check_members(cluster, 16)
    with writers(cluster.pooled()):
        pass


def test_rollback_after_a_restart_then_two_upgrades(old):
    cluster = old()
    manage(cluster, "switchover")
    cluster.wait_healthy().sql("create table t as select 'before' w")
    kept = cluster[upgrade(cluster, *to(17), "--set", "work_mem=9MB", "-o", "json").json()["kept"]]
    assert cluster.primary().sql("insert into t values ('after') returning current_setting('work_mem')")[0] == "9MB"
    assert "--finish" in upgrade(cluster, *to(18), code=3).err
    assert "--finish" in manage(cluster, "reinit", kept.name, code=3).err
    manage(cluster, "config", "set", "postgresql.parameters.transaction_timeout=1h")
    manage(cluster, "config", "set", "postgresql.parameters.transaction_timeout=null")
    cluster.down()
    cluster.up()
    assert major(kept) == 16 and kept.postmaster() is None
    assert "lose all writes since" in upgrade(cluster, "--rollback", "--dry-run").out
    assert "--confirm" in upgrade(cluster, "--rollback", code=3).err
    upgrade(cluster, "--rollback", "--confirm", cluster.name)
    assert kept.sql("select count(*) from pg_stat_replication where sync_state = 'quorum'")[0] == "2"
    assert cluster.wait_healthy() is kept
    for node in cluster.nodes.values():
        assert (major(node), *node.sql("select string_agg(w, ','), current_setting('work_mem') from t")) == (16, "before", "4MB")
    with writers(cluster.pooled()):
        for version in (17, 18):
            upgrade(cluster, *to(version))
            upgrade(cluster, "--finish")
    check_members(cluster, 18)


def test_checks_refuse_and_change_nothing(old):
    cluster = old(nodes=1)
    primary = cluster.primary()
    postmaster = primary.postmaster()

    def refusal(*arguments):
        return upgrade(cluster, "--without-backup", *arguments, code=3).err

    assert "--without-backup" in upgrade(cluster, *to(18), code=3).err
    assert "PostgreSQL 98 is newer than the versions" in refusal("--to", 98)
    assert "PostgreSQL 19 is not installed" in refusal("--to", 19)
    assert "already runs 16" in refusal(*to(16))
    assert upgrade(cluster, "--to", 16, "-o", "json").json()["state"] == "unchanged"
    for cause, message, cure in (("create extension adminpack", "extension adminpack is not installed", "drop extension adminpack"),
                                 ("create table odd (p regproc)", "public.odd.p", "drop table odd"),
                                 ("alter system set trace_recovery_messages = debug1", "ALTER SYSTEM RESET", "alter system reset all"),
                                 ('create view "a\n$$\'" as select checkpoints_timed from pg_stat_bgwriter', "uses pg_stat_bgwriter.checkpoints_timed",
                                  'drop view "a\n$$\'"'),
                                 # pg_upgrade --check does not notice that this column no longer exists.
                                 ("create view gone as select daticulocale from pg_database", "VIEW gone", "drop view gone"),
                                 ("create database closed allow_connections false", "closed ALLOW_CONNECTIONS true", "drop database closed")):
        primary.sql(cause)
        assert message in refusal(*to(18))
        primary.sql(cure)
    manage(cluster, "config", "set", "postgresql.parameters.archive_command=cp %p /archive/16/%f")
    assert "separate WAL archive" in refusal(*to(18))
    primary.sql("select pg_create_physical_replication_slot('barman')")
    plan = upgrade(cluster, *to(18), "--without-backup", "--set", "archive_command=cp %p /archive/18/%f", "--dry-run", "-o", "json").json()
    assert plan["state"] == "planned" and "slot barman will be lost" in plan["warnings"][0]
    assert postmaster.alive() and not os.path.exists(primary.data + ".pgdba/upgrade")
    assert primary.rest("/pgdba/upgrade", "POST", {"job": "state"}, login=False)[0] == 401
    assert primary.rest("/pgdba/upgrade/files", "POST", [{"path": "manifest", "length": 9}])[0] == 403


def test_a_removed_setting_of_a_database_is_refused(old):
    cluster = old(15, nodes=1)
    cluster.primary().sql("alter database postgres set force_parallel_mode = off")
    cure = "ALTER ROLE ALL IN DATABASE postgres RESET force_parallel_mode"
    assert cure in upgrade(cluster, *to(16), "--without-backup", code=3).err
    cluster.primary().sql(cure)
    upgrade(cluster, *to(16), "--without-backup", "--dry-run")


def test_a_failure_of_pg_upgrade_costs_clients_only_a_wait(old):
    cluster = old()
    primary = cluster.primary()
    primary.sql("create unlogged table scratch as select 7 n")
    with writers(cluster.pooled()):
        message = upgrade(cluster, "--pg-bin-dir", with_pg_upgrade(cluster, 18, '"$real" "$@"; echo out of order; exit 1'), code=1).err
    assert "pg_upgrade failed" in message and "runs PostgreSQL 16 as before" in message
    assert cluster.wait_healthy() is primary and primary.sql("table scratch")[0] == "7"
    check_members(cluster, 16)


def test_the_checks_wait_until_an_earlier_workspace_is_removed(old):
    """A command that was repeated right after an abort failed, because the agent was deleting the same directory."""
    cluster = old(nodes=1)
    options = (*to(18), "--without-backup", "--dry-run")
    upgrade(cluster, *options)
    with open(f"{cluster.primary().data}.pgdba/backup/upgrade.lock") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        command = cluster.popen("cluster", "upgrade", "--name", cluster.name, *options)
        assert any("waiting for another upgrade" in line for line in command.stderr)
    errors = command.communicate(timeout=120)[1]
    assert command.returncode == 0, errors


def test_an_open_transaction_on_a_replica_cancels_the_upgrade(old):
    cluster = old(nodes=2)
    with writers(cluster.pooled()), psycopg.connect(cluster.pooled("postgres_ro").conninfo(name="report")) as reader:
        reader.execute("select 1")
        message = upgrade(cluster, *to(18), "--without-backup", code=1).err
        assert "report" in message and "--terminate-clients" in message
        reader.execute("select 1")
        assert upgrade(cluster, *to(18), "--without-backup", "--terminate-clients", "-o", "json").json()["state"] == "finished"
        reader.close()
    check_members(cluster, 18)


@pytest.mark.parametrize("source", ["cluster_api", "cluster_dcs"])
def test_poolers_suspend_their_timeouts(old, source):
    cluster = old(nodes=2)
    manage(cluster, "switchover")
    cluster.wait_healthy()
    password = pathlib.Path(cluster.endpoints.passfile).read_text().split(":postgres:")[1].split("\n")[0]
    places = {"cluster_api": {"cluster_api": ",".join(f"http://127.0.0.1:{node.rest_port}" for node in cluster.nodes.values())},
              "cluster_dcs": cluster.etcd_pooler_settings()}
    with open_folder() as directory:
        pooler = Pooler(directory, {"postgres": "role=primary"}, users=f'"postgres" "{password}"\n', pool_mode="transaction", cluster_scope=cluster.name,
                        failover_hold_timeout=2, query_wait_timeout=2, **places[source]).start()
        try:
            with writers(cluster.pooled(port=pooler.port)) as journal:
                cluster.primary().sql("do $$ begin for n in 1..500 loop execute format('create table t%s (n int primary key)', n); end loop; end $$", 60)
                upgrade(cluster, *to(18), "--without-backup")
            assert journal.longest_wait() > 2.5, "the upgrade was too fast to reach the timeouts"
        finally:
            print(pooler.tail(60))
            pooler.stop_and_check()


@pytest.mark.parametrize("versions", [(16, 18), (13, 14), (14, 17.4)], ids=str)
def test_tablespace_and_wal_directory(old, versions):
    before, after = versions
    cluster = old(before)
    manage(cluster, "config", "set", "postgresql.parameters.max_slot_wal_keep_size=1GB")
    as_the_released_version_made_it(cluster)
    cluster.down()
    cluster.up()
    cluster.wait_healthy()
    cluster.down()
    for node in cluster.nodes.values():
        os.symlink(shutil.move(node.data + "/pg_wal", disk(cluster, node.name)), node.data + "/pg_wal")
    cluster.up()
    cluster.wait_healthy().sql("create unlogged table scratch tablespace fast as select 7 n")
    files = {node: inode(node, "big") for node in cluster.nodes.values()}
    with writers(cluster.pooled()):
        del files[cluster[upgrade(cluster, *to(after), "-o", "json").json()["kept"]]]
        upgrade(cluster, "--finish")
    check_members(cluster, int(after))
    assert cluster.primary().sql("table scratch")[0] == "7"
    for node, file in files.items():
        assert inode(node, "big") == file and node.sql("select count(*) from big")[0] == "20000"
        assert os.readlink(node.data + "/pg_wal") == os.path.join(cluster.base, node.name, "pg_wal")
        assert [path.name[:5] for path in pathlib.Path(node.data).glob("pg_tblspc/*/PG_*")] == [f"PG_{int(after)}"]


def test_a_replica_that_is_behind_is_cloned(old):
    cluster = old(nodes=4)
    behind = cluster["pg-replica-1"]
    with writers(cluster.pooled()):
        behind.sql("select pg_wal_replay_pause()")
        files = {name: inode(cluster[name], "journal") for name in ("pg-replica-1", "pg-replica-2")}
        upgrade(cluster, *to(18))
    check_members(cluster, 18, list(cluster.nodes.values())[:3])
    assert inode(cluster["pg-replica-2"], "journal") == files["pg-replica-2"]
    assert "deleting the data for a clone" in cluster.run("logs", behind.name, "--name", cluster.name, "-n", 2000).out


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root for a Debian tree")
def test_backups_continue_and_older_ones_stay_restorable(folder, monkeypatch, old):
    wrapper = pathlib.Path(folder, "pgdba")
    wrapper.write_text(f"""#!/bin/sh\nexec unshare --mount sh -ec '{install_newer_pgbackrest(folder)}; exec "$0" "$@"' {PROGRAM} "$@"\n""")
    wrapper.chmod(0o755)
    monkeypatch.setattr("harness.cluster.PROGRAM", str(wrapper))
    cluster = old(15)
    backups.enable(cluster)
    manage(cluster, "switchover")
    cluster.wait_healthy().sql("create table t as select 'before' w")
    stanza = backups.listed(cluster)["stanza"]

    def restored(*arguments):
        with backups.Restored(cluster, "--to", "latest", *arguments) as copy:
            return copy.sql("select current_setting('server_version_num')::int / 10000 || ' ' || string_agg(w, ',') from t")[0]

    with writers(cluster.pooled()):
        assert "--stanza " + stanza in upgrade(cluster, *to(17)).err
    assert backups.listed(cluster)["stanza"] != stanza
    cluster.primary().sql("insert into t values ('after')")
    assert restored() == "17 before,after"
    assert restored("--stanza", stanza) == "15 before"
    upgrade(cluster, "--rollback", "--confirm", cluster.name)
    cluster.wait_healthy().sql("insert into t values ('returned')")
    assert restored() == "15 before,returned"
    assert backups.gaps(cluster) == []


def test_pgbackrest_must_support_the_new_version(old):
    cluster = old(15, nodes=1)
    backups.enable(cluster)
    assert "pgbackrest does not support PostgreSQL 18" in upgrade(cluster, *to(18), code=3).err
