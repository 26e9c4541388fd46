"""Recovery targets next to WAL records that take effect without a commit, and next to timelines that are not the cluster's."""
import glob
import os
import re
import shutil
import signal
import subprocess

import pytest

from harness import processes
from harness.backups import Restored, backup, enable, listed, next_second, now, repository
from harness.client import ask
from harness.restore_oracle import History, Target
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(900)


def start(make_cluster, nodes=1):
    cluster = make_cluster(nodes=nodes)
    cluster.up()
    cluster.primary().sql("create table known as select 1 as id")
    enable(cluster)
    return cluster, cluster.wait_healthy(120)


def test_drop_database_after_an_lsn_and_in_progress_at_a_time(make_cluster):
    cluster, primary = start(make_cluster)
    primary.sql("create database shop", 60)
    lsn = primary.sql("select pg_current_wal_insert_lsn()")[0]
    # DROP DATABASE marks the database invalid and then waits for a checkpoint.
    checkpointer = int(primary.sql("select pid from pg_stat_activity where backend_type = 'checkpointer'")[0])
    os.kill(checkpointer, signal.SIGSTOP)
    try:
        dropping = cluster.popen("psql", "--", "-c", "drop database shop")
        wait_until("shop is invalid", 60, lambda: primary.sql("select datconnlimit from pg_database where datname = 'shop'")[0] == "-2")
        primary.sql("insert into known values (2)")
        during = now(cluster)
    finally:
        os.kill(checkpointer, signal.SIGCONT)
    dropping.communicate(timeout=60)

    stanza = listed(cluster)["stanza"]
    in_place = ("--stanza", stanza, "--in-place", "--confirm", cluster.name)
    assert "database shop is unusable" in cluster.run("restore", "--to", during, *in_place, seconds=300, code=6).err
    assert "does not reach" in cluster.run("restore", "--to", "1/00000000", *in_place, seconds=300, code=1).err
    cluster.run("restore", "--to", lsn, *in_place, seconds=300)
    assert ask(cluster.pooled("shop").conninfo(), "select current_database()", 30)[0] == "shop"


def test_tablespace_that_is_dropped_after_the_target(make_cluster):
    cluster, primary = start(make_cluster)
    # A cluster created by `up` rejects CREATE and DROP TABLESPACE through the mode of this directory, which a backup preserves.
    os.chmod(os.path.join(primary.data, "pg_tblspc"), 0o700)
    backup(cluster, "--full")
    cluster.run("psql", "--", "-v", "ON_ERROR_STOP=1", "-c", "set allow_in_place_tablespaces = on", "-c", "create tablespace spare location ''")
    target = now(cluster)
    primary.sql("drop tablespace spare", 60)
    with Restored(cluster, "--to", target, "--replay-tablespaces") as restored:
        restored.sql("create table placed tablespace spare as select 1")


def test_tablespace_created_after_the_backup_is_not_overwritten(make_cluster):
    """The drill and the restored copy replayed CREATE TABLESPACE and wrote into the files of the running server."""
    cluster, primary = start(make_cluster)
    os.chmod(os.path.join(primary.data, "pg_tblspc"), 0o700)
    backup(cluster, "--full")
    before = now(cluster)
    location = os.path.join(cluster.base, "spare")
    os.mkdir(location)
    shutil.chown(location, os.stat(primary.data).st_uid)
    primary.sql(f"create tablespace spare location '{location}'")
    primary.sql("create table placed tablespace spare as select 1 as id")
    primary.sql("checkpoint", 60)
    table = os.path.join(primary.data, primary.sql("select pg_relation_filepath('placed')")[0])
    written = os.stat(table).st_mtime_ns

    assert location in backup(cluster, "drill", code=3).err
    with pytest.raises(AssertionError, match="recovery would overwrite"), Restored(cluster, "--to", "latest"):
        pass
    with pytest.raises(AssertionError, match="uses it"), Restored(cluster, "--to", "latest", "--replay-tablespaces"):
        pass
    assert os.stat(table).st_mtime_ns == written
    with Restored(cluster, "--to", before) as restored:
        assert restored.sql("select to_regclass('placed') is null")[0] == "t"
    backup(cluster)
    backup(cluster, "drill")


