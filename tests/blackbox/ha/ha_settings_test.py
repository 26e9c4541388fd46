"""Settings that restrict synchronous standbys, elections and shutdowns, and permanent physical slots."""
import json
import signal

import pytest

from harness.commands import log
from harness.replication import replicates, slots, wait_synchronous
from harness.rest import patch, post_switchover, tag
from harness.waiting import stays, wait_until

pytestmark = pytest.mark.timeout(300)


def wait_situation(node, text):
    wait_until(f"{node.name} reports: {text}", 60, lambda: text in json.loads(node.rest("/patroni")[1])["pgdba"]["situation"])


def wal_receiver(node):
    return next(process for process in node.backends() if "walreceiver" in process.command)


def test_a_null_value_in_new_slots_declares_a_physical_slot(fresh):
    primary = fresh.primary()
    fresh.run("cluster", "config", "set", "slots.backup=null", "--name", fresh.name, "--yes")
    assert json.loads(primary.rest("/config")[1])["slots"] == {}
    patch(fresh, {"slots": None})
    primary.sql("select pg_create_physical_replication_slot('backup')")  # it reserves no WAL yet
    assert patch(fresh, {"slots": {"backup": None}})["slots"] == {"backup": None}
    wait_until("it reserves WAL on every node", 60, lambda: all(slots(node).get("backup") for node in fresh.nodes.values()))
    replicates(primary)
    primary.sql("select pg_replication_slot_advance('backup', pg_current_wal_flush_lsn())")
    wait_until("the copies advance", 60, lambda: len({slots(node)["backup"] for node in fresh.nodes.values()}) == 1)
    assert patch(fresh, {"slots": {"backup": None}})["slots"] == {}
    wait_until("it is dropped", 60, lambda: not any("backup" in slots(node) for node in fresh.nodes.values()))


def test_a_lagging_synchronous_standby_is_replaced(fresh):
    primary, (last, first) = fresh.primary(), fresh.replicas()
    tag(last, nofailover=True, sync_priority=5)
    patch(fresh, {"synchronous_mode": True, "maximum_lag_on_syncnode": 100000, "postgresql": {"parameters": {"wal_sender_timeout": 0}}})
    wait_synchronous(fresh, first.name)
    assert primary.sql("show synchronous_standby_names")[0] == f'"{first.name}"'
    receiver = wal_receiver(first)
    receiver.send(signal.SIGSTOP)
    try:
        primary.sql("create table big as select generate_series(1, 10000)", 60)
        wait_until("etcd names the other standby", 60, lambda: last.rest("/sync")[0] == 200 and first.rest("/sync")[0] == 503)
    finally:
        receiver.send(signal.SIGCONT)
    wait_synchronous(fresh, first.name)


def test_check_timeline_excludes_a_member_that_missed_a_promotion(fresh):
    patch(fresh, {"synchronous_mode": False, "check_timeline": True, "maximum_lag_on_failover": "1GB"})
    primary, (successor, stale) = fresh.primary(), fresh.replicas()
    fresh.act("stop", stale.name, wait=True)
    post_switchover(primary, successor)
    wait_until("the history is written", 30, lambda: json.loads(successor.rest("/history")[1]))
    fresh.act("kill", primary.name)
    fresh.act("kill", successor.name)
    fresh.act("start", stale.name)
    wait_situation(stale, "check_timeline")
    stays("it is not promoted", 2, lambda: not stale.is_primary())
    fresh.run("cluster", "config", "set", "check_timeline=false", "--name", fresh.name, "--yes")
    assert fresh.primary() is stale


def test_primary_race_backoff_waits_while_wal_arrives(fresh):
    patch(fresh, {"primary_race_backoff": 200, "failure_timeout": 0})
    primary, replicas = fresh.primary(), fresh.replicas()
    key = next(key for key in fresh.etcdctl("get", "", "--prefix", "--keys-only").split() if key.endswith(fresh.name + "/leader"))
    primary.agent().send(signal.SIGSTOP)  # it would reacquire the lock; the guardian stops PostgreSQL at the deadline
    fresh.etcdctl("del", key)

    def postponed():
        primary.sql("select pg_logical_emit_message(true, 'test', 'x')")
        return all("seconds until leader race" in node.rest("/patroni")[1] for node in replicas)

    try:
        wait_until("the replicas postpone the election", 30, postponed)
        wait_until("an election once no WAL arrives", 90, lambda: any(node.is_primary() for node in replicas))
    finally:
        primary.agent().send(signal.SIGCONT)
    assert "wal position moved since last heart beat loop" in log(fresh)


def test_primary_stop_timeout_ends_a_shutdown_that_hangs(fresh):
    """Without it, the restart would wait for 60 s."""
    patch(fresh, {"primary_stop_timeout": 1, "postgresql": {"parameters": {"wal_sender_timeout": "90s"}}})
    primary = fresh.primary()
    wait_until("the new timeout", 30, lambda: "90s" in str(primary.sql("show wal_sender_timeout")))
    receiver = wal_receiver(fresh.replicas()[0])
    receiver.send(signal.SIGSTOP)  # a fast shutdown waits for every standby
    try:
        assert primary.rest("/restart", "POST", {}, seconds=30)[0] == 200
    finally:
        receiver.send(signal.SIGCONT)
    fresh.wait_healthy()
