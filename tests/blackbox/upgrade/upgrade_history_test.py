"""Which data, backups and passwords are current after an upgrade, a rollback or an in-place restore."""
import fcntl
import os
import pathlib
import shutil
import subprocess

import psycopg
import pytest

from harness import backups
from harness.app_roles import app, query
from harness.commands import manage
from harness.pooler import running_postgres
from harness.prompt import at_prompt
from harness.upgrades import major, programs, script, to, upgrade
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(600)


def assert_only_valid(current, replaced):
    assert query(current, "select 1") == (1,)
    with pytest.raises(psycopg.OperationalError, match="authentication failed"):
        query(replaced, "select 1")


def test_a_rollback_without_the_old_programs_is_refused(make_cluster):
    cluster = make_cluster(nodes=3)
    linked = shutil.copytree(programs(16), os.path.join(cluster.base, "bin"), copy_function=os.symlink)
    cluster.up("--pg-bin-dir", linked)
    cluster.wait_healthy()
    kept = cluster[upgrade(cluster, *to(18), "-o", "json").json()["kept"]]
    os.rename(linked, linked + ".removed")
    for option in (("--dry-run",), ("--confirm", cluster.name)):
        assert "does not start with the kept data" in upgrade(cluster, "--rollback", *option, code=3).err
    os.rename(linked + ".removed", linked)
    cluster.primary().sql("create table still_writable ()")
    manage(cluster, "config", "set", "postgresql.parameters.shared_preload_libraries=pg_overexplain")
    assert "pg_overexplain" in upgrade(cluster, "--rollback", "--dry-run", code=3).err
    manage(cluster, "config", "set", "postgresql.parameters.shared_preload_libraries=null", "postgresql.parameters.transaction_timeout=1h")
    findings = cluster.run("doctor", "--name", cluster.name, "-o", "json", code=None).json()["findings"]
    assert {finding["urgency"] for finding in findings if "--finish" in str(finding)} == {"soon"}
    # The rehearsal does not need the new primary.
    for node in cluster.nodes.values():
        if node is not kept:
            cluster.act("kill", node.name)
    upgrade(cluster, "--rollback", "--dry-run")
    assert major(kept) == 16 and kept.postmaster() is None


def test_a_rollback_needs_the_old_libraries_and_names_what_it_ends(old):
    """It exited with 0, although an index was unusable, backups were off, and a subscription had skipped rows."""
    cluster = old(14)
    library = {version: pathlib.Path(cluster.base, f"lib{version}", "sound.so") for version in (14, 15)}
    for version, path in library.items():
        path.parent.mkdir(0o755)
        shutil.copy(f"{programs(version)}/../lib/fuzzystrmatch.so", path)
    manage(cluster, "config", "set", f"postgresql.parameters.dynamic_library_path={library[14].parent}:$libdir")
    with running_postgres("wal_level=logical") as publisher:
        publisher.sql("create table feed (n int primary key); create publication feed for table feed")
        script(cluster.wait_healthy(), "create function sound(text) returns text language c as 'sound', 'soundex'; create table feed (n int primary key);"
               f"create subscription feed connection 'host=127.0.0.1 port={publisher.port} user=postgres' publication feed")
        upgrade(cluster, *to(15), "--set", f"dynamic_library_path={library[15].parent}:$libdir")
        backups.enable(cluster)
        hidden = library[14].rename(library[14].with_suffix(".hidden"))
        assert 'could not access file "sound"' in upgrade(cluster, "--rollback", "--confirm", cluster.name, code=3).err
        hidden.rename(library[14])
        planned = upgrade(cluster, "--rollback", "--dry-run").err
        assert "subscription feed in database postgres is disabled" in planned and "end with the rollback" in planned
        assert f"pgdba backup enable --repo {backups.repository(cluster)}" in upgrade(cluster, "--rollback", "--confirm", cluster.name).err.splitlines()[-1]
        assert cluster.primary().sql("select subenabled from pg_subscription") == ("f",)
        wait_until("the apply worker has exited", 60, lambda: cluster.primary().sql("select count(pid) from pg_stat_subscription") == ("0",))
    backups.enable(cluster)
    assert backups.listed(cluster)["postgres"] == "14"


