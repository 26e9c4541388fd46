"""Backups by real pgBackRest: what `pgdba backup` and `pgdba restore` promise, and every command of docs/backup.md."""
import glob
import os
import pathlib
import pty
import re
import shutil
import subprocess

import yaml

from harness.backups import Restored, backup, enable, gaps, listed, now, repository, wait_status
from harness.client import ask
from harness.journal import Journal
from harness.servers import as_user
from harness.tree import ROOT
from harness.waiting import wait_until

WORDS = "select string_agg(word, ', ' order by ctid) from known"


def single(make_cluster, **options):
    cluster = make_cluster(nodes=1, **options)
    cluster.up()
    cluster.primary().sql("create table known as select 'first'::text as word")
    return cluster


def from_backup(cluster, name):
    """The members that say so in their logs."""
    return set(re.findall(r"^(\S+) +\| .*this replica was created from a backup", cluster.run("logs", "--name", name, "-n", "5000").out, re.M))


def test_refusals_change_nothing(cluster):
    """The first of this file: it wants a cluster without backups."""
    before = cluster.run("cluster", "config", "show", "--name", cluster.name).out
    os.makedirs(f"{cluster.base}/wal-g/basebackups_005")
    for options, code, words in [(("--repo", f"{cluster.data_dir}/backups"), 3, "which `down --purge` deletes"),
                                 (("--repo", cluster.base), 3, "contains other files"),
                                 (("--repo", f"{cluster.base}/wal-g"), 3, "wal-g backup-fetch"),
                                 (("--repo", "s3://bucket", "--endpoint", "127.0.0.1:1"), 2, "PGDBA_S3_SECRET"),
                                 (("--repo", repository(cluster), "--every", "often"), 2, "--every must be"),
                                 ((), 2, "--repo must be")]:
        assert words in backup(cluster, "enable", *options, "--yes", code=code).err
    assert "pgdba backup enable" in backup(cluster, code=3).err
    cluster.run("restore", "--to", "2026-13-01 12:00", "--name", cluster.name, code=2)
    assert "--confirm" in cluster.run("restore", "--to", "latest", "--in-place", "--yes", "--name", cluster.name, code=3).err
    assert cluster.primary().rest("/pgdba/backup/jobs", "POST", {"job": "keys"}, login=False)[0] == 401
    assert cluster.primary().rest("/pgdba/backup/jobs/1-1", login=False)[0] == 401
    assert cluster.run("cluster", "config", "show", "--name", cluster.name).out == before
    assert not os.path.exists(repository(cluster))


def test_comes_back_as_it_was_between_two_writes_with_a_failover_in_between(cluster):
    with Journal(cluster.pooled(), writers=1, pause=0.05, patience=30) as journal:
        made = enable(cluster)
    assert journal.count("ok") == len(journal.snapshot()) > 0, "enable is no outage"
    first = cluster.primary()
    assert made["type"] == "full" and made["bytes"] > 10_000_000 and made["read_from"] != first.name
    first.sql("create table known as select 'before the failover'::text as word")
    cluster.act("kill", first.name)
    second = cluster.primary()
    second.sql("insert into known values ('wanted')", 60)
    timestamp = second.sql("select clock_timestamp() at time zone 'Asia/Kathmandu'")[0]
    second.sql("insert into known values ('too late')")
    cluster.act("start", first.name)

    with Restored(cluster, "--to", timestamp, TZ="Asia/Kathmandu") as restored:
        assert restored.sql(WORDS)[0] == "before the failover, wanted"
        assert re.search(r"as it was at .* \+0545 .*the last restored transaction completed at [^\n]* \+0545", restored.result.err, re.S)
        assert restored.sql("show archive_mode")[0] == "off"
        assert from_backup(cluster, restored.name) == {"pg-replica-1", "pg-replica-2"}
        assert not glob.glob(f"{restored.directory}/*/data.pgdba/backup.origin"), "the keys of the old repository do not stay"
        assert "pending" not in cluster.run("status", "--name", restored.name).out.lower()
        restored.sql("insert into known values ('new')")
        cluster.run("kill", "pg-primary", "--name", restored.name)
        assert restored.sql(WORDS)[0] == "before the failover, wanted, new", "the restored cluster fails over"
    assert cluster.primary().sql("select count(*) from known")[0] == "3", "the old cluster goes on as it was"
    assert not gaps(cluster) and [one["label"] for one in listed(cluster)["backups"]] == [made["label"]]


