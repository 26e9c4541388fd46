"""Logical slots survive a change of leader, also those that their consumers created (docs/slots.md)."""
import json
import signal

import pytest

from harness.commands import configure, log, manage, pgdba, switch_over
from harness.doctor import doctor
from harness.logical import (codes, create_slot, direct_consumer, enable_logical_decoding, fail_over, pending_inserts, replication_stalled,
                             slot_column, wait_dropped, wait_for_copies)
from harness.postgres import MAJOR
from harness.waiting import stays, wait_until

pytestmark = pytest.mark.timeout(500)
needs_failover_slots = pytest.mark.skipif(MAJOR < 17, reason="needs PostgreSQL 17 for failover slots")


@pytest.fixture
def shared(cluster):
    enable_logical_decoding(cluster).primary().sql("create table if not exists parcels (id int)", 30)
    return cluster


def insert(node, count, commit="on"):
    node.sql(f"insert into parcels select generate_series(1, {count}) from set_config('synchronous_commit', '{commit}', false)", 30)


def drop(cluster, name):
    wait_until("the slot is inactive", 30, lambda: cluster.primary().sql(f"select pg_drop_replication_slot('{name}')"))
    wait_dropped(cluster, name)
    cluster.wait_healthy()


def started(node):
    return node.sql("select pg_postmaster_start_time()")


def declare(cluster, name, **more):
    configure(cluster, "slots=" + json.dumps({name: {"type": "logical", "database": "postgres", "plugin": "test_decoding", **more}}))
    wait_until("the primary has the slot", 60, lambda: slot_column(cluster.primary(), name, "confirmed_flush_lsn"))


def test_a_consumers_slot_survives_a_switchover(shared):
    """The slot stayed on the former primary. A consumer that confirmed nothing also kept that server from shutting down."""
    old = shared.primary()
    create_slot(old, "capture")
    with direct_consumer(old, "capture") as consumer:
        wait_until("status reports the consumer", 30, lambda: "direct_consumer" in codes(shared))
        shown = pgdba(shared, "status", code=None).out
        assert "logical slot capture in postgres: active" in shown and f":{shared.pooler_port}" in shown.split("pooler URL for consumers:")[1]
        wait_for_copies(shared, "capture")
        wait_until("doctor names the pooler", 30, lambda: f":{shared.pooler_port}" in json.dumps(doctor(shared)[0]))
        consumer.send_signal(signal.SIGSTOP)
        insert(old, 50)
        assert shared.status(code=None)["consumers"][0]["protected"]
        switch_over(shared)
    assert pending_inserts(shared.primary(), "capture") == 50
    assert "terminating connection due to administrator command" in log(shared, old.name) and "running pg_rewind" not in log(shared, old.name)
    wait_for_copies(shared, "capture")
    drop(shared, "capture")


def test_a_switchover_waits_for_the_copy_of_a_new_slot(shared):
    old = shared.primary()
    create_slot(old, "sudden")
    insert(old, 5)
    switch_over(shared, seconds=120)
    assert pending_inserts(shared.primary(), "sudden") == 5
    wait_for_copies(shared, "sudden")
    drop(shared, "sudden")


def test_copies_stay_behind_changes_that_no_standby_has_flushed(shared):
    """The pooler withholds such changes, although the slot has advanced. The former primary's slot is then past the fork."""
    old = shared.primary()
    create_slot(old, "polled")
    wait_for_copies(shared, "polled")
    replicas = shared.replicas()
    shared.wait_healthy()
    insert(old, 3)
    with replication_stalled(old):
        insert(old, 1000, commit="local")
        assert old.sql("select count(*) from pg_logical_slot_get_changes('polled', null, null) where data like '%INSERT%'", 30) == ("1003",)
        stays("the copies do not move", 5, lambda: len({slot_column(node, "polled", "confirmed_flush_lsn") for node in replicas}) == 1, every=0.5)
        new = fail_over(shared, old)
    wait_until("a commit", 60, lambda: insert(new, 4) is None)
    assert pending_inserts(new, "polled") == 7
    shared.act("start", old.name)
    shared.wait_healthy(120)
    switch_over(shared, old, seconds=120)
    assert pending_inserts(old, "polled") == 7
    drop(shared, "polled")


def test_copies_follow_a_slot_that_is_replaced_or_loses_its_database(shared):
    primary, replicas = shared.primary(), shared.replicas()
    configure(shared, 'ignore_slots=[{"name": "ignored"}]')
    for name in ("ignored", "pg_16400_sync_16390_7000000000000000000", "reused"):
        create_slot(primary, name)
    wait_for_copies(shared, "reused")
    assert all(node.sql("select string_agg(slot_name, ' ') from pg_replication_slots where plugin is not null") == ("reused",) for node in replicas)
    primary.sql("select pg_drop_replication_slot(slot_name) from pg_replication_slots where plugin is not null and slot_name <> 'reused'")
    configure(shared, "ignore_slots=null")

    primary.sql("create database shop", 60)
    primary.sql("select pg_drop_replication_slot('reused')")
    create_slot(primary, "reused", "pgoutput", "shop")
    wait_until("the copies are replaced", 120, lambda: all(slot_column(node, "reused", "database || plugin") == "shoppgoutput" for node in replicas))
    shared.wait_healthy()
    primary.sql("drop database shop", 60)
    wait_dropped(shared, "reused")
    wait_until("no warning remains", 30, lambda: not {code for code in codes(shared) if code.startswith("slot")})


