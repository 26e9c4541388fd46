"""Backups on bad days: lost leaders, a repository that is full, gone, silent or broken, wrong keys, and servers with disks of their own."""
import contextlib
import glob
import os
import pathlib
import re
import shutil
import signal
import subprocess
import time

import pytest

from harness import nodes
from harness.backups import Restored, Store, backup, enable, gaps, next_second, now, pgbackrest_at_work, repository, wait_status
from harness.client import ask
from harness.cluster import PROGRAM
from harness.journal import Journal
from harness.lone import Lone
from harness.servers import http
from harness.timing import record_time
from harness.waiting import TimedOut, stays, wait_until

pytestmark = pytest.mark.timeout(600)
AS_ROOT = pytest.mark.skipif(os.geteuid() != 0, reason="needs root for mounts and namespaces")
SWITCH = "select pg_logical_emit_message(true, 'test', 'x'), pg_switch_wal()"
WAITING = "select count(*) from pg_ls_archive_statusdir() where name like '%.ready'"


def ends_well(command):
    said = command.communicate(timeout=200)[1]
    assert command.returncode == 0, said
    return said


def test_leader_is_lost_in_a_backup_in_archiving_and_in_a_drill(fresh):
    first = enable(fresh)["label"]
    fresh.primary().sql("create table ballast as select md5(a::text) from generate_series(1, 500000) a", 60)
    for command, caught in ((("backup", "--full"), "backup"), ((), "archive-push"), (("backup", "drill"), "restore")):
        leader = fresh.wait_healthy()
        leader.sql("insert into ballast select * from ballast limit 100000", 60)
        running = fresh.popen(*(command or ("psql", "--", *["-c", SWITCH] * 5)))
        at_work = pgbackrest_at_work(fresh, caught)
        at_work.send(signal.SIGSTOP)
        fresh.act("kill", leader.name)
        at_work.send(signal.SIGCONT)
        if command:
            assert ("retrying there" if caught == "backup" else "passed the restore test") in ends_well(running)
        else:
            running.communicate(timeout=60)
        fresh.primary()
        fresh.act("start", leader.name)
    fresh.wait_healthy().sql(SWITCH)
    wait_until("the archive has no gap", 90, lambda: not gaps(fresh), every=1)
    with Restored(fresh, "--to", "latest", "--backup", first) as restored:
        assert restored.sql("select count(*) from ballast")[0] == "800000"


def test_a_restore_in_place_survives_the_loss_of_its_command_and_of_all_members(fresh):
    enable(fresh)
    fresh.wait_healthy().sql("create table orders as select 1 as id")
    timestamp = now(fresh)
    fresh.primary().sql("drop table orders")
    running = fresh.popen("restore", "--to", timestamp, "--in-place", "--confirm", fresh.name)
    try:
        wait_until("a member has moved its data", 100, lambda: glob.glob(f"{fresh.data_dir}/*/data.pgdba/backup.before/*/data"), every=0.001)
    except TimedOut as late:
        running.kill()
        raise AssertionError(f"the command has said: {running.communicate()}\n{fresh.describe()}") from late
    running.kill()
    for node in fresh.nodes.values():
        node.signal_all(signal.SIGKILL)
    running.communicate()
    fresh.wait_healthy(120)
    assert [node.sql("table orders")[0] for node in fresh.nodes.values()] == ["1"] * 3
    assert len(glob.glob(f"{fresh.data_dir}/*/data.pgdba/backup.before/*/data/PG_VERSION")) == 3
    backup(fresh)


