"""An upgrade keeps the primary, and thus its unlogged tables, when the primary's agent is the last one to restart."""
import concurrent.futures
import os
import pathlib
import signal
import socket
import time

import pytest

from harness.upgrades import upgrade, with_pg_upgrade
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(300)


def delay_restart(node, started):
    """Suspends the agent for three seconds when it closes its REST port after the conversion."""
    wait_until("pg_upgrade has started", 120, started.exists)
    agent = node.agent().pid
    deadline = time.monotonic() + 60
    while True:
        assert time.monotonic() < deadline, "the agent did not restart"
        with socket.socket() as probe:
            probe.settimeout(1)
            if probe.connect_ex(("127.0.0.1", node.rest_port)) != 0:
                break
        time.sleep(0.01)
    os.kill(agent, signal.SIGSTOP)
    try:
        time.sleep(3)
    finally:
        os.kill(agent, signal.SIGCONT)


@pytest.mark.parametrize(("conversion", "code"), [('"$real" "$@"', 0), ("sleep 1; exit 1", 1)], ids=["committed", "aborted"])
def test_a_slow_restart_of_the_primary_causes_no_failover(old, conversion, code):
    cluster = old()
    primary = cluster.primary()
    primary.sql("create unlogged table scratch as select 7 n")
    started = pathlib.Path(primary.folder, "started")
    directory = with_pg_upgrade(cluster, 18, f"touch {started}; {conversion}")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        delay = pool.submit(delay_restart, primary, started)
        upgrade(cluster, "--pg-bin-dir", directory, code=code)
        delay.result()
    assert cluster.primary().sql("select count(*) from scratch")[0] == "1"
    assert cluster.primary() is primary
