"""Full disks in a cluster with replicas."""
import contextlib
import os
import pathlib
import re
import shutil
import signal
import subprocess

import pytest

from harness.upgrades import programs
from harness.waiting import TimedOut, wait_until

MB = 1 << 20
pytestmark = [pytest.mark.timeout(240), pytest.mark.skipif(os.geteuid() != 0, reason="needs root to mount a file system")]


@pytest.fixture
def with_small_disks(make_cluster):
    """with_small_disks(nodes, *options) returns a healthy cluster in which each member has its own file system."""
    with contextlib.ExitStack() as cleanup:
        def make(nodes, *options):
            cluster = make_cluster(nodes=nodes)
            cluster.up(*options)
            cluster.down()
            for node in cluster.nodes.values():
                saved = shutil.move(node.folder, node.folder + ".saved")
                os.mkdir(node.folder)
                subprocess.run(["mount", "-t", "tmpfs", "-o", "size=400m", "pgdba-test", node.folder], check=True)
                cleanup.callback(subprocess.run, ["umount", "-l", node.folder], check=True)
                subprocess.run(["cp", "-a", saved + "/.", node.folder], check=True)
                shutil.rmtree(saved)
            cleanup.callback(cluster.down)
            cleanup.callback(lambda: print(cluster.describe()))
            cluster.up()
            cluster.wait_healthy().sql("create table t as select 1 n")
            return cluster
        yield make


@contextlib.contextmanager
def filled(node, leaving):
    filler = pathlib.Path(node.folder, "filler")
    with filler.open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(node.folder).free - leaving)
    try:
        yield
    finally:
        filler.unlink()


def server_log(node):
    return pathlib.Path(node.folder, "log", "postgresql.log").read_text()


def agent_log(node):
    return pathlib.Path(node.folder, "log", "patroni.log").read_text()


def panics(node):
    return server_log(node).count("PANIC:")


def write_until_panic(node, record_size, seconds=60):
    before = panics(node)

    def has_panicked():
        if panics(node) > before:
            return True
        node.sql(f"select pg_logical_emit_message(true, 'test', repeat('x', {record_size}))")
        return False
    wait_until("PostgreSQL has no space for WAL", seconds, has_panicked)


def wait_for_writes(cluster):
    wait_until("a commit succeeds", 30, lambda: cluster.primary().sql("update t set n = 2 returning n")[0] == "2")


def assert_no_gap_was_requested(node):
    start, timeline = re.findall(r"started streaming WAL from primary at 0/(\S+) on timeline ([2-9])", server_log(node))[0]
    history = pathlib.Path(node.data, "pg_wal", f"{int(timeline):08X}.history").read_text()
    assert int(start, 16) <= int(re.findall(r"\t0/(\S+)", history)[-1], 16)
    assert "is ahead of the" not in server_log(node)


def test_a_single_member_returns_after_restarts_with_little_space(with_small_disks):
    cluster = with_small_disks(1)
    primary = cluster.primary()
    with filled(primary, leaving=6 * MB):
        write_until_panic(primary, MB)
        # A restart with a sparse segment would succeed, and these writes would then fail within that segment.
        with contextlib.suppress(TimedOut):
            write_until_panic(primary, MB, seconds=10)
    wait_for_writes(cluster)


@pytest.mark.parametrize(("version", "nodes", "record_size"), [(15, 2, 3 * MB), (15, 3, 3 * MB), (18, 3, 3 * MB), (18, 3, 40 * MB)])
def test_standbys_follow_when_the_last_segment_ends_within_a_record(with_small_disks, version, nodes, record_size):
    cluster = with_small_disks(nodes, "--pg-bin-dir", programs(version))
    primary = cluster.primary()
    with filled(primary, leaving=22 * MB):
        write_until_panic(primary, record_size)
        wait_until("another member is the primary", 30, lambda: cluster.primary() is not primary)
        if nodes > 2:
            wait_for_writes(cluster)
    cluster.wait_healthy()
    wait_for_writes(cluster)