@pytest.mark.parametrize("in_place", [False, True])
def test_dropped_tablespace_whose_location_is_used_by_a_copy(make_cluster, in_place):
    """The drill and the in-place restore replayed CREATE and DROP TABLESPACE, and deleted the files of the copy."""
    cluster, primary = start(make_cluster)
    os.chmod(os.path.join(primary.data, "pg_tblspc"), 0o700)
    backup(cluster, "--full")
    location = os.path.join(cluster.base, "spare")
    os.mkdir(location)
    shutil.chown(location, os.stat(primary.data).st_uid)
    primary.sql(f"create tablespace spare location '{location}'")
    primary.sql("create table placed tablespace spare as select 1 as id")
    primary.sql("select pg_create_restore_point('placed')")
    primary.sql("drop table placed")
    primary.sql("drop tablespace spare", 60)

    with Restored(cluster, "--to", "placed", "--replay-tablespaces") as copy:
        copy.sql("checkpoint")
        table = os.path.join(location, copy.sql("select pg_relation_filepath('placed')")[0].split("/", 2)[2])
        command = ("restore", "--to", "latest", "--in-place", "--confirm", cluster.name) if in_place else ("backup", "drill")
        result = cluster.run(*command, "--name", cluster.name, seconds=300, code=None)
        assert os.path.exists(table) and os.path.getsize(table) > 0
        assert result.code != 0 and "would overwrite" in result.err
    assert cluster.wait_healthy(120).sql("select id from known")[0] == "1"


def test_tablespace_is_replayed_only_on_request_and_into_an_empty_path(make_cluster):
    """Without a local member that used the path, the restore and its replicas replayed CREATE TABLESPACE into it."""
    cluster, primary = start(make_cluster)
    os.chmod(os.path.join(primary.data, "pg_tblspc"), 0o700)
    backup(cluster, "--full")
    location = os.path.join(cluster.base, "spare")
    os.mkdir(location)
    shutil.chown(location, os.stat(primary.data).st_uid)
    primary.sql(f"create tablespace spare location '{location}'")
    primary.sql("create table placed tablespace spare as select 1 as id")
    backup(cluster, "disable", "--yes")
    cluster.purge()
    latest = ("--repo", repository(cluster), "--to", "latest")

    with pytest.raises(AssertionError, match="not an empty directory"), Restored(cluster, *latest, "--replay-tablespaces"):
        pass
    for entry in glob.glob(f"{location}/*"):
        shutil.rmtree(entry)
    with pytest.raises(AssertionError, match=f"{location}.*--replay-tablespaces"), Restored(cluster, *latest):
        pass
    with Restored(cluster, *latest, "--replay-tablespaces") as restored:
        assert restored.sql("table placed")[0] == "1"
        assert [os.path.realpath(link) for link in glob.glob(f"{restored.directory}/*/data/pg_tblspc/*")].count(location) == 1


def test_backup_with_a_write_protected_pg_tblspc(make_cluster):
    """pgBackRest could not create the links in that directory, so neither a drill nor a restore worked."""
    cluster, primary = start(make_cluster, nodes=2)
    for node in cluster.nodes.values():
        os.chmod(os.path.join(node.data, "pg_tblspc"), 0o700)
    for name in ("first", "second"):
        location = os.path.join(cluster.base, name)
        os.mkdir(location)
        shutil.chown(location, os.stat(primary.data).st_uid)
        primary.sql(f"create tablespace {name} location '{location}'")
        primary.sql(f"create table in_{name} tablespace {name} as select 1 as id")
    cluster.down()
    cluster.up()  # gives the replica its own copies, and protects the directory again
    primary = cluster.wait_healthy(120)
    assert not os.stat(os.path.join(primary.data, "pg_tblspc")).st_mode & 0o200
    backup(cluster, "--full")
    primary.sql("insert into in_first values (2)")

    backup(cluster, "drill")
    with Restored(cluster, "--to", "latest") as restored:
        restored.sql("insert into in_second values (4)")
        assert restored.sql("select (select sum(id) from in_first), (select sum(id) from in_second)") == ("3", "5")
        assert restored.sql("select count(*) from pg_stat_replication where state = 'streaming'")[0] == "1"
    assert primary.sql("select (select sum(id) from in_first), (select sum(id) from in_second)") == ("3", "1")


def test_drill_after_drop_tablespace(make_cluster):
    """pg_checksums failed on the link that replay had left in the write-protected pg_tblspc."""
    cluster, primary = start(make_cluster)
    os.chmod(os.path.join(primary.data, "pg_tblspc"), 0o700)
    location = os.path.join(cluster.base, "spare")
    os.mkdir(location)
    shutil.chown(location, os.stat(primary.data).st_uid)
    primary.sql(f"create tablespace spare location '{location}'")
    backup(cluster, "--full")
    primary.sql("drop tablespace spare", 60)
    assert "all page checksums are valid" in backup(cluster, "drill").err