def test_in_place_all_members_follow_also_one_that_was_away(cluster):
    enable(cluster)
    stanza = listed(cluster)["stanza"]
    cluster.wait_healthy().sql("create table orders as select 1 as id")
    timestamp = now(cluster)
    cluster.primary().sql("delete from orders")
    away = cluster.replicas()[0]
    cluster.act("kill", away.name)
    cluster.run("restore", "--to", timestamp, "--in-place", "--confirm", cluster.name, "--name", cluster.name, seconds=200)
    ask(cluster.pooled().conninfo(), "insert into orders values (2)", 30)
    cluster.act("start", away.name)
    cluster.wait_healthy()
    for node in cluster.nodes.values():
        wait_until(f"{node.name} has both rows", 20, lambda: node.sql("select sum(id) from orders")[0] == "3")
    assert len(from_backup(cluster, cluster.name) - {away.name}) == 1, "the replica that was there came from the repository"
    after = listed(cluster)
    assert after["other_stanzas"] == [stanza] and len(after["backups"]) == 1, "it archives into a place of its own"
    assert "pgdba/restore" not in cluster.etcdctl("get", "--prefix", "/service/", "--keys-only")
    kept = f"{cluster.data_dir}/*/data.pgdba/backup.before/*/data/PG_VERSION"
    assert len(glob.glob(kept)) == 3
    cluster.run("restore", "--discard-old", "--yes", "--name", cluster.name)
    assert not glob.glob(kept)

    wait_until("doctor advises a drill", 30, lambda: "no restore test has been run" in cluster.run("doctor", code=None).out)
    backup(cluster, "drill")
    wait_status(cluster, "restore test: passed")
    metrics = dict(re.findall(r"^pgdba_backup_(\w+){.*} (\d+)$", cluster.primary().rest("/metrics")[1], re.M))
    assert metrics["gaps"] == "0" and metrics["drill_ok"] == "1" and int(metrics["stored_bytes"]) > 1_000_000
    assert int(metrics["end_time"]) <= int(metrics["wal_time"]) <= int(metrics["drill_time"])


def test_each_kind_of_target_and_the_typed_name(make_cluster):
    cluster = single(make_cluster)
    label = enable(cluster)["label"]
    stanza = listed(cluster)["stanza"]
    primary = cluster.primary()
    primary.sql("insert into known values ('second')")
    lsn = primary.sql("select pg_create_restore_point('unused')")[0]
    primary.sql("insert into known values ('third')")
    primary.sql("select pg_create_restore_point('before-import')")
    primary.sql("insert into known values ('fourth')")

    def restore(target, typed):
        keyboard, terminal = pty.openpty()
        os.write(keyboard, typed.encode() + b"\n")
        done = subprocess.run([cluster.program, "restore", "--to", target, "--stanza", stanza, "--in-place"], stdin=terminal, env=cluster.environment(),
                              timeout=200)
        os.close(keyboard)
        os.close(terminal)
        return done.returncode, cluster.primary().sql(WORDS)[0]

    assert restore(label, "yes") == (3, "first, second, third, fourth")
    assert restore("no-such-point", cluster.name) == (1, "first, second, third, fourth")
    assert not glob.glob(f"{primary.data}.pgdba/backup.staged*")
    assert restore(label, cluster.name) == (0, "first")
    assert restore("before-import", cluster.name) == (0, "first, second, third")
    assert restore(lsn, cluster.name) == (0, "first, second")


def test_schedule_retention_and_a_repository_that_outlives_its_cluster(make_cluster):
    cluster = single(make_cluster)
    backup(cluster, "enable", "--repo", repository(cluster), "--yes", "--every", "5s", "--keep", "1")
    wait_until("two backups come by themselves", 90, lambda: len(listed(cluster)["backups"]) >= 3, every=2)
    enable(cluster)
    newest = backup(cluster, "--full", "-o", "json").json()["label"]
    cluster.primary().sql("create table just_before_disable as select 1")
    assert f"--repo {repository(cluster)} --name {cluster.name} --to latest" in backup(cluster, "disable", "--yes").err
    backup(cluster, code=3)
    assert "lacks all writes since then" in cluster.run("restore", "--name", cluster.name, "--to", "latest", "--in-place", "--dry-run").err
    cluster.down()
    old = listed(cluster)
    assert [one["label"] for one in old["backups"]] == [newest]
    cluster.purge()
    with Restored(cluster, "--repo", repository(cluster), "--to", "latest") as restored:
        assert restored.sql(WORDS)[0] == "first"
        assert "the archive ends at" in restored.result.err
        assert restored.sql("table just_before_disable")[0] == "1"
        refused = cluster.run("backup", "enable", "--repo", repository(cluster), "--stanza", old["stanza"], "--name", restored.name, "--yes", code=3)
        assert "must not archive there" in refused.err