def test_a_former_primary_streams_the_new_timeline_without_a_gap(with_small_disks):
    cluster = with_small_disks(3)
    primary = cluster.primary()
    with filled(primary, leaving=6 * MB):
        write_until_panic(primary, 3 * MB)
        wait_until("another member is the primary", 30, lambda: cluster.primary() is not primary)
        wait_for_writes(cluster)
        cluster.primary().sql("select pg_switch_wal()")
        wait_for_writes(cluster)
    cluster.wait_healthy()
    assert_no_gap_was_requested(primary)


def test_discarding_an_empty_timeline_leaves_no_gap(with_small_disks):
    cluster = with_small_disks(3)
    member = cluster.primary()
    wal = pathlib.Path(member.data, "pg_wal")
    with filled(member, leaving=6 * MB):
        write_until_panic(member, 3 * MB)
        wait_until("the repair has begun", 30, (wal / "00000002.history").exists)
        cluster.act("kill", member.name)
    # These are the files of an interrupted promotion at the same position as the leader's.
    history = (wal / "00000002.history").rename(wal / "00000003.history")
    number, offset = divmod(int(re.search(r"\t0/(\S+)", history.read_text())[1], 16), 16 * MB)
    segment = wal / f"00000003{number:016X}"
    segment.write_bytes((wal / f"00000001{number:016X}").read_bytes()[:offset].ljust(16 * MB, b"\0"))
    shutil.chown(segment, wal.owner())
    wait_for_writes(cluster)
    cluster.primary().sql("select pg_switch_wal()")
    wait_for_writes(cluster)

    cluster.act("start", member.name)
    cluster.wait_healthy()
    assert "removing unused timeline history files" in agent_log(member)
    assert_no_gap_was_requested(member)


def test_a_standby_does_not_start_unprepared_while_the_leader_is_unreachable(with_small_disks):
    cluster = with_small_disks(3)
    primary = cluster.primary()
    with filled(primary, leaving=6 * MB):
        write_until_panic(primary, 3 * MB)
        wait_until("another member is the primary", 30, lambda: cluster.primary() is not primary)
        wait_for_writes(cluster)
        postmaster = cluster.primary().postmaster()
        wait_until("a start has failed", 30, lambda: "No space left" in primary.rest("/patroni")[1])
        postmaster.send(signal.SIGSTOP)
        try:
            wait_until("the start is refused", 15, lambda: "while requesting the history" in primary.rest("/patroni")[1])
        finally:
            postmaster.send(signal.SIGCONT)
    cluster.wait_healthy()
    assert_no_gap_was_requested(primary)


@pytest.mark.parametrize("version", [15, 18])
def test_a_standby_that_started_before_the_promotion_is_restarted(with_small_disks, version):
    cluster = with_small_disks(3, "--pg-bin-dir", programs(version))
    primary, replicas = cluster.primary(), cluster.replicas()
    with filled(replicas[0], leaving=6 * MB), filled(replicas[1], leaving=6 * MB), filled(primary, leaving=6 * MB):
        write_until_panic(primary, 3 * MB)
        wait_until("the former primary runs as a standby", 30, lambda: "ready to accept read-only" in server_log(primary).rpartition("PANIC:")[2])
    cluster.wait_healthy()
    wait_for_writes(cluster)
    assert_no_gap_was_requested(primary)
    assert server_log(primary).rpartition("PANIC:")[2].count("received fast shutdown request") == 1