@pytest.mark.parametrize("protected", [True, False])
def test_restore_from_the_repository_spares_a_stopped_original(make_cluster, protected):
    """The copy replayed a later CREATE TABLESPACE into the original's directory. A replayed DROP TABLESPACE left its link."""
    cluster, primary = start(make_cluster)
    links = os.path.join(primary.data, "pg_tblspc")

    def create(name):
        location = os.path.join(cluster.base, name)
        os.mkdir(location)
        shutil.chown(location, os.stat(primary.data).st_uid)
        primary.sql(f"create tablespace {name} location '{location}'")

    os.chmod(links, 0o700)
    create("early")
    os.chmod(links, 0o500 if protected else 0o700)
    backup(cluster, "--full")
    os.chmod(links, 0o700)
    primary.sql("drop tablespace early", 60)
    primary.sql("select pg_create_restore_point('before')")
    create("late")
    primary.sql("create table placed tablespace late as select 1 as id")
    table = os.path.realpath(os.path.join(primary.data, primary.sql("select pg_relation_filepath('placed')")[0]))
    segment = primary.sql("select pg_walfile_name(pg_switch_wal())")[0]
    wait_until("the segment is archived", 60, lambda: primary.sql("select last_archived_wal from pg_stat_archiver")[0] >= segment)
    cluster.down()
    written = os.stat(table).st_mtime_ns

    with pytest.raises(AssertionError, match="recovery would overwrite"), Restored(cluster, "--repo", repository(cluster), "--to", "latest"):
        pass
    assert os.stat(table).st_mtime_ns == written
    with Restored(cluster, "--repo", repository(cluster), "--to", "before") as restored:
        assert restored.sql("select count(*) from pg_ls_dir('pg_tblspc')")[0] == "0"


def test_target_with_expired_passwords_and_a_closed_database(make_cluster):
    """The restore waited indefinitely for database postgres, and the new passwords had expired."""
    cluster, primary = start(make_cluster, nodes=2)

    def alter(valid_until, allowed):
        roles = "".join(f"alter role {role} valid until '{valid_until}';" for role in ("postgres", "replicator", "rewinder", "pgdba_pooler"))
        return "-c", f"{roles} alter database postgres allow_connections {allowed}"
    cluster.run("psql", "--", "-v", "ON_ERROR_STOP=1", "-c", r"\c template1", *alter("2020-01-01", "false"),
                "-c", "select pg_create_restore_point('locked')", *alter("infinity", "true"))
    with Restored(cluster, "--to", "locked", "--timeout", 90) as restored:
        assert restored.sql("select count(*) from pg_stat_replication where state = 'streaming'")[0] == "1"


def test_unusable_alter_system_settings_in_the_backup_are_reset(make_cluster):
    """The restored cluster never started, and an in-place restore stopped the original one for it."""
    cluster, _ = start(make_cluster, nodes=2)
    for node in cluster.nodes.values():
        for setting in ("shared_preload_libraries = absent", "ssl = on", "work_mem = '7MB'"):
            node.sql(f"alter system set {setting}")
    backup(cluster)
    with Restored(cluster, "--to", "latest", "--timeout", 90) as restored:
        assert "SET shared_preload_libraries was not restored" in restored.result.err and "SET ssl was not restored" in restored.result.err
        assert restored.sql("show work_mem")[0] == "7MB"
    assert "was not restored" in cluster.run("restore", "--to", "latest", "--in-place", "--confirm", cluster.name, seconds=300).err
    cluster.wait_healthy(120)


@pytest.mark.parametrize("source", ["cluster config", "alter system"])
def test_a_copy_starts_no_background_workers_until_they_are_enabled(make_cluster, source):
    """The pg_cron jobs of a copy wrote to the original. pg_prewarm has a worker as well, and is part of every installation."""
    cluster = make_cluster(nodes=2)
    cluster.up()
    if source == "cluster config":
        cluster.run("cluster", "config", "set", "--yes", "postgresql.parameters.shared_preload_libraries=pg_prewarm")
    else:
        for node in cluster.nodes.values():
            node.sql("alter system set shared_preload_libraries = pg_prewarm")
    enable(cluster)
    with Restored(cluster, "--to", "latest") as copy:
        def workers():
            return [one for one in processes.below(copy.directory) if "autoprewarm" in " ".join(one.arguments)]

        assert not workers()
        for command in (("cluster", "restart", "--pending", "--yes"), ("down",), ("up",), ("cluster", "switchover", "--yes")):
            cluster.run(*command, "--name", copy.name, seconds=200)
            assert not workers()
        assert copy.sql("select current_setting('shared_preload_libraries'), current_setting('max_worker_processes')") == ("pg_prewarm", "0")
        for command in re.search(r"To enable them: (.*)", copy.result.err)[1].split(" && "):
            cluster.run(*command.split()[1:], "--yes", seconds=200)
        wait_until("both members run the worker", 30, lambda: len(workers()) == 2)


