"""Generates WAL, and checks the replication and the slots of a cluster of `pgdba up`."""
import contextlib
import itertools
import json
import os

from .waiting import wait_until

numbers = itertools.count()


def write_segments(node, count):
    for _ in range(count):
        node.sql("select pg_logical_emit_message(false, 'test', 'x')", 20)
        node.sql("select pg_switch_wal()", 20)


def slots(node):
    found = node.sql("select coalesce(json_object_agg(slot_name, restart_lsn - '0/0'::pg_lsn), '{}') from pg_replication_slots")[0]
    return found if isinstance(found, dict) else json.loads(found)


def mark(node):
    """Creates a file that disappears if the member is cloned again."""
    path = os.path.join(node.data, "not-cloned")
    with open(path, "w"):
        return path


def wait_synchronous(cluster, names):
    query = "select coalesce(string_agg(application_name, ','), '-') from pg_stat_replication where sync_state <> 'async'"
    wait_until(f"the synchronous standbys are {names}", 30, lambda: cluster.primary().sql(query)[0] == names)


def replicates(primary, *standbys, through_archive=False):
    table = f"t{next(numbers)}"
    wait_until("a commit", 60, lambda: primary.sql(f"create table if not exists {table} ()", 30) == (), every=0.2)
    if through_archive:
        primary.sql("select pg_switch_wal()")
    for node in standbys:
        wait_until(f"{node.name} has {table}", 60, lambda: node.sql(f"select count(*) from {table}"), every=0.2)


@contextlib.contextmanager
def replay_paused(node):
    node.sql("select pg_wal_replay_pause()")
    try:
        wait_until(f"{node.name} has paused its replay", 30, lambda: node.sql("select pg_get_wal_replay_pause_state()")[0] == "paused")
        yield
    finally:
        node.sql("select pg_wal_replay_resume()")
