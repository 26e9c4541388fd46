"""A promotion that fails leaves a history file for a timeline without WAL, on that server or on a standby (R6)."""
import json
import os
import pathlib
import signal

import pytest

from harness.commands import switch_over
from harness.journal import Journal
from harness.waiting import wait_until

ABANDONED = json.dumps({"term": 1, "node": "lost", "nonce": "lost/1"})


def write_history_of_timeline_2(data):
    path = pathlib.Path(data, "pg_wal", "00000002.history")
    path.write_text("1\t0/F000000\tno recovery target specified\n")
    path.chmod(0o644)


def abandon_timeline_2(cluster, member):
    """Leaves what `member` has after fetching the history file from a server that was promoted and lost."""
    cluster.etcdctl("put", f"/service/{cluster.name}/pgdba/timeline/2", ABANDONED)
    write_history_of_timeline_2(member.data)


def target_timeline_2(cluster, member):
    """PostgreSQL looks for a newer timeline when its stream ends."""
    abandon_timeline_2(cluster, member)
    os.kill(int(member.sql("select pid from pg_stat_wal_receiver")[0]), signal.SIGTERM)
    log = pathlib.Path(member.folder, "log", "postgresql.log")
    wait_until("timeline 2 is the recovery target", 30, lambda: "new target timeline is 2" in log.read_text())
    cluster.wait_healthy()


def check_all_follow(cluster, leader):
    """No member was copied again, and all of them receive new writes."""
    assert cluster.wait_healthy() is leader
    with Journal(cluster.endpoints) as journal:
        wait_until("writes flow", 30, lambda: journal.count("ok") >= 5)
    journal.verify().check(at_least=5)
    cluster.wait_same_everywhere()
    log = cluster.run("logs", "--name", cluster.name, "-n", "2000").out
    assert "removing unused timeline history files" in log
    assert "running pg_rewind" not in log
    assert "excluding this member from elections" not in log, "this precedes every replacement of existing data"


@pytest.mark.parametrize("state", ["running", "stopped"])
def test_a_replica_follows_the_next_leader(fresh, state):
    member, candidate = fresh.replicas()
    if state == "running":
        target_timeline_2(fresh, member)
        switch_over(fresh, candidate, verify=False)
    else:
        fresh.act("stop", member.name)
        abandon_timeline_2(fresh, member)
        switch_over(fresh, candidate, verify=False)
        fresh.act("start", member.name)
    check_all_follow(fresh, candidate)


def test_replicas_follow_a_member_that_is_promoted_before_that_timeline_begins(fresh):
    candidate = fresh.replicas()[0]
    target_timeline_2(fresh, candidate)
    switch_over(fresh, candidate, verify=False)
    check_all_follow(fresh, candidate)


def test_a_standby_cluster_follows_the_next_remote_primary(clusters):
    clusters.create("a1", "a2")
    clusters.create("b1", "b2", standby_cluster=clusters.source("a1", "a2"))
    clusters.replicates("a1", "b1", "b2")
    clusters.site.etcd.ctl("put", "/service/a/pgdba/timeline/2", ABANDONED)
    for name in ("b1", "b2"):
        write_history_of_timeline_2(clusters.site.sql(name, "show data_directory")[0])
    clusters.send("a1", "POST", "switchover", {"leader": "a1", "candidate": "a2"})
    clusters.wait_role("primary", "a2")
    clusters.replicates("a2", "b1", "b2")
    assert [clusters.copies(name) for name in ("b1", "b2")] == [{"clones": 1, "rewinds": 0}] * 2
