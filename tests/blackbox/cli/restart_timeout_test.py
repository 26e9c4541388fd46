"""After `cluster restart` times out, the agent does what the message announced."""
import signal
import time

import pytest

from harness import processes
from harness.waiting import wait_until


def restart_with_frozen(backend_type, cluster, member, timeout):
    pid = int(member.sql(f"select pid from pg_stat_activity where backend_type = '{backend_type}'")[0])
    with processes.paused(pid):
        return cluster.run("cluster", "restart", member.name, "--timeout", timeout, "--name", cluster.name, "--yes", code=4).err


@pytest.mark.parametrize("paused", [False, True])
def test_a_slow_checkpoint_cancels_the_restart(fresh, paused):
    primary = fresh.primary()
    postmaster = primary.postmaster()
    if paused:
        fresh.run("cluster", "pause", "--name", fresh.name, "--yes")
    assert "was canceled" in restart_with_frozen("checkpointer", fresh, primary, timeout=1)
    primary.sql("checkpoint")
    time.sleep(3)
    assert postmaster.alive()


def test_the_restart_continues_after_a_slow_shutdown(fresh):
    replica = fresh.replicas()[0]
    postmaster = replica.postmaster()
    assert "may still complete" in restart_with_frozen("background writer", fresh, replica, timeout=6)
    wait_until("PostgreSQL has stopped", 30, lambda: not postmaster.alive())
    fresh.wait_healthy()


def test_a_restart_that_started_the_server_is_not_reported_as_canceled(fresh):
    primary = fresh.primary()
    fresh.run("cluster", "pause", "--name", fresh.name, "--yes")
    primary.postmaster().send(signal.SIGINT)
    wait_until("PostgreSQL has stopped", 60, lambda: not primary.postmaster())
    for member in ("etcd1", "etcd2"):
        fresh.act("kill", member)
    time.sleep(10)  # the lease expires, so the server can start only as a standby
    errors = fresh.run("cluster", "restart", primary.name, "--timeout", 6, "--name", fresh.name, "--yes", code=4).err
    assert primary.postmaster() and "may still complete" in errors, errors