@AS_ROOT
def test_repository_is_gone_then_full_then_broken(make_cluster, folder):
    cluster = make_cluster(nodes=1)
    cluster.up()
    primary = cluster.primary()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=60m,mode=0777", "pgdba-test", folder], check=True)
    try:
        place = f"{folder}/repository"
        enable(cluster, "--max-unarchived-wal", "64MB", repo=place)
        os.rename(place, f"{folder}/away")
        primary.sql(SWITCH)
        wait_status(cluster, "archive_command fails")
        os.rename(f"{folder}/away", place)
        backup(cluster, "drill")
        assert not gaps(cluster)

        with contextlib.suppress(OSError):
            pathlib.Path(folder, "filler").write_bytes(bytes(60 << 20))
        primary.sql(SWITCH)
        wait_status(cluster, "archive_command fails")
        for _ in range(12):
            primary.sql(SWITCH)
        wait_until("no more WAL waits than the limit", 90, lambda: int(primary.sql(WAITING)[0]) <= 4)
        os.remove(f"{folder}/filler")
        assert "WAL is missing" in backup(cluster, "drill", code=1).err
        wait_status(cluster, "is not in the archive")
        assert "ONLY until" in cluster.run("restore", "--to", "latest", "--dry-run").out
        label = backup(cluster, "--full", "-o", "json").json()["label"]
        assert "gap: " in backup(cluster, "list").out
        backup(cluster, "drill")
        assert primary.sql("select to_regclass('pgdba_backup_drill') is null")[0] == "t"

        largest = max(glob.glob(f"{place}/backup/*/{label}/bundle/*"), key=os.path.getsize)
        with open(largest, "r+b") as file:
            file.seek(os.path.getsize(largest) // 2)
            file.write(b"broken" * 10)
        assert "could not restore the backup" in backup(cluster, "drill", code=1).err
        wait_status(cluster, "restore test: FAILED")
        assert "the last restore test" in cluster.run("doctor", code=None).out
        assert not glob.glob(f"{primary.data}.pgdba/backup.job.*/data")
    finally:
        subprocess.run(["umount", "-l", folder], check=True)


@AS_ROOT
def test_wal_is_discarded_only_when_the_disk_is_about_to_fill(make_cluster):
    """WAL beyond a tenth of the disk was discarded, although most of the disk was free."""
    cluster = make_cluster(nodes=2)
    os.makedirs(cluster.data_dir, exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1600m,mode=0755", "pgdba-test", cluster.data_dir], check=True)
    try:
        shutil.chown(cluster.data_dir, "postgres")
        cluster.up()
        cluster.run("cluster", "config", "set", "--yes", "postgresql.parameters.max_wal_size=128MB")
        enable(cluster)
        primary = cluster.wait_healthy()
        os.rename(repository(cluster), repository(cluster) + ".away")
        for _ in range(14):
            primary.sql(SWITCH, 30)
        stays("all segments are kept", 5, lambda: int(primary.sql(WAITING)[0]) >= 14)

        # More than one member needs (256 MB), but less than both need.
        with open(f"{cluster.data_dir}/filler", "wb") as filler:
            os.posix_fallocate(filler.fileno(), 0, shutil.disk_usage(cluster.data_dir).free - (400 << 20))
        wait_status(cluster, "was about to fill the disk")
        assert int(primary.sql(WAITING)[0]) <= 10
        cluster.down()
    finally:
        subprocess.run(["umount", "-l", cluster.data_dir], check=True)


def test_disable_refuses_if_the_newest_wal_cannot_be_archived(make_cluster):
    """It exited with 0, and the writes since the outage were never archived."""
    cluster = make_cluster(nodes=1)
    cluster.up()
    enable(cluster)
    os.rename(repository(cluster), repository(cluster) + ".away")
    refusal = backup(cluster, "disable", "--yes", code=3).err
    assert "archive_command fails for 0000" in refusal and "--force" in refusal
    assert "pgbackrest" in cluster.primary().sql("show archive_command")[0]
    assert "may not be archived" in backup(cluster, "disable", "--yes", "--force").err
    assert "are disabled" in backup(cluster, code=3).err


def test_drill_finds_an_index_that_lacks_a_row_and_restore_a_broken_wal_file(make_cluster):
    cluster = make_cluster(nodes=1)
    cluster.up()
    ready = "update pg_index set indisready = {} where indexrelid = 'known_pkey'::regclass"
    for statement in ("create table known (id int primary key)", ready.format("false"), "insert into known values (1)", ready.format("true")):
        cluster.primary().sql(statement)
    enable(cluster)
    assert "backup: none" not in cluster.run("status", code=None).out
    assert "known_pkey" in backup(cluster, "drill", code=1).err
    assert "restore test: FAILED" in cluster.run("status", code=None).out

    # PostgreSQL takes a broken WAL file for the archive's end.
    newest = pathlib.Path(max(glob.glob(f"{cluster.base}/repository/archive/*/*/*/*.zst")))
    newest.write_bytes(newest.read_bytes()[:100])
    assert "the WAL can only be read until" in cluster.run("restore", "--to", "latest", "--in-place", "--confirm", cluster.name, code=1, seconds=200).err


def test_s3_is_encrypted_and_its_silence_holds_up_no_failover(fresh, folder):
    with Store(folder) as store:
        backup(fresh, "enable", *store.options, "--yes", environment=fresh.environment(**{**store.KEYS, "PGDBA_S3_KEY": "another"}), code=1)
        done = backup(fresh, "enable", *store.options, "--yes", environment=fresh.environment(**store.KEYS))
        key = re.search(r"PGDBA_BACKUP_KEY=(\w+)", done.err)[1]
        stored = glob.glob(f"{store.files}/**/*._S3rver_object", recursive=True)
        assert len(stored) > 5 and all(pathlib.Path(path).read_bytes().startswith(b"Salted__") for path in stored if "/latest" not in path)

        # A member that has lost the keys gets them from another one.
        replica = fresh.replicas()[0]
        fresh.act("stop", replica.name)
        shutil.rmtree(f"{replica.data}.pgdba/backup")
        fresh.act("start", replica.name)
        wait_until("it has them again", 40, lambda: key in pathlib.Path(f"{replica.data}.pgdba/backup/pgbackrest.conf").read_text())

        leader = fresh.wait_healthy()
        leader.sql("create table known as select 'wanted' as word")
        os.kill(store.pid, signal.SIGSTOP)
        with Journal(fresh.pooled(), writers=1, pause=0.05, patience=30) as journal:
            leader.sql(SWITCH)
            wait_status(fresh, "to the repository, so no later WAL is archived", 90)
            fresh.act("kill", leader.name)
            ask(fresh.pooled().conninfo(), "insert into known values ('in the silence')", 90)
        # The failover has completed while the store is stopped. A single request to the store would have added its 10 s timeout.
        record_time("backup.write_gap_in_failover_with_unresponsive_store", journal.longest_gap())
        journal.verify().check()
        os.kill(store.pid, signal.SIGCONT)
        fresh.act("start", leader.name)
        fresh.wait_healthy()
        wait_until("the old leader's WAL is archived", 120, lambda: not glob.glob(f"{leader.data}.pgdba/unarchived/archive_status/*.ready"))
        backup(fresh, "drill")

        shown = [backup(fresh, "enable", "--keep", "2").err, fresh.run("logs", "-n", "9999").out, fresh.etcdctl("get", "--prefix", "/"), str(fresh.status())]
        assert not [text for text in shown if key in text or "S3RVER" in text]
        assert "their encryption key is deleted" in fresh.purge().err
        for wrong in ({}, {"PGDBA_BACKUP_KEY": "not the key"}):
            assert "set PGDBA_BACKUP_KEY to" in backup(fresh, "list", *store.options, environment=fresh.environment(**store.KEYS, **wrong), code=3).err
        with Restored(fresh, *store.options, "--to", "latest", PGDBA_BACKUP_KEY=key, **store.KEYS) as restored:
            assert restored.sql("select count(*) from known")[0] == "2"


@pytest.fixture
def lone(program, folder):
    """An agent as people configure it, with segments of 1 MB, and with the directory `bin` as its PATH."""
    one = Lone(folder)
    os.mkdir(f"{folder}/bin")
    for name in os.listdir("/usr/bin"):
        os.symlink(f"/usr/bin/{name}", f"{folder}/bin/{name}")
    try:
        one.configure(initdb=[{"wal-segsize": "1"}])
        one.agent.environment = {"PATH": f"{folder}/bin"}
        one.agent.start()
        wait_until("it leads", 60, lambda: http(f"http://127.0.0.1:{one.rest}/primary")[0] == 200)
        yield one
    finally:
        one.close()


def by_url(one, *arguments, code=0):
    done = subprocess.run([PROGRAM, "backup", *arguments, "--patroni-url", f"127.0.0.1:{one.rest}"], capture_output=True, text=True,
                          env={"HOME": one.directory})
    assert done.returncode == code, done
    return done.stdout + done.stderr


def test_a_pgbackrest_that_is_missing_or_too_old_is_one_line(lone):
    place, program = f"{lone.directory}/repository", pathlib.Path(lone.directory, "bin", "pgbackrest")
    program.unlink()
    assert "sudo apt-get install pgbackrest" in by_url(lone, "enable", "--repo", place, "--yes", code=1)
    # The real one, shown a control file of a version that it does not know.
    control = bytearray(pathlib.Path(lone.data, "global", "pg_control").read_bytes())
    control[8:12] = (2900).to_bytes(4, "little")
    os.mkdir(f"{lone.directory}/global")
    pathlib.Path(lone.directory, "global", "pg_control").write_bytes(control)
    program.write_text(f'#!/bin/bash\nexec {shutil.which("pgbackrest")} "${{@/--pg1-path=*/--pg1-path={lone.directory}}}"\n')
    program.chmod(0o755)
    (line,) = by_url(lone, "enable", "--repo", place, "--yes", code=3).splitlines()
    assert "does not support PostgreSQL" in line and not os.path.exists(place)


@pytest.mark.timeout(1200)
def test_a_thousand_wal_files_behind(lone):
    def sql(statement):
        return ask(f"host={lone.directory} port={lone.port} user=postgres", statement, 200)

    place = f"{lone.directory}/repository"
    by_url(lone, "enable", "--repo", place, "--yes", "--most-waiting", "2GB")
    os.rename(place, f"{place}.away")
    sql(f"{SWITCH} from generate_series(1, 1000)")
    assert int(sql(WAITING)[0]) >= 1000
    os.rename(f"{place}.away", place)
    sql(SWITCH)
    wait_until("all is archived", 700, lambda: sql(WAITING)[0] == "0", every=1)
    assert "gap" not in by_url(lone, "list")
    by_url(lone, "drill")


@AS_ROOT
def test_three_servers(servers, folder):
    _, *all_three = nodes.three(servers)
    db1, db2, db3 = all_three
    for server in all_three:
        server.command("install", "-d", "-o", "postgres", "/var/lib/backup")
    refused = db2.pgdba("backup", "enable", "--repo", "/var/lib/backup", "--yes", code=3)
    assert "is not shared with the leader" in refused.err and db1.command("ls", "/var/lib/backup").out == ""

    shutil.chown(folder, "postgres")
    made = db2.pgdba("backup", "enable", "--repo", folder, "--yes", "-o", "json", seconds=200)
    assert made.json()["read_from"] != db1.pgdba("status", "-o", "json").json()["leader"], made
    nodes.write(db1)
    next_second()
    timestamp = db1.psql("select clock_timestamp()").out.strip()
    db1.psql("delete from t")
    db3.pgdba("restore", "--to", timestamp, "--as", "scratch", seconds=200)
    assert db3.pgdba("psql", "--name", "scratch", "--", "-Atc", "table t").out == "1\n"
    db3.pgdba("restore", "--to", timestamp, "--in-place", "--confirm", "prod", seconds=200)
    db3.pgdba("down", "--name", "scratch", "--purge", "--yes")
    for server in all_three:
        nodes.write(server)
    assert db1.psql("select count(*) from t").out.strip() == "4"
    db1.pgdba("backup", "drill", seconds=200)


def test_down_deletes_the_files_of_an_interrupted_restore(make_cluster):
    cluster = make_cluster(nodes=1)
    cluster.up()
    enable(cluster)
    name = f"{cluster.name}-copy"
    running = cluster.popen("restore", "--to", "latest", "--as", name, start_new_session=True)
    try:
        directory = next(match[1] for line in running.stderr if (match := re.search(rf"as the new cluster {name} in (\S+)", line)))
        wait_until("the restore has begun", 60, lambda: os.path.exists(f"{directory}/restore/pgbackrest.conf"), every=0.001)
        running.send_signal(signal.SIGSTOP)
        assert "when no restore is running" in cluster.run("down", "--name", name, "--purge", "--yes", code=3).err
        cluster.run("restore", "--to", "latest", "--as", name, "--dry-run", code=3)
    finally:
        os.killpg(running.pid, signal.SIGKILL)
        running.communicate()
    cluster.run("down", "--name", name, "--purge", code=3)
    cluster.run("down", "--name", name, "--purge", "--yes")
    assert not os.path.exists(directory)

    # The same file names do not make a directory the remains of a restore.
    settings = pathlib.Path(directory, "restore/pgbackrest.conf")
    settings.parent.mkdir(parents=True)
    shutil.copy(f"{cluster.primary().data}.pgdba/backup/pgbackrest.conf", settings)
    subprocess.run(["chown", "-R", f"--reference={cluster.primary().data}", directory], check=True)
    try:
        assert "no cluster" in cluster.run("down", "--name", name, "--purge", "--yes", code=2).err
        cluster.run("restore", "--to", "latest", "--as", name, code=3)
        assert settings.exists()
    finally:
        shutil.rmtree(directory, ignore_errors=True)


def kill_restore(cluster, name, *options):
    """Kills a restore that has written its settings, and returns its directory."""
    running = cluster.popen("restore", "--to", "latest", "--as", name, *options, start_new_session=True)
    try:
        directory = next(match[1] for line in running.stderr if (match := re.search(rf"as the new cluster {name} in (\S+)", line)))
        wait_until("the restore has begun", 60, lambda: os.path.exists(f"{directory}/restore/pgbackrest.conf"), every=0.001)
    finally:
        os.killpg(running.pid, signal.SIGKILL)
        running.communicate()
    return pathlib.Path(directory)


def test_a_restore_is_repeated_after_a_kill_during_its_first_write(make_cluster):
    cluster = make_cluster(nodes=1)
    cluster.up()
    enable(cluster)
    name = f"{cluster.name}-copy"
    restore, purge = ("restore", "--to", "latest", "--as", name), ("down", "--name", name, "--purge", "--yes")

    def kill_early():
        directory = kill_restore(cluster, name)
        for path in (*directory.iterdir(), *directory.glob("restore/*")):
            if str(path.relative_to(directory)) not in ("lock", "restore", "restore/pgbackrest.conf"):
                subprocess.run(["rm", "-rf", path], check=True)
        (directory / "restore/pgbackrest.conf").rename(directory / "restore/pgbackrest.conf.1234.tmp")
        return directory

    directory = kill_early()
    try:
        for foreign in (directory / "notes", directory / "restore/notes"):
            foreign.touch()
            cluster.run(*purge, code=2)
            cluster.run(*restore, code=3)
            foreign.unlink()
        cluster.run(*purge)
        assert not directory.exists()

        directory.mkdir(mode=0o700)
        (directory / "dump.sql.tmp").touch()
        subprocess.run(["chown", "-R", f"--reference={cluster.primary().data}", directory], check=True)
        assert "is not empty" in cluster.run(*restore, code=3).err
        shutil.rmtree(directory)

        kill_early()
        assert "would delete the files of an unfinished restore" in str(cluster.run(*restore, "--dry-run", "-o", "json").json())
        assert (directory / "restore/pgbackrest.conf.1234.tmp").exists()
        cluster.run(*restore, seconds=200)
        cluster.run(*purge)
    finally:
        cluster.run(*purge, code=None)
        shutil.rmtree(directory, ignore_errors=True)


def test_a_link_to_an_unfinished_restore_does_not_make_a_directory_one(make_cluster):
    cluster = make_cluster(nodes=1)
    cluster.up()
    enable(cluster)
    name = f"{cluster.name}-copy"
    real, link, other = (pathlib.Path(cluster.base, each) for each in ("real", "link", "other"))
    for directory in (real, other):
        directory.mkdir(mode=0o700)
    link.symlink_to(real)
    (other / "restore").symlink_to(real / "restore")
    (other / "notes").touch()
    subprocess.run(["chown", "-R", f"--reference={cluster.primary().data}", real, other], check=True)
    kill_restore(cluster, name, "--data-dir", str(link))
    restore = ("restore", "--to", "latest", "--as", name, "--data-dir")
    try:
        cluster.run(*restore, str(other), code=3)
        assert (other / "notes").exists() and (real / "restore/pgbackrest.conf").exists()
        cluster.run(*restore, str(real), seconds=200)
    finally:
        cluster.run("down", "--name", name, "--purge", "--yes", code=None)


def test_status_shows_a_backup_that_follows_a_switchover(make_cluster):
    cluster = make_cluster(nodes=2)
    cluster.up()
    enable(cluster)
    for _ in range(3):
        cluster.run("cluster", "switchover", "--yes")
        started = int(time.time())
        backup(cluster)
        assert cluster.run("status", "-o", "json", code=None).json()["backup"]["newest_backup"] >= started


def test_the_export_command_stops_if_the_restored_cluster_is_missing(make_cluster):
    cluster = make_cluster(nodes=1)
    cluster.up()
    enable(cluster)
    name = f"{cluster.name}-copy"
    try:
        restored = cluster.run("restore", "--to", "latest", "--as", name, seconds=200)
    finally:
        cluster.run("down", "--name", name, "--purge", "--yes")
    command = re.search(r"To export one table: (.*) > table.sql", restored.out + restored.err)[1]
    environment = cluster.environment(PATH=f"{os.path.dirname(PROGRAM)}:{os.environ['PATH']}")
    done = subprocess.run(command.replace("pg_dump", "echo"), shell=True, env=environment, capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stdout) == (2, ""), done
