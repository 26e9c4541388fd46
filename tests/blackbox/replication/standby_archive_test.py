"""The promotion of a standby cluster (b1, b2) that reads the WAL archive of a1."""
import contextlib
import os
import pathlib
import subprocess

import psycopg
import pytest

from harness.agents import BIN
from harness.cluster import PROGRAM
from harness.commands import pgdba
from harness.servers import http
from harness.waiting import stays, wait_until


def create_with_archive(clusters):
    """b1 leads b2, and reads only the archive of a1. Returns a function that writes a row there and returns the archived segment."""
    archive = clusters.site.make("archive")
    command = f"cp %p {archive}/.%f && mv {archive}/.%f {archive}/%f"
    clusters.create("a1", postgresql={"parameters": {"archive_mode": "on", "archive_command": command}})

    def write_and_archive():
        clusters.write("a1")
        segment = clusters.site.sql("a1", "select pg_walfile_name(pg_switch_wal())")[0]
        wait_until("the segment is archived", 60, lambda: os.path.exists(f"{archive}/{segment}"))
        return pathlib.Path(archive, segment)

    wait_until("the replication role exists", 60, lambda: clusters.site.sql("a1", "select to_regrole('replicator') is not null")[0] == "t")
    clusters.site.make("b1")
    clusters.site.run(f"{BIN}/pg_basebackup", "-h", "127.0.0.1", "-p", clusters.site.ports["a1"], "-U", "postgres", "-D", clusters.site.data("b1"),
                      "--checkpoint=fast", "--wal-method=none", "--no-sync")
    clusters.create("b1", "b2", standby_cluster={"restore_command": f"cp {archive}/%f %p"})
    write_and_archive()
    wait_until("the row arrives", 60, lambda: clusters.content("b2") == ["1"])
    return write_and_archive


def test_clusters_that_share_only_an_archive_swap_roles(clusters):
    """The segment with the shutdown checkpoint was not archived, so the promoted cluster forked before the end of the demoted one."""
    create_with_archive(clusters)
    archive = os.path.join(clusters.site.directory, "archive")
    slow = f"sleep 1 && test ! -e {archive}/%f && cp %p {archive}/.%f && mv {archive}/.%f {archive}/%f"
    for name in ("a1", "b1"):
        clusters.configure(name, postgresql={"parameters": {"archive_mode": "on", "archive_command": slow}})
    wait_until("a restart is pending", 30, lambda: clusters.site.status("b1").get("pending_restart"))
    clusters.send("b1", "POST", "restart", {})

    for old, new, followers in (("a1", "b1", ["a1"]), ("b1", "a1", ["b1", "b2"])):
        clusters.write(old)
        demoted = pgdba(clusters.site, "cluster", "config", "set", "--yes", f"standby_cluster.restore_command=cp {archive}/%f %p", url=clusters.url(old, ""),
                        seconds=200)
        assert "may not be archived" not in demoted.err
        clusters.configure(new, standby_cluster=None)
        clusters.wait_role("primary", new)
        assert "commits may be missing" not in str(clusters.site.status(new))
        clusters.write(new)
        clusters.site.sql(new, "select pg_switch_wal()")
        for name in followers:
            wait_until(f"{name} has all rows", 60, lambda: clusters.content(name) == [str(n + 1) for n in range(clusters.rows)])
    assert clusters.copies("a1") == clusters.copies("b1") == {"clones": 0, "rewinds": 0}


def test_a_new_standby_leader_reads_the_archive(clusters):
    """PostgreSQL 13 cannot reload restore_command, so the cluster was promoted without the archived commits."""
    write_and_archive = create_with_archive(clusters)
    clusters.kill("b1")
    clusters.wait_role("leader", "b2")
    write_and_archive()
    clusters.configure("b2", standby_cluster=None)
    clusters.wait_role("primary", "b2")
    assert clusters.content("b2") == ["1", "2"]


def test_a_cluster_replays_its_archive_to_the_end_before_it_is_promoted(clusters):
    write_and_archive = create_with_archive(clusters)
    clusters.configure("b1", standby_cluster={"recovery_min_apply_delay": "1h"})
    wait_until("the delay is set", 30, lambda: clusters.site.sql("b1", "show recovery_min_apply_delay")[0] == "1h")
    for _ in range(3):
        write_and_archive()
    stays("replay is delayed", 1, lambda: clusters.content("b1") == ["1"])
    clusters.configure("b1", standby_cluster=None)
    clusters.wait_role("primary", "b1")
    assert clusters.content("b1") == ["1", "2", "3", "4"]
    clusters.replicates("b1", "b2")