def test_a_rollback_without_a_primary_keeps_the_passwords_of_the_agents(old):
    """The other members could not log in to the kept one."""
    cluster = old(16)
    kept = cluster[upgrade(cluster, *to(18), "-o", "json").json()["kept"]]
    cluster.primary().sql("alter role replicator password 'Changed1'")
    setting = cluster.popen("cluster", "set-password", "replicator", "--name", cluster.name, stdin=subprocess.PIPE)
    setting.communicate("Changed1\n", timeout=120)
    assert setting.returncode == 0
    for node in cluster.nodes.values():
        if node is not kept:
            cluster.act("kill", node.name)
    upgrade(cluster, "--rollback", "--confirm", cluster.name, code=6)
    cluster.run("start", "--name", cluster.name, "--timeout", 180, seconds=200)
    assert cluster.wait_healthy(120) is kept and {major(node) for node in cluster.nodes.values()} == {16}


def test_the_repository_alone_returns_the_history_after_a_rollback(old):
    cluster = old(14)
    backups.enable(cluster)
    (first,) = app(cluster, "create", "shop")["roles"]
    cluster.wait_healthy().sql("create table notes as select 'before' note")
    upgrade(cluster, *to(15))
    abandoned = backups.listed(cluster)["stanza"]
    cluster.primary().sql("insert into notes values ('abandoned')")
    discarded_time = backups.now(cluster)
    (second,) = app(cluster, "rotate", "shop", "--yes")["roles"]
    assert "the backup is complete" in upgrade(cluster, "--rollback", "--confirm", cluster.name).err
    assert_only_valid(second, first)
    (third,) = app(cluster, "rotate", "shop", "--yes")["roles"]
    upgrade(cluster, "--rollback", "--confirm", cluster.name)
    assert_only_valid(third, second)
    assert {major(node) for node in cluster.nodes.values()} == {14}
    cluster.primary().sql("insert into notes values ('after')")
    planned = cluster.run("restore", "--name", cluster.name, "--to", discarded_time, "--dry-run")
    assert f"(select with --stanza): {abandoned}" in planned.err
    backups.backup(cluster)
    cluster.purge()
    with backups.Restored(cluster, "--repo", backups.repository(cluster), "--to", "latest", "--pg-bin-dir", programs(14)) as restored:
        assert restored.sql("select string_agg(note, ' ') from notes")[0] == "before after"
        assert f"{abandoned} (PostgreSQL 15, backups from" in restored.result.err


@pytest.mark.parametrize("step", ["upgrade", "restore"])
def test_disabled_backups_stay_listed_and_can_be_enabled_again(old, step):
    cluster = old(14, nodes=1)
    backups.enable(cluster)
    stanza = backups.listed(cluster)["stanza"]
    backups.backup(cluster, "disable", "--yes")
    if step == "upgrade":
        upgrade(cluster, *to(15), "--without-backup")
    else:
        cluster.run("restore", "--name", cluster.name, "--to", "latest", "--in-place", "--confirm", cluster.name, seconds=200)
    assert backups.listed(cluster)["stanza"] == stanza
    assert "ends before the last upgrade" in cluster.run("restore", "--name", cluster.name, "--to", "latest", "--dry-run").err
    backups.enable(cluster)
    assert backups.listed(cluster)["other_stanzas"] == [stanza]


def test_an_in_place_restore_keeps_the_current_passwords(make_cluster):
    cluster = make_cluster(nodes=1)
    cluster.up()
    (first,) = app(cluster, "create", "shop")["roles"]
    label = backups.enable(cluster)["label"]
    stanza = backups.listed(cluster)["stanza"]
    (second,) = app(cluster, "rotate", "shop", "--yes")["roles"]
    restore = ("restore", "--name", cluster.name, "--stanza", stanza, "--to", label, "--in-place", "--confirm", cluster.name)
    assert "shop" not in cluster.run(*restore, seconds=200).err
    assert_only_valid(second, first)
    with psycopg.connect(cluster.pooled("template1").conninfo(), autocommit=True) as connection:
        connection.execute("alter database postgres allow_connections false")
    assert "earlier ones again: shop" in cluster.run(*restore, seconds=200).err