def test_the_last_synchronous_standby_restarts_only_on_request(shared):
    primary, (last, absent) = shared.primary(), shared.replicas()
    shared.act("stop", absent.name)
    before = started(last)
    create_slot(primary, "late")
    insert(primary, 2)
    wait_until("status explains the missing copy", 60, lambda: "slot_copy_needs_restart" in codes(shared))
    refused = manage(shared, "switchover", "--timeout", "2", code=None)
    assert refused.code != 0 and "no usable copy of the logical slot late" in refused.err and "--allow-slot-loss" in refused.err
    manage(shared, "switchover", "--allow-slot-loss", "--dry-run")
    assert started(last) == before and shared.primary() is primary

    manage(shared, "restart", last.name)
    assert slot_column(last, "late", "plugin")
    shared.act("start", absent.name)
    wait_for_copies(shared, "late")
    drop(shared, "late")


def test_a_sole_synchronous_standby_is_replaced_before_it_restarts(shared):
    primary = shared.primary()
    configure(shared, "synchronous_mode=on")
    synchronous = "select count(*) from pg_stat_replication where sync_state = 'sync'"
    try:
        wait_until("one standby is synchronous", 60, lambda: primary.sql(synchronous) == ("1",))
        create_slot(primary, "priority")
        wait_for_copies(shared, "priority")
    finally:
        configure(shared, "synchronous_mode=quorum")
    drop(shared, "priority")


def test_a_slot_declared_with_failover_is_copied_unless_postgresql_synchronizes_it(shared):
    """Its 50 pending changes were gone after a switchover."""
    declare(shared, "feed", failover=True)
    insert(shared.primary(), 50)
    switch_over(shared, seconds=120)
    assert pending_inserts(shared.primary(), "feed") == 50
    wait_for_copies(shared, "feed")
    configure(shared, "slots=null")
    wait_dropped(shared, "feed")


def test_a_lost_declared_slot_is_not_replaced_by_an_empty_one(shared):
    last, absent = shared.replicas()
    shared.act("stop", absent.name)
    declare(shared, "lost")
    wait_until("the replica has no copy", 60, lambda: "slot_not_copied" in codes(shared))
    manage(shared, "switchover", "--allow-slot-loss")
    shared.act("start", absent.name)
    wait_until("status reports the loss", 60, lambda: "slot_left_behind" in codes(shared))
    stays("the new primary has no such slot", 7, lambda: not slot_column(last, "lost", "plugin"), every=0.5)
    create_slot(last, "lost")
    wait_for_copies(shared, "lost")
    assert "slot_left_behind" not in codes(shared)
    configure(shared, "slots=null")
    stays("a slot that pgdba did not create outlasts its declaration", 3, lambda: slot_column(last, "lost", "plugin"), every=0.5)
    drop(shared, "lost")


@needs_failover_slots
def test_a_direct_consumer_of_a_failover_slot_waits_for_the_standbys(shared, tmp_path):
    primary, (first, second) = shared.primary(), shared.replicas()
    output = tmp_path / "changes"

    def listed():
        return primary.sql("show synchronized_standby_slots")[0].replace("_", "-").split(",")
    assert listed() == sorted([first.name, second.name])
    primary.sql("select pg_create_logical_replication_slot('held', 'test_decoding', failover => true)", 30)
    wait_for_copies(shared, "held")
    shared.wait_healthy()
    with direct_consumer(primary, "held", output):
        with replication_stalled(primary):
            insert(primary, 1, commit="local")
            stays("the consumer receives nothing", 3, lambda: not output.exists() or "INSERT" not in output.read_text())
        wait_until("it receives the row", 30, lambda: output.read_text().count("INSERT") == 1)
        assert "direct_consumer" not in codes(shared)
        shared.act("kill", second.name)
        insert(primary, 1)
        wait_until("one replica is enough", 60, lambda: output.read_text().count("INSERT") == 2)
        assert listed() == [first.name]
        shared.act("kill", first.name)
        insert(primary, 1, commit="local")
        stays("it waits as commits do", shared.ttl + 5, lambda: listed() != [""] and output.read_text().count("INSERT") == 2, every=0.5)
        shared.run("start", "--name", shared.name, seconds=120)
        wait_until("it receives the row", 60, lambda: output.read_text().count("INSERT") == 3)
    drop(shared, "held")


@needs_failover_slots
def test_postgresql_takes_over_the_copies_when_it_synchronizes_slots(shared):
    primary, replicas = shared.primary(), shared.replicas()
    configure(shared, "postgresql.parameters.sync_replication_slots=on")
    before = [started(node) for node in replicas]
    primary.sql("select pg_create_logical_replication_slot('native', 'test_decoding', failover => true)", 30)

    def synchronized():
        primary.sql("select pg_log_standby_snapshot(), pg_replication_slot_advance('native', pg_current_wal_lsn())", 30)
        return all(slot_column(node, "native", "(synced and not temporary)") == "true" for node in replicas)
    wait_until("PostgreSQL has copied the slot", 120, synchronized, every=1)
    assert [started(node) for node in replicas] == before
    insert(primary, 5)
    switch_over(shared, seconds=120)
    assert pending_inserts(shared.primary(), "native") == 5
    drop(shared, "native")
    configure(shared, "postgresql.parameters.sync_replication_slots=null")
