"""An upgrade keeps the unlogged tables despite a slow restart, and reports a failover or crash that empties them."""
import concurrent.futures
import os
import pathlib
import signal
import socket
import time

import pytest

from harness.upgrades import programs, upgrade, with_pg_upgrade
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(300)

FAILURE = "sleep 1; exit 1"
WARNING = "empties unlogged tables"


def delay_restart(node, started, wait):
    """Suspends the agent during wait() when it closes its REST port after the conversion."""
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
        wait()
    finally:
        os.kill(agent, signal.SIGCONT)


def upgrade_with_delay(cluster, conversion, code, wait):
    primary = cluster.primary()
    primary.sql("create unlogged table scratch as select 7 n")
    started = pathlib.Path(primary.folder, "started")
    directory = with_pg_upgrade(cluster, 18, f"touch {started}; {conversion}")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        delay = pool.submit(delay_restart, primary, started, wait)
        result = upgrade(cluster, "--pg-bin-dir", directory, code=code)
        delay.result()
    return result


@pytest.mark.parametrize(("conversion", "code"), [('"$real" "$@"', 0), (FAILURE, 1)], ids=["committed", "aborted"])
def test_a_slow_restart_of_the_primary_causes_no_failover(old, conversion, code):
    cluster = old()
    primary = cluster.primary()
    result = upgrade_with_delay(cluster, conversion, code, lambda: time.sleep(3))
    assert cluster.primary().sql("select count(*) from scratch")[0] == "1"
    assert cluster.primary() is primary
    assert WARNING not in result.err


def test_a_failover_after_an_abort_is_reported(old):
    cluster = old()
    replicas = cluster.replicas()

    def wait_for_failover():
        began = time.monotonic()
        wait_until("a replica is the primary", 40, lambda: any(node.rest("/primary")[0] == 200 for node in replicas))
        print(f"failover after {time.monotonic() - began:.1f} s")
    result = upgrade_with_delay(cluster, FAILURE, 1, wait_for_failover)
    assert cluster.primary().sql("select count(*) from scratch")[0] == "0"
    assert WARNING in result.err
    cluster.wait_healthy()
    assert WARNING in upgrade(cluster, "--pg-bin-dir", programs(18), "--dry-run").err


def test_a_crash_of_the_old_server_is_reported(old):
    cluster = old(nodes=1)
    primary = cluster.primary()
    primary.sql("create unlogged table scratch as select 7 n")
    pg_ctl = f"{programs(16)}/pg_ctl -s -D {primary.data}"
    directory = with_pg_upgrade(cluster, 18, f"{pg_ctl} -l /dev/null start; {pg_ctl} -m immediate stop; exit 1")
    result = upgrade(cluster, "--pg-bin-dir", directory, "--without-backup", code=1)
    assert primary.sql("select count(*) from scratch")[0] == "0"
    assert WARNING in result.err