def test_in_place_restore_is_refused_if_the_backup_lacks_a_configured_file(make_cluster):
    cluster, primary = start(make_cluster)
    subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=test", "-keyout", "server.key", "-out", "server.crt"],
                   cwd=primary.data, check=True, capture_output=True, user=os.stat(primary.data).st_uid if os.geteuid() == 0 else None)
    cluster.run("cluster", "config", "set", "--yes", "postgresql.parameters.ssl=on")
    wait_until("TLS is on", 60, lambda: primary.sql("show ssl")[0] == "on")
    postmaster = primary.postmaster()
    assert "server.crt" in cluster.run("restore", "--to", "latest", "--in-place", "--confirm", cluster.name, seconds=300, code=3).err
    assert postmaster.alive()


def test_backup_on_an_abandoned_timeline_is_not_chosen(make_cluster):
    cluster, first = start(make_cluster, nodes=2)
    (second,) = cluster.replicas()
    cluster.run("cluster", "config", "set", "--yes", "synchronous_mode=false", "maximum_lag_on_failover=1000000000")
    wait_until("commits are asynchronous", 60, lambda: first.sql("show synchronous_standby_names")[0] == "")
    cluster.act("stop", second.name)
    first.sql("insert into known values (2)")
    lost = backup(cluster, "-o", "json").json()["label"]
    cluster.act("kill", first.name)
    cluster.act("start", second.name)
    wait_until("the replica is promoted", 120, lambda: second.is_primary() or cluster.run(
        "cluster", "failover", "--candidate", second.name, "--yes", code=None).code == 0, every=2)
    cluster.primary(60).sql("insert into known values (3)", 60)
    with Restored(cluster, "--to", "latest") as restored:
        assert restored.sql("select sum(id) from known")[0] == "4"
    assert [one["label"] for one in listed(cluster)["backups"] if one["abandoned"]] == [lost]
    assert "abandoned" in cluster.run("restore", "--to", "latest", "--backup", lost, "--name", cluster.name, code=3).err
    assert lost not in backup(cluster, "drill").err


def test_timeline_that_a_copy_has_archived_is_not_followed(make_cluster):
    """A copy that is restored by hand and promoted with archiving on pushes the history file of timeline 2."""
    cluster, primary = start(make_cluster)
    history = os.path.join(primary.folder, "00000002.history")
    with open(history, "w") as file:
        file.write(f"1\t{primary.sql('select pg_current_wal_lsn()')[0]}\tno recovery target specified\n")
    owner = os.stat(primary.data).st_uid
    shutil.chown(history, owner)
    subprocess.run(["pgbackrest", f"--config={primary.data}.pgdba/backup/pgbackrest.conf", f"--stanza={listed(cluster)['stanza']}",
                    f"--pg1-path={primary.data}", "--reset-archive-push-queue-max", "archive-push", history], check=True, cwd="/",
                   user=owner if os.geteuid() == 0 else None)
    assert glob.glob(f"{repository(cluster)}/archive/*/*/00000002.history")
    primary.sql("insert into known values (2)")
    with Restored(cluster, "--to", "latest") as restored:
        assert restored.sql("select sum(id) from known")[0] == "3"


def test_last_listed_time_without_a_later_commit_and_with_a_prepared_transaction(make_cluster):
    history = History(make_cluster(nodes=2), seed=0, kinds=["time"])
    history.run(["commit", "two_phase"])
    history.wait_archived()
    plan = history.cluster.run("restore", "--to", "now", "--dry-run", code=None)
    assert "--to 'name:now'" in plan.err
    next_second()
    history.sql("select pg_logical_emit_message(false, 'test', 'not a commit')")
    name = history.sql("select pg_walfile_name(pg_switch_wal())")[0]
    wait_until(f"{name} is archived", 120, lambda: glob.glob(f"{repository(history.cluster)}/archive/*/*/*/{name}-*.zst"))
    history.cluster.down()
    last = listed(history.cluster)["restorable"][-1]["to"]
    history.check(Target(("--to", last), history.stanza, history.model, "nothing"))
