"""After `cluster restart` times out, the agent does what the message announced."""
import time

from harness import processes
from harness.waiting import wait_until


def restart_during_a_slow_checkpoint(cluster, primary):
    checkpointer = int(primary.sql("select pid from pg_stat_activity where backend_type = 'checkpointer'")[0])
    with processes.paused(checkpointer):
        errors = cluster.run("cluster", "restart", primary.name, "--timeout", 1, "--name", cluster.name, "--yes", code=4).err
        time.sleep(3)  # longer than the agent keeps a request in a pause
    return errors


def test_the_restart_continues(fresh):
    primary = fresh.primary()
    postmaster = primary.postmaster()
    assert "may still complete" in restart_during_a_slow_checkpoint(fresh, primary)
    wait_until("PostgreSQL has stopped", 30, lambda: not postmaster.alive())
    fresh.wait_healthy()


def test_the_restart_is_canceled_in_a_pause(fresh):
    primary = fresh.primary()
    postmaster = primary.postmaster()
    fresh.run("cluster", "pause", "--name", fresh.name, "--yes")
    assert "will be canceled" in restart_during_a_slow_checkpoint(fresh, primary)
    primary.sql("checkpoint")
    fresh.run("cluster", "resume", "--name", fresh.name, "--yes")
    time.sleep(3)
    assert postmaster.alive()