def test_an_in_place_restore_refuses_after_a_concurrent_rotation(make_cluster):
    """It made the replaced password valid again, and exited with 0."""
    cluster = make_cluster(nodes=1)
    cluster.up()
    (first,) = app(cluster, "create", "shop")["roles"]
    backups.enable(cluster)
    restore = ("restore", "--to", "latest", "--in-place")
    with at_prompt(cluster, *restore) as (command, confirm):
        (second,) = app(cluster, "rotate", "shop", "--yes")["roles"]
        confirm()
        assert "a password was changed during the restore" in command.communicate(timeout=200)[1] and command.returncode == 3
    assert_only_valid(second, first)
    assert not list(pathlib.Path(cluster.primary().data + ".pgdba").glob("backup.staged*"))
    assert os.listdir(backups.repository(cluster) + "/backup") == [backups.listed(cluster)["stanza"]]
    cluster.run(*restore, "--name", cluster.name, "--confirm", cluster.name, seconds=200)
    assert_only_valid(second, first)


def test_an_in_place_restore_refuses_after_a_concurrent_set_password(make_cluster):
    """The restored data received the earlier password, and no replica could log in."""
    cluster = make_cluster(nodes=1)
    cluster.up()
    backups.enable(cluster)
    cluster.primary().sql("alter role replicator password 'Another-secret-123456'")
    with at_prompt(cluster, "restore", "--to", "latest", "--in-place") as (command, confirm):
        changing = cluster.popen("cluster", "set-password", "replicator", "--yes", stdin=subprocess.PIPE)
        changing.communicate("Another-secret-123456\n", timeout=60)
        assert changing.returncode == 0
        confirm()
        assert "a password was changed during the restore" in command.communicate(timeout=200)[1] and command.returncode == 3


def test_an_in_place_restore_refuses_during_a_concurrent_discard(make_cluster):
    """The members stopped for a restore whose data was then deleted."""
    cluster = make_cluster(nodes=1)
    cluster.up()
    backups.enable(cluster)
    staged = pathlib.Path(cluster.primary().data + ".pgdba")
    with at_prompt(cluster, "restore", "--to", "latest", "--in-place") as (command, confirm):
        with open(staged / "backup" / "restore.lock", "r+") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)  # delays the job of --discard-old
            discarding = cluster.popen("restore", "--discard-old", "--yes")
            next(line for line in discarding.stderr if "waiting for another restore" in line)
        confirm()
        command.communicate(timeout=200)
    discarding.communicate(timeout=60)
    assert (command.returncode, discarding.returncode) == (3, 0) and not list(staged.glob("backup.staged*"))
    cluster.wait_healthy()
    backups.backup(cluster)


def test_an_in_place_restore_refuses_after_a_concurrent_upgrade(old):
    """It returned the cluster to the old version, and exited with 0."""
    cluster = old(14, nodes=1)
    backups.enable(cluster)
    backups.backup(cluster, "disable", "--yes")
    with at_prompt(cluster, "restore", "--to", "latest", "--in-place") as (command, confirm):
        upgrade(cluster, *to(15), "--without-backup")
        confirm()
        assert "the backup is from PostgreSQL 14" in command.communicate(timeout=200)[1] and command.returncode == 3
    assert major(cluster.wait_healthy()) == 15


def test_a_rollback_refuses_after_a_concurrent_pause(old):
    """It stopped the new version, and the cluster had no primary until it was resumed."""
    cluster = old(16)
    upgrade(cluster, *to(18))
    with at_prompt(cluster, "cluster", "upgrade", "--rollback", "--timeout", "20") as (command, confirm):
        manage(cluster, "pause", "--yes")
        confirm()
        assert "the cluster is paused" in command.communicate(timeout=200)[1] and command.returncode == 3
    assert major(cluster.primary()) == 18


def test_a_restore_with_many_replication_origins(make_cluster):
    cluster = make_cluster(nodes=1)
    cluster.up()
    backups.enable(cluster)
    manage(cluster, "config", "set", "postgresql.parameters.max_replication_slots=40")
    manage(cluster, "restart", "--pending")
    cluster.wait_healthy().sql("select count(pg_replication_origin_create('o' || n)) from generate_series(1, 30) n")
    cluster.primary().sql("select count(pg_replication_origin_advance(roname, '0/1')) from pg_replication_origin")
    with backups.Restored(cluster, "--to", "latest") as restored:
        assert restored.sql("select count(*) from pg_replication_origin_status")[0] == "30"


def test_a_restore_finds_programs_in_the_path(old):
    cluster = old(14, nodes=1)
    backups.enable(cluster)
    cluster.purge()
    command = ("restore", "--repo", backups.repository(cluster), "--to", "latest", "--dry-run")
    assert "--pg-bin-dir" in cluster.run(*command, code=1).err
    cluster.run(*command, environment=cluster.environment(PATH=f"{programs(14)}:{os.environ['PATH']}"))
