"""The checks that `status` shares with `doctor`, and conditions that neither may report."""
import os
import subprocess

import pytest

from harness.commands import configure, pgdba
from harness.lone import Lone
from harness.replication import write_segments
from harness.waiting import stays, wait_until


def findings(cluster):
    return cluster.run("doctor", cluster.name, "--json", code=None).json()["findings"]


@pytest.fixture
def lone_on_a_small_disk(program, folder):
    disk = os.path.join(folder, "disk")
    os.makedirs(disk)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=700m,mode=0777", "pgdba-test", disk], check=True)
    one = Lone(folder, data=os.path.join(disk, "data"))
    try:
        one.configure()
        one.agent.start()
        yield one, disk
    finally:
        one.close()
        subprocess.run(["umount", "-l", disk], check=True)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root to mount a file system")
def test_a_full_disk_is_a_problem(program, folder, lone_on_a_small_disk):
    """Inserts failed, and `status --check` said OK."""
    one, disk = lone_on_a_small_disk

    def run(*words):
        return subprocess.run(words, capture_output=True, text=True, timeout=30, env={"HOME": folder, "PATH": os.environ["PATH"], "PGPASSWORD": "Super1"})

    def report(*words):
        return pgdba(one, *words, "--timeout", "10", code=None, seconds=30, PGPASSWORD="Super1")

    def sql(statement):
        return run("psql", "-XAtq", "-h", folder, "-p", str(one.port), "-U", "postgres", "-c", statement)

    wait_until("a table", 60, lambda: sql("create unlogged table t (x int)").returncode == 0)
    wait_until("status is OK", 60, lambda: report("status", "--check").code == 0)
    filler = os.path.join(disk, "filler")
    with open(filler, "wb") as file:
        space = os.statvfs(disk)
        os.posix_fallocate(file.fileno(), 0, space.f_bavail * space.f_frsize - (1 << 20))
    assert "could not extend file" in sql("insert into t select generate_series(1, 1000000)").stderr
    wait_until("the agent reports it for the page", 60, lambda: "the data disk is full" in run("curl", "-s", f"http://127.0.0.1:{one.rest}/patroni").stdout)
    wait_until("status reports the disk", 30, lambda: "the disk of one (data) has" in report("status", "--check").out)
    checked = report("status", "--check")
    assert checked.code == 1 and checked.out.count("disk") == checked.out.count("|") == 1
    assert [line.split("\t")[:2] for line in report("doctor", "-o", "tsv").out.splitlines() if "disk" in line] == [["now", "disk"]]
    os.unlink(filler)
    wait_until("status is OK again", 30, lambda: report("status", "--check").code == 0)


def test_paused_replay_a_long_statement_and_idle_time_are_not_problems(cluster):
    leader, paused = cluster.primary(), cluster.replicas()[0]
    paused.sql("select pg_wal_replay_pause()")
    try:
        leader.sql("create table slow as select 1 as x from pg_sleep(6)", 60)

        def healthy():
            report = cluster.status("--timeout", 10)
            return report["healthy"] and [member["stalled"] for member in report["members"]] == [False] * 3
        stays("the cluster is healthy", 15, healthy, every=0.5)
    finally:
        paused.sql("select pg_wal_replay_resume()")


def test_the_slots_of_pgdba_are_not_recommended_for_dropping(cluster):
    """After a bulk load, `status` advised dropping the member slots on the replicas."""
    leader = cluster.primary()
    configure(cluster, "slots.backup.type=physical", "postgresql.parameters.max_slot_wal_keep_size=-1", "postgresql.parameters.max_wal_size=64MB")
    for node in cluster.nodes.values():
        wait_until("the declared slot", 30, lambda: node.sql("select count(*) from pg_replication_slots where slot_name = 'backup'")[0] == "1")
    write_segments(leader, 66)
    end = leader.sql("select pg_current_wal_flush_lsn()")[0]
    for node in cluster.replicas():
        wait_until("the replica has replayed the WAL", 120, lambda: node.sql(f"select pg_last_wal_replay_lsn() >= '{end}'")[0] == "t")
    wait_until("a warning", 30, lambda: "slot backup" in str(cluster.status()["warnings"]))
    stays("no advice to drop a slot", 4, lambda: "pg_drop_replication_slot" not in str(cluster.status()["warnings"]), every=0.5)
    [warning] = [text for text in cluster.status()["warnings"] if "slot" in text]
    assert warning.startswith(f"{leader.name}: replication slot backup is inactive") and "slots.backup=null" in warning
    [finding] = [finding for finding in findings(cluster) if "slot" in finding["text"]]
    assert finding["member"] == leader.name
    cluster.run(*finding["command"].split()[1:], "--yes")
    wait_until("the warning ends", 30, lambda: "slot" not in str(cluster.status()["warnings"]))
