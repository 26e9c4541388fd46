"""Waits for the leader of a `pgdba node` cluster."""
import time

from .node_etcd import leads_etcd, term
from .releases import wait_healthy
from .waiting import wait_until


def leader_first(db):
    leader = wait_healthy(db[0])
    return sorted(db, key=lambda server: server.name != leader)


def primary_first(cluster):
    """Waits until the cluster is healthy and ready for a fast failover."""
    leader = wait_healthy(cluster[0])
    cluster = sorted(cluster, key=lambda server: server.name != leader)
    wait_until("the replica lease is in force", 60, lambda: "failure_timeout_ms" in term(cluster[0]))
    wait_until("the keeper has moved the etcd leader off the primary", 60, lambda: not leads_etcd(cluster[0]), every=0.5)
    return cluster


def wait_for_writes(journal):
    now = time.monotonic()
    wait_until("an acknowledged write", 60, lambda: journal.acknowledged_since(now))
