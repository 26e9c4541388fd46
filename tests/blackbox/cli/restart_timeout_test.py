"""After `cluster restart` times out, the agent does what the message announced."""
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