@pytest.mark.parametrize("obstacle", ["apply delay", "reader"])
def test_blocked_replay_is_not_mistaken_for_a_stalled_archive(clusters, obstacle):
    write_and_archive, site = create_with_archive(clusters), clusters.site
    delay = {"recovery_min_apply_delay": "1h"} if obstacle == "apply delay" else {}
    clusters.configure("b1", postgresql={"recovery_conf": delay, "parameters": {"max_standby_archive_delay": -1}})
    wait_until("the settings are loaded", 30, lambda: site.sql("b1", "show max_standby_archive_delay")[0] == "-1")
    with contextlib.closing(psycopg.connect(site.conninfo("b1"))) as reader:
        if obstacle == "reader":
            reader.execute("table t")
            site.sql("a1", "alter table t add m int")
        for number in range(3):  # more WAL than recovery reads ahead
            site.sql("a1", f"create table filler{number} as select generate_series(1, 30000)")
            write_and_archive()
        wait = "select wait_event from pg_stat_activity where backend_type = 'startup'"
        wait_until("replay is blocked", 30, lambda: site.sql("b1", wait)[0] in ("relation", "RecoveryApplyDelay"))
        assert "commits may be missing" not in promote(clusters, "b1")
    assert clusters.content("b1") == ["1", "2", "3", "4"]


@pytest.mark.parametrize("survivor", ["b1", "b2"])
def test_an_agent_that_starts_during_a_promotion_reads_the_archive(clusters, survivor):
    write_and_archive, site = create_with_archive(clusters), clusters.site
    command = set_restore_command(clusters, "false")
    if survivor == "b2":  # only the term can tell it the command
        clusters.kill("b2")
        set_restore_command(clusters, command)
    clusters.configure("b1", pause=True)
    clusters.configure("b1", standby_cluster={"restore_command": command})  # a paused leader does not record it in the term
    clusters.configure("b1", standby_cluster=None)
    for name in {"b1": ("b2", "b1"), "b2": ("b1",)}[survivor]:
        copy = pathlib.Path(site.data(name), "patroni.dynamic.json")
        wait_until(f"{name} has stored the configuration", 30, lambda: "standby_cluster" not in copy.read_text())
        clusters.kill(name)
    write_and_archive()
    clusters.start(survivor)
    wait_until("the agent answers", 30, lambda: http(clusters.url(survivor, "config"))[0] == 200)
    clusters.configure(survivor, pause=None)
    clusters.wait_role("primary", survivor)
    assert clusters.content(survivor) == ["1", "2"]


@pytest.mark.parametrize("command", ["{} && sleep 5", "sleep 1; {}"], ids=["download", "every call"])
def test_a_promotion_waits_for_a_slow_archive(clusters, command):
    write_and_archive = create_with_archive(clusters)
    set_restore_command(clusters, command)
    for _ in range(3):
        write_and_archive()
    assert "commits may be missing" not in promote(clusters, "b1")
    assert clusters.content("b1") == ["1", "2", "3", "4"]


def test_a_promotion_reads_the_archive_again_after_a_pause(clusters):
    write_and_archive = create_with_archive(clusters)
    set_restore_command(clusters, "sleep 2; {}")
    clusters.configure("b1", standby_cluster=None)
    interval = "show wal_retrieve_retry_interval"
    wait_until("the archive counts as slow", 30, lambda: clusters.site.sql("b1", interval)[0] == "30s")
    clusters.configure("b1", pause=True)
    waits = "select count(*) from pg_stat_activity where wait_event = 'RecoveryRetrieveRetryInterval'"
    wait_until("PostgreSQL waits for its next attempt", 30, lambda: clusters.site.sql("b1", waits)[0] == "1")
    write_and_archive()
    clusters.configure("b1", pause=None)
    clusters.wait_role("primary", "b1")
    assert clusters.content("b1") == ["1", "2"]


