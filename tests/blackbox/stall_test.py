"""A process that stalls for 60 % of ttl causes no failover.

After such a stall the agent can have as little as ttl/12 left for two etcd requests. With the 3 s lease that is 0.25 s, which only an
idle machine guarantees, so bench/run.py covers that lease and these tests use the 10 s one.
"""
import signal
import time

import pytest

from bad_days_test import observed


@pytest.mark.parametrize("which", ["agent", "postmaster", "guardian", "etcd1", "etcd2", "etcd3"])
def test_stall_of_sixty_percent_of_ttl_is_no_failover(cluster, which):
    leader = cluster.primary()
    process = cluster.etcd(which) if which.startswith("etcd") else getattr(leader, which)()
    with observed(cluster):
        process.send(signal.SIGSTOP)
        time.sleep(0.6 * cluster.ttl)  # the duration of the fault
        process.send(signal.SIGCONT)
    assert cluster.primary() is leader, cluster.describe()
