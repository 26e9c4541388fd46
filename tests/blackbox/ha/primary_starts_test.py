"""Transaction ID boundaries (pgdba.starts) and crash reports. PGDBA_POSTGRES_BIN selects the PostgreSQL version."""
import contextlib
import json
import os
import re
import signal

import pytest

from harness.client import Session
from harness.journal import Journal
from harness.waiting import stays, wait_until


@pytest.fixture
def start_cluster(make_cluster):
    def start(**options):
        cluster = make_cluster(**options)
        cluster.up()
        return cluster
    return start


def manage(cluster, *arguments):
    cluster.run("cluster", *arguments, "--name", cluster.name, "--yes")


def starts(node):
    text = node.sql("select current_setting('pgdba.starts')")[0]
    entries = [re.fullmatch(r"([0-9a-z.]+):(\d+|-)", entry).groups() for entry in text.split(",") if text]
    return [(token, None if boundary == "-" else int(boundary)) for token, boundary in entries]


def next_boundary(cluster, before):
    """The first connection that the next primary accepts must show exactly one more start."""
    def changed():
        return [found for found in map(starts, cluster.primaries()) if found != before]
    (after,) = wait_until("a new primary accepts clients", 60, changed, every=0.01)
    assert after[:-1] == before[-7:]
    assert after[-1][0] not in dict(before) and after[-1][1] is not None
    return after[-1][1]


def commit(node):
    return int(node.sql("select pg_current_xact_id(), pg_logical_emit_message(true, 'test', '')")[0])


def connect(node):
    return contextlib.closing(Session(node.cluster.endpoints.conninfo([node.port], name="test"), 10))


def crashed_pid(node):
    members = json.loads(node.rest("/cluster", login=False)[1])["members"]
    return {member["name"]: member["pgdba_crashed_pid"] for member in members}[node.name]


def crash_backend(node):
    with connect(node) as session:
        pid = session.connection.backend_pid
        os.kill(pid, signal.SIGKILL)
    return pid


def test_promotions(start_cluster):
    cluster = start_cluster()
    old = cluster.wait_healthy()
    before, committed = starts(old), commit(old)
    assert len(before) == 1
    # Stopped WAL senders keep the next IDs from the standbys.
    for pid in old.sql("select string_agg(pid::text, ' ') from pg_stat_replication")[0].split():
        os.kill(int(pid), signal.SIGSTOP)
    lost = [int(old.sql("select pg_current_xact_id()")[0]) for _ in range(3)]
    old.postmaster().kill()
    assert committed < next_boundary(cluster, before) <= lost[0]
    new = cluster.primary()
    assert new is not old and crashed_pid(old) == 0
    for _ in lost:
        commit(new)
    assert "committed" in [new.sql(f"select pg_xact_status('{xid}')")[0] for xid in lost]

    # The standbys replay these commits only during the promotion.
    cluster.wait_healthy()
    for replica in cluster.replicas():
        replica.sql("select pg_wal_replay_pause()")
    new.sql("select pg_switch_wal()")
    before, committed = starts(new), max(commit(new) for _ in range(5))
    pid = crash_backend(new)
    boundary = next_boundary(cluster, before)
    assert crashed_pid(new) == pid
    assert committed < boundary <= commit(cluster.primary())
    for replica in cluster.replicas():
        if replica is not new:
            replica.sql("select pg_wal_replay_resume()")

    with Journal(cluster.endpoints):
        for change in (lambda node: manage(cluster, "switchover"), lambda node: node.signal_all(signal.SIGKILL)):
            old = cluster.wait_healthy()
            before, committed = starts(old), commit(old)
            change(old)
            assert committed < next_boundary(cluster, before) <= commit(cluster.primary())

    cluster.wait_healthy()
    replica = cluster.replicas()[0]
    assert starts(replica) == []
    pid = crash_backend(replica)
    wait_until("the replica reports the crash", 30, lambda: crashed_pid(replica) == pid)


def test_starts_in_place(start_cluster):
    cluster = start_cluster(nodes=1)
    node = cluster.primary()
    manage(cluster, "config", "set", "synchronous_mode=quorum")
    before = wait_until("the start is published", 30, lambda: starts(node))
    committed = commit(node)
    node.postmaster().kill()
    assert committed < next_boundary(cluster, before) <= commit(node)

    before, committed = starts(node), commit(node)
    manage(cluster, "restart", node.name)
    assert committed < next_boundary(cluster, before) <= commit(node)
    assert crashed_pid(node) == 0

    before, agent = starts(node), node.agent()
    agent.kill()
    wait_until("the new agent leads", 30, lambda: node.agent().pid != agent.pid and node.rest("/primary")[0] == 200)
    stays("the start is unchanged", 1.5, lambda: starts(node) == before)

    manage(cluster, "config", "set", "synchronous_mode=false")
    wait_until("asynchronous mode has no list", 30, lambda: starts(node) == [])
    wait_until("the key is deleted", 30, lambda: "pgdba/starts" not in cluster.etcdctl("get", "--prefix", "--keys-only", "/"))
    manage(cluster, "config", "set", "synchronous_mode=quorum")
    ((token, boundary),) = wait_until("the list begins again", 30, lambda: starts(node))
    assert token not in dict(before) and boundary is None


@pytest.mark.parametrize("setting", ["log_destination=csvlog", "log_destination=jsonlog", "log_min_messages=panic"])
def test_crash_report_with_other_logging(start_cluster, setting):
    cluster = start_cluster(nodes=1)
    node = cluster.primary()
    for each in ("logging_collector=on", setting):
        node.sql(f"alter system set {each}")
    manage(cluster, "restart", node.name)
    pid = crash_backend(cluster.primary())
    assert wait_until("the crash is reported", 30, lambda: crashed_pid(node)) == (pid if "destination" in setting else -1)
