"""Logical replication out of and into a cluster of `pgdba up`."""
import contextlib
import signal
import subprocess

from . import processes
from .client import ask
from .commands import configure, manage
from .postgres import BIN
from .waiting import wait_until


def enable_logical_decoding(cluster):
    if cluster.primary().sql("show wal_level")[0] != "logical":
        configure(cluster, "postgresql.parameters.wal_level=logical")
        manage(cluster, "restart", "--pending")
        cluster.wait_healthy()
    return cluster


def create_slot(node, name, plugin="test_decoding", database="postgres"):
    ask(f"{node.cluster.endpoints.conninfo([node.port])} dbname={database}", f"select pg_create_logical_replication_slot('{name}', '{plugin}')", 30)


def slot_column(node, name, column):
    """None if the node has no such slot."""
    return node.sql(f"select coalesce(max({column}::text), '') from pg_replication_slots where slot_name = '{name}'")[0] or None


def wait_for_copies(cluster, name, count=2):
    def copies():
        return [each["copies"] for each in cluster.status(code=None)["consumers"] if each["slot"] == name][0]
    wait_until(f"{count} usable copies of {name}", 90, lambda: len(copies()) == count, every=0.3)


def wait_dropped(cluster, name):
    wait_until(f"no member has {name}", 60, lambda: not any(slot_column(node, name, "plugin") for node in cluster.nodes.values()))


def pending_inserts(node, name):
    return int(node.sql(f"select count(*) from pg_logical_slot_peek_changes('{name}', null, null) where data like '%INSERT%'", 30)[0])


def codes(cluster):
    return {condition["code"] for condition in cluster.status(code=None)["conditions"]}


@contextlib.contextmanager
def direct_consumer(node, name, output="/dev/null"):
    """pg_recvlogical, connected to the node itself."""
    command = [f"{BIN}/pg_recvlogical", "-d", node.cluster.endpoints.conninfo([node.port], name="consumer"), "-S", name, "--start", "-n", "-f", output]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as consumer:
        try:
            wait_until("the consumer streams", 30, lambda: slot_column(node, name, "active") == "true")
            yield consumer
        finally:
            consumer.kill()


@contextlib.contextmanager
def replication_stalled(primary):
    """The replicas receive no WAL, as on a failing link."""
    pids = primary.sql("select string_agg(pid::text, ' ') from pg_stat_replication where application_name like 'pg-%'")[0]
    senders = [processes.read(int(pid)) for pid in pids.split()]
    for sender in senders:
        sender.send(signal.SIGSTOP)
    try:
        yield
    finally:
        for sender in senders:
            sender.send(signal.SIGCONT)


def fail_over(cluster, old):
    cluster.act("kill", old.name)
    return wait_until("another member is the primary", 60, lambda: next((node for node in cluster.primaries() if node is not old), None))