def test_a_promotion_warns_when_it_abandons_the_archive(clusters):
    create_with_archive(clusters)
    clusters.configure("b1", standby_cluster={"restore_command": "touch ../stalled; sleep 100; false"})
    wait_until("the command runs", 30, lambda: os.path.exists(f"{clusters.site.data('b1')}/../stalled"))
    assert "commits may be missing" in promote(clusters, "b1")


def promote(clusters, leader):
    """Returns the messages of the command."""
    done = subprocess.run([PROGRAM, "cluster", "promote", "--yes", "--patroni-url", clusters.url(leader, "")], capture_output=True, text=True, timeout=200)
    assert done.returncode == 0, done
    return done.stderr


def set_restore_command(clusters, template):
    """Returns the previous command, which also replaces {} in the template."""
    (previous,) = clusters.site.sql("b1", "show restore_command")
    command = template.format(previous)
    clusters.configure("b1", standby_cluster={"restore_command": command})
    wait_until("the command is loaded", 30, lambda: clusters.site.sql("b1", "show restore_command") == (command,))
    return previous


def wait_for_warning(clusters, name):
    wait_until(f"{name} warns", 30, lambda: "commits may be missing" in str(clusters.site.status(name)))


@pytest.mark.parametrize("fault", ["damaged segment", "damaged record", "missing segment", "skipped timeline"])
def test_a_promotion_warns_of_wal_that_replay_cannot_reach(clusters, fault):
    write_and_archive = create_with_archive(clusters)
    copy = set_restore_command(clusters, "false")
    segment = write_and_archive()
    if fault == "damaged segment":
        segment.write_bytes(bytes(segment.stat().st_size))
    elif fault == "damaged record":
        with segment.open("r+b") as file:
            file.seek(len(file.read().rstrip(b"\0")) - 40)  # the record before the switch
            file.write(b"damaged")
    elif fault == "missing segment":
        write_and_archive()
        segment.unlink()
    else:
        segment.with_name("00000003.history").write_text("1\t0/F000000\tno recovery target specified\n")
    set_restore_command(clusters, copy)
    assert "commits may be missing" in promote(clusters, "b1")
    clusters.site.said("b1", "which was not replayed")
    clusters.replicates("b1", "b2")
    clusters.site.agents["b1"].stop()
    wait_for_warning(clusters, "b2")


def test_a_promotion_does_not_warn_if_the_archive_ends_within_a_record(clusters):
    write_and_archive = create_with_archive(clusters)
    copy = set_restore_command(clusters, "false")
    clusters.write("a1")
    clusters.site.sql("a1", "select pg_logical_emit_message(false, 'filler', repeat('x', 17000000))")
    write_and_archive().unlink()
    set_restore_command(clusters, copy)
    assert "commits may be missing" not in promote(clusters, "b1")
    assert clusters.content("b1") == ["1", "2"]


def test_a_stalled_archive_does_not_block_a_server_that_starts(clusters):
    create_with_archive(clusters)
    clusters.kill("b2")
    set_restore_command(clusters, "sleep 300; {}")
    clusters.configure("b1", standby_cluster=None)
    clusters.kill("b1")
    clusters.start("b1")
    clusters.wait_role("primary", "b1")
    wait_for_warning(clusters, "b1")
    assert clusters.content("b1") == ["1"]


def test_restored_wal_counts_as_lag_if_the_leader_fails_during_the_promotion(clusters):
    write_and_archive, site = create_with_archive(clusters), clusters.site
    flags = pathlib.Path(site.make("flags"))
    clusters.kill("b2")
    clusters.configure("b1", postgresql={"pre_promote": f"sh -c 'mkdir {flags}/promoting || exit 0; sleep 60'"})
    set_restore_command(clusters, f"until test -e {flags}/open; do sleep 0.1; done; {{}}")
    write_and_archive()
    clusters.configure("b1", standby_cluster=None)
    site.said("b1", "replaying the remaining WAL")
    (flags / "open").touch()
    wait_until("the hook runs", 60, (flags / "promoting").exists)
    clusters.kill("b1")
    clusters.start("b2")
    site.said("b2", "replication lag is too high")
    clusters.start("b1")
    assert clusters.content(clusters.first_with_role("primary", "b1", "b2")) == ["1", "2"]