@pytest.mark.parametrize("fresh_copy", [False, True])
def test_a_member_with_a_gap_is_not_elected(with_small_disks, tmp_path, fresh_copy):
    cluster = with_small_disks(2)
    standby, (leader,) = cluster.primary(), cluster.replicas()
    assert standby.rest("/config", "PATCH", {"synchronous_mode_strict": True})[0] == 200
    saved = tmp_path / "data"
    with filled(standby, leaving=6 * MB):
        write_until_panic(standby, 3 * MB)
        wait_until("the repair has begun", 30, pathlib.Path(standby.data, "pg_wal", "00000002.history").exists)
        cluster.act("kill", standby.name)
        subprocess.run(["cp", "-a", standby.data, saved], check=True)
    cluster.act("start", standby.name)
    assert cluster.wait_healthy() is leader
    leader.sql("select pg_switch_wal()")
    segment = leader.sql("update t set n = 42 returning pg_walfile_name(pg_current_wal_insert_lsn())")[0]
    cluster.act("kill", standby.name)
    cluster.act("kill", leader.name)
    # These are the files of a standby that has acknowledged the commit without the timeline's first segment.
    subprocess.run(["cp", "-a", segment, "00000002.history", saved / "pg_wal"], cwd=standby.data + "/pg_wal", check=True)
    if fresh_copy:
        (saved / "pgdba.novote").write_text("a whole copy of a leader's data, which no leader has confirmed yet\n")
        shutil.chown(saved / "pgdba.novote", saved.owner())
    shutil.rmtree(standby.data)
    subprocess.run(["cp", "-a", saved, standby.data], check=True)

    cluster.act("start", standby.name)
    wait_until("the gap is found", 30, lambda: "local WAL has a gap" in agent_log(standby) or "selected new timeline" in server_log(standby))
    with pytest.raises(TimedOut):
        wait_until("it is promoted", 15, lambda: "selected new timeline" in server_log(standby))
    assert "this member does not vote" in standby.rest("/patroni")[1]
    assert not pathlib.Path(standby.data, "pg_wal", segment).exists(), "it would be replayed even if a failover abandoned it"
    assert pathlib.Path(standby.data, "pg_wal/archive_status", segment + ".partial.done").exists(), "it could block the archiver"
    cluster.act("start", leader.name)
    assert cluster.wait_healthy().sql("select n from t") == ("42",)
    wait_until("the standby has the commit", 10, lambda: standby.sql("select n from t") == ("42",))


@pytest.mark.parametrize("record_size", [200, 3 * MB])
def test_a_standby_that_streamed_an_incomplete_record_leaves_no_gap(with_small_disks, record_size):
    cluster = with_small_disks(3)
    primary, replicas = cluster.primary(), cluster.replicas()
    with filled(replicas[0], leaving=6 * MB), filled(replicas[1], leaving=6 * MB):
        primary.sql(f"select count(pg_logical_emit_message(true, 'test', repeat('x', {record_size}))), set_config('synchronous_commit', 'local', false)"
                    f" from generate_series(1, {36 * MB // record_size})", seconds=30)
        wait_until("both replicas lack space", 30, lambda: all("No space left" in server_log(node) for node in replicas))
        cluster.act("kill", primary.name)
    wait_for_writes(cluster)
    standby, = (node for node in replicas if not node.is_primary())
    assert panics(standby) == 0
    assert "past the fork" not in agent_log(standby)


def test_recycled_segments_of_an_incomplete_record_are_not_a_gap(with_small_disks):
    cluster = with_small_disks(3)
    primary, replicas = cluster.primary(), cluster.replicas()
    with filled(replicas[0], leaving=22 * MB), filled(replicas[1], leaving=22 * MB):
        primary.sql(f"select pg_logical_emit_message(true, 'test', repeat('x', {60 * MB})), set_config('synchronous_commit', 'local', false)", seconds=30)
        wait_until("both replicas lack space", 30, lambda: all("No space left" in server_log(node) for node in replicas))
        cluster.act("kill", primary.name)
    wait_for_writes(cluster)
    cluster.act("start", primary.name)
    cluster.act("kill", cluster.wait_healthy().name)
    wait_for_writes(cluster)
    assert not any("has a gap" in agent_log(node) for node in cluster.nodes.values())


@pytest.mark.parametrize("event", ["crash", "stop"])
def test_a_replica_without_space_is_not_chosen(with_small_disks, event):
    cluster = with_small_disks(3)
    primary = cluster.primary()
    full, other = cluster.replicas()
    switchover = ["cluster", "switchover", "--name", cluster.name, "--yes", "--timeout", 15]
    with filled(full, leaving=0):
        wait_until("the member reports its disk", 30, lambda: "disk is full" in full.rest("/patroni")[1])
        refusal = cluster.run(*switchover, "--candidate", full.name, code=None)
        assert refusal.code != 0 and "disk is full" in refusal.err and cluster.primary() is primary, refusal
        if event == "crash":
            primary.postmaster().kill()
        else:
            primary.agent().send(signal.SIGTERM)
        wait_until("the other replica is the primary", 10, other.is_primary)
    cluster.wait_healthy()
