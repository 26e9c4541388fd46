"""The tags failover_priority and sync_priority."""
import contextlib
import json

import pytest

from harness.replication import wait_synchronous
from harness.rest import edited, patch
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(300)


def start(make_cluster, synchronous_mode):
    cluster = make_cluster(nodes=3)
    cluster.up()
    cluster.wait_healthy()
    patch(cluster, {"synchronous_mode": synchronous_mode})
    return cluster


@contextlib.contextmanager
def tagged(node, **tags):
    with edited(node, lambda settings: settings.update(tags=tags)):
        wait_until("the tags are published", 30, lambda: tags in [member.get("tags") for member in json.loads(node.rest("/cluster")[1])["members"]])
        yield


def test_sync_priority_selects_the_synchronous_standby(make_cluster):
    cluster = start(make_cluster, True)
    for preferred in cluster.replicas():
        with tagged(preferred, sync_priority=2):
            wait_synchronous(cluster, preferred.name)
            wait_until("etcd names it", 30, lambda: preferred.rest("/sync")[0] == 200)


def test_failover_priority_breaks_a_tie_in_asynchronous_mode(make_cluster):
    cluster = start(make_cluster, False)
    wait_synchronous(cluster, "-")
    primary, (other, preferred) = cluster.primary(), cluster.replicas()
    with tagged(preferred, failover_priority=2):
        wait_until("equal positions", 30, lambda: primary.sql("select bool_and(replay_lsn = pg_current_wal_lsn()) from pg_stat_replication")[0] == "t")
        cluster.act("kill", primary.name)
        wait_until("the lease expires", 30, lambda: json.loads(other.rest("/patroni")[1]).get("cluster_unlocked"))
        # A restarted agent counts the lease from its own start (L8), so the other member is ready first.
        preferred.agent().kill()
        promoted = wait_until("a promotion", 60, lambda: [node for node in (other, preferred) if node.sql("select pg_is_in_recovery()")[0] == "f"])
        assert promoted == [preferred]
