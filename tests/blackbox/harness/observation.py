"""Observes a cluster of `pgdba up` during a fault: its writes, its primaries and its leader lease."""
import contextlib
import json
import time

from .client import Unreachable
from .journal import Journal
from .probe import PrimaryProbe
from .waiting import wait_until

RECOVERY = 45  # seconds until writes flow again; generous: two cores may be shared with a build


@contextlib.contextmanager
def observed(cluster, writes_before=50, write_patience=None):
    """Runs writers and the primary probe during a fault, and checks the guarantees afterwards.

    `write_patience` is the timeout of a write. Tests in which no write may fail set it high."""
    journal = None
    try:
        with PrimaryProbe(cluster.endpoints) as probe, Journal(cluster.endpoints, write_patience=write_patience, burst=True) as journal:
            wait_until("some writes before the fault", 30, lambda: journal.count("ok") >= writes_before)
            yield journal
            now = time.monotonic()
            wait_until("writes flow at the end", RECOVERY, lambda: journal.acknowledged_since(now))
            cluster.wait_healthy(90)
        journal.verify().check(at_least=writes_before)
        probe.check()
        cluster.wait_same_everywhere()
    except BaseException:
        print(cluster.describe())  # pytest shows it; the fixture is about to remove it all
        if journal:
            with contextlib.suppress(Unreachable, RuntimeError):  # acknowledged writes must be present even after a timeout
                journal.verify(5).check(at_least=0)
        raise


def leader_lease(cluster):
    return format(json.loads(cluster.etcdctl("get", "-w", "json", f"/service/{cluster.name}/leader"))["kvs"][0]["lease"], "x")
