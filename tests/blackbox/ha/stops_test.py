"""Planned stops of a primary: nobody sees an error, and no WAL is missing in the archive afterwards, nor after a crash."""
import os
import pathlib
import shutil

import pytest

from harness import processes
from harness.archive import nothing_is_missing, turn_on
from harness.cluster import fresh_folder
from harness.traffic import traffic
from harness.waiting import wait_until


@pytest.fixture(scope="module")
def archive():
    """A directory that takes a third of a second for each file, and none that it has; nor any while there is a file `closed`."""
    directory = pathlib.Path(fresh_folder())
    os.chmod(directory, 0o777)
    yield directory
    shutil.rmtree(directory, ignore_errors=True)


@pytest.fixture
def archiving(cluster, archive):
    """The shared cluster, whose WAL goes there."""
    command = f"sleep 0.3; test ! -f {archive}/closed && test ! -f {archive}/%f && cp %p {archive}/%f.part && mv {archive}/%f.part {archive}/%f"
    if cluster.primary().sql("show archive_command")[0] != command:
        turn_on(cluster, command)
    return cluster


def fill_segments(node, count):
    """The segments of so many switches; the archive is behind by nearly all of them."""
    node.sql("create table if not exists filler(n int)")
    first = node.sql("select pg_walfile_name(pg_current_wal_lsn())")[0]
    for _ in range(count):
        node.sql("insert into filler values (1)")
        node.sql("select pg_switch_wal()")
    return first


def test_status_names_the_segment_that_the_primary_cannot_archive(archiving, archive):
    """It said "healthy" and nothing else, while the archive got nothing."""
    def said():
        return [text for text in archiving.status(code=None)["warnings"] if "archive_command fails for" in text]
    leader = archiving.primary()
    # The switchover in turn_on() queues files, and the archiver would fail on those first.
    pending = "select count(*) from pg_ls_archive_statusdir() where name like '%.ready'"
    wait_until("the earlier files are archived", 30, lambda: leader.sql(pending)[0] == "0")
    (archive / "closed").touch()
    try:
        first = fill_segments(leader, 1)
        assert first in " ".join(wait_until("status says so", 30, said))
    finally:
        (archive / "closed").unlink()
    fill_segments(leader, 1)
    wait_until("and no longer", 30, lambda: not said())


def test_a_switchover_leaves_no_hole_in_the_archive(archiving, archive):
    """Three of five segments that waited were never archived: the old primary was stopped, and a standby archives nothing."""
    old = archiving.primary()
    with traffic(archiving, "switchover with WAL to archive") as journal:
        first = fill_segments(old, 8)
        archiving.run("cluster", "switchover", "--name", archiving.name, "--yes")
        assert archiving.primary() is not old
        journal.settle()
        assert journal.errors() == [] and journal.refusals == 0
    nothing_is_missing(archiving, archive, first)
    archiving.wait_healthy()


def test_a_crash_leaves_no_hole_in_the_archive(archiving, archive):
    old = archiving.primary()
    first = fill_segments(old, 8)
    archiving.act("kill", old.name)
    assert archiving.primary() is not old
    archiving.run("start", "--name", archiving.name)
    nothing_is_missing(archiving, archive, first)
    archiving.wait_healthy()


@pytest.mark.timeout(480)
@pytest.mark.parametrize("verb", ["kill", "stop"])
def test_the_new_primarys_agent_archives_what_a_lost_one_left(archiving, archive, verb):
    """The old primary never returns. Its successor looks into the archive once a minute, and acts at the second look."""
    archiving.run("cluster", "config", "set", f"postgresql.parameters.restore_command=cp {archive}/%f %p", "--name", archiving.name, "--yes")
    old = archiving.primary()
    wait_until("the standbys can ask the archive", 20, lambda: all(node.sql("show restore_command")[0] for node in archiving.replicas()))
    first = fill_segments(old, 2)
    wait_until("the archive has one of them", 30, lambda: first in os.listdir(archive))
    closed = archive / "closed"
    closed.touch()
    fill_segments(old, 5)
    archiving.act(verb, old.name)
    assert archiving.primary() is not old
    closed.unlink()
    nothing_is_missing(archiving, archive, first, seconds=180)
    assert old.agent() is None
    archiving.run("start", "--name", archiving.name)
    archiving.wait_healthy()


@pytest.mark.timeout(480)
def test_an_archive_command_of_half_a_minute_gets_everything(archiving, archive):
    """A former primary goes on archiving for less than one such file takes."""
    usual = archiving.primary().sql("show archive_command")[0]

    def use(command):
        archiving.run("cluster", "config", "set", f"postgresql.parameters.archive_command={command}", "--name", archiving.name, "--yes")
        wait_until("all members have it", 20, lambda: all(node.sql("show archive_command")[0] == command for node in archiving.nodes.values()))

    use(usual.replace("sleep 0.3", "sleep 35"))
    try:
        old = archiving.primary()
        first = fill_segments(old, 2)
        archiving.run("cluster", "switchover", "--name", archiving.name, "--yes")
        assert archiving.primary() is not old
        archiving.wait_healthy()
        nothing_is_missing(archiving, archive, first, seconds=300)
    finally:
        use(usual)


def test_the_stop_of_a_leaders_agent_costs_no_error_and_no_wal(archiving, archive):
    """A reboot after an update: the poolers were not asked to hold, so that transactions in flight failed."""
    old = archiving.primary()
    with traffic(archiving, "stop of the leader with WAL to archive") as journal:
        first = fill_segments(old, 8)
        archiving.act("stop", old.name)
        assert archiving.primary() is not old
        journal.settle()
        assert journal.errors() == [] and journal.refusals == 0
        archiving.run("start", "--name", archiving.name)
    nothing_is_missing(archiving, archive, first)


def test_a_restart_right_after_a_change_puts_it_in_force(cluster):
    """The two commands that the manual gives for archive_mode and its like, with no pause in between."""
    value = "2kB" if cluster.primary().sql("show track_activity_query_size")[0] != "2kB" else "4kB"
    cluster.run("cluster", "config", "set", f"postgresql.parameters.track_activity_query_size={value}", "--name", cluster.name, "--yes")
    cluster.run("cluster", "restart", "--pending", "--name", cluster.name, "--yes", seconds=90)
    cluster.wait_healthy()
    assert {node.name: node.sql("show track_activity_query_size")[0] for node in cluster.nodes.values()} == dict.fromkeys(cluster.nodes, value)


@pytest.mark.parametrize("lock_expires", [False, True])
def test_an_agent_ends_in_pause_and_leaves_postgres_alone(cluster, lock_expires):
    """It ignored SIGTERM until the pause was over. Its successor lacked the lock, so `resume` stopped the primary."""
    leader = cluster.primary()
    cluster.run("cluster", "pause", "--name", cluster.name)
    try:
        agent, postmaster = leader.agent(), leader.postmaster()
        with processes.paused(cluster.supervisor().pid):
            agent.send(15)
            wait_until("the agent has ended", 30, lambda: not agent.alive())
            if lock_expires:
                wait_until("the lock has expired", 60, lambda: not cluster.etcdctl("get", f"/service/{cluster.name}/leader").strip())
            assert postmaster.alive() and leader.is_primary()
        cluster.run("start", "--name", cluster.name)
        wait_until("the next agent holds the lock", 30, lambda: leader.rest("/primary")[0] == 200)
    finally:
        cluster.run("start", "--name", cluster.name)
        cluster.run("cluster", "resume", "--name", cluster.name, "--yes")
    cluster.wait_healthy()
    assert postmaster.alive() and cluster.primary() is leader
