"""`cluster switchover` waits as long as --timeout allows, although the REST API responds after 20 s."""
import concurrent.futures
import time

from harness import processes


def test_a_switchover_outlasts_a_slow_checkpoint(fresh):
    primary = fresh.primary()
    checkpointer = int(primary.sql("select pid from pg_stat_activity where backend_type = 'checkpointer'")[0])
    with concurrent.futures.ThreadPoolExecutor() as pool:
        with processes.paused(checkpointer):
            switchover = pool.submit(fresh.run, "cluster", "switchover", "--timeout", 55, "--name", fresh.name, "--yes")
            time.sleep(23)
            assert not switchover.done()
        switchover.result()
    assert fresh.primary().name != primary.name