def test_a_repository_made_by_hand_is_taken_over(make_cluster):
    cluster = single(make_cluster, user="nobody" if os.geteuid() == 0 else None)
    primary = cluster.primary()
    by_hand = (f"pgbackrest --config=/dev/null --stanza=main --repo1-path={repository(cluster)} --lock-path={cluster.base}/lock --log-level-file=off "
               f"--pg1-path={primary.data}")
    cluster.run("cluster", "config", "set", "--yes", "postgresql.parameters.archive_mode=on",
                f"postgresql.parameters.archive_command={by_hand} archive-push %p")
    password = pathlib.Path(cluster.endpoints.passfile).read_text().split(":postgres:")[-1].split()[0]
    socket = primary.sql("show unix_socket_directories")[0].split(",")[0]
    for command in ("stanza-create", "--start-fast --compress-type=none backup"):
        subprocess.run(f"{by_hand} --pg1-socket-path={socket} --pg1-port={primary.port} --pg1-user=postgres {command}", shell=True, check=True, cwd="/",
                       env=cluster.environment(PGPASSWORD=password), **as_user(cluster.user))
        cluster.run("cluster", "restart", "--pending", "--yes")
    primary.sql("create subscription s connection 'host=127.0.0.1 port=1' publication p with (connect = false)")
    primary.sql("alter subscription s enable")
    primary.sql("insert into known values ('by hand')")
    timestamp = now(cluster)
    primary.sql("delete from known")
    assert "--stanza NAME adopts" in backup(cluster, "enable", "--repo", repository(cluster), "--yes", code=3).err
    backup(cluster, "enable", "--repo", repository(cluster), "--stanza", "mian", "--yes", code=3)
    assert enable(cluster, "--stanza", "main")["type"] == "incr"
    assert [len(span["backups"]) for span in listed(cluster)["restorable"]] == [2]
    with Restored(cluster, "--to", timestamp) as restored:
        assert restored.sql(WORDS)[0] == "first, by hand" and restored.sql("select subenabled from pg_subscription")[0] == "f"


def test_replicas_come_from_the_repository(fresh):
    enable(fresh, "--clone")
    fresh.run("cluster", "config", "set", "--yes", "postgresql.parameters.wal_keep_size=0", "postgresql.parameters.log_replication_commands=on")
    fresh.run("cluster", "switchover", "--yes")
    leader = fresh.wait_healthy()
    first = leader.sql("select pg_walfile_name(pg_current_wal_lsn())")[0]
    leader.sql("create table known as select 'after the backup'::text as word")

    def only_archived():
        leader.sql("select pg_switch_wal()")
        leader.sql("checkpoint", 30)
        return not os.path.exists(f"{leader.data}/pg_wal/{first}")

    def reinit(node):
        fresh.run("cluster", "reinit", node.name, "--yes", seconds=150)
        fresh.wait_healthy()
        assert node.sql(WORDS)[0] == "after the backup"
        return "BASE_BACKUP" in fresh.run("logs", leader.name, "-n", "5000").out

    wait_until("the leader has removed that WAL", 60, only_archived, every=1)
    one, other = fresh.replicas()
    assert not reinit(one)

    # As Patroni's files have it, behind a method that fails.
    enable(fresh, "--no-clone")
    path = pathlib.Path(other.agent().arguments[2])
    settings = yaml.safe_load(path.read_text())
    restore = f"pgbackrest --config={other.data}.pgdba/backup/pgbackrest.conf --stanza={listed(fresh)['stanza']} --pg1-path={other.data} --delta restore"
    settings["postgresql"].update(create_replica_methods=["broken", "pgbackrest", "basebackup"],
                                  broken={"command": "sh -c 'echo \"$@\"; exit 1' sh", "retries": 2},
                                  pgbackrest={"command": restore, "keep_data": True, "no_params": True})
    path.write_text(yaml.safe_dump(settings))
    assert other.rest("/reload", "POST")[0] == 202
    assert not reinit(other)
    assert f"--retries=2 --scope={fresh.name} --role=replica --datadir={other.data} " in fresh.run("logs", other.name, "-n", "5000").out
    shutil.rmtree(f"{repository(fresh)}/backup")
    assert reinit(other), "the leader is the last way"


def test_commands_of_the_manual(make_cluster):
    """Each block of docs/backup.md that is marked as a shell's runs as it stands, in its order."""
    blocks = re.findall(r"^```sh\n(.*?)^```", (ROOT / "docs" / "backup.md").read_text(), re.M | re.S)
    assert len(blocks) >= 4
    # What root restores without --data-dir lies in /var/lib, what others restore in their HOME, which is the test's.
    cluster = make_cluster(name="local-ha", user="nobody" if os.geteuid() == 0 else None)
    cluster.up()
    directory = os.path.join(cluster.base, "commands")
    os.makedirs(directory)
    os.symlink(cluster.program, os.path.join(directory, "pgdba"))
    environment = {**cluster.environment(), "PATH": f"{directory}:{os.environ['PATH']}"}
    for number, block in enumerate(blocks):
        done = subprocess.run(["bash", "-e", "-o", "pipefail", "-c", block], capture_output=True, text=True, timeout=200, cwd=cluster.home,
                              stdin=subprocess.DEVNULL, env=environment, **as_user(cluster.user))
        assert done.returncode == 0, f"block {number + 1}:\n{block}\n{done.stdout}\n{done.stderr}"
