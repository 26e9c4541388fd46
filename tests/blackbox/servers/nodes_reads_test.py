"""No read through NAME_ro or with routing is stale, and none goes back in time between replicas. harness/read_history.py has the checker."""
import os
import random
import time

import pytest

from harness import read_faults, searches
from harness.node_leader import leader_first
from harness.nodes import running_three
from harness.read_history import READ_ONLY_NAME, ROUTED, checked_clients, label_members, prepare

SECONDS = searches.scaled(600)
# The primary serves the reads while no replica is current, and its part of the routed ones.
MIN_REPLICA_SHARE = {READ_ONLY_NAME: 0.4, ROUTED: 0.2}

pytestmark = [
    pytest.mark.timeout(SECONDS + 600),
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces"),
    pytest.mark.short_lease,  # the clients occupy more than one core, so agents miss their time limits beside the other tests
]


@pytest.fixture(scope="module")
def members(program):
    with running_three() as servers:
        prepare(leader_first(servers))
        yield servers


def run_faults(members, history, faults):
    """`faults` has pairs of a fault and its duration. The cluster then runs without a fault for half that time."""
    servers = leader_first(members)
    for fault, seconds in faults:
        print(time.strftime("%T", time.gmtime()), f"{fault.__name__} for {seconds} s, with the primary {servers[0].name}")
        with fault(*servers):
            time.sleep(seconds)
        history.wait_for_all_clients()
        servers = leader_first(servers[::-1])  # the next fault of a replica strikes the other one
        label_members(servers)
        time.sleep(seconds / 2)


def check_faults(members, faults):
    with checked_clients(members) as history:
        try:
            run_faults(members, history, faults)
        finally:
            history.check()
    history.check()
    for kind, share in MIN_REPLICA_SHARE.items():
        assert history.replica_reads[kind] > share * history.reads[kind], f"too few reads ran on replicas: {history}"


def test_no_read_is_stale(members):
    check_faults(members, [(read_faults.stalled_replica, 2), (read_faults.switchover, 1), (read_faults.deposed_primary, 2)])


def test_the_checker_finds_stale_reads_with_max_staleness(members):
    with checked_clients(members, max_staleness="1min") as history:
        run_faults(members, history, [(read_faults.stalled_replicas, 1)])
    assert history.stale, "the checker cannot detect a stale read"
    assert not [text for text in history.stale + history.backwards if ROUTED in text]


@pytest.mark.parametrize("part", [1, 2])
def test_random_faults(members, part):
    """Each round has every fault once. The two parts differ even with the same seed."""
    generator = random.Random(f"{searches.seed()}/{part}")

    def faults():
        end = time.monotonic() + SECONDS
        while True:
            for fault in generator.sample(read_faults.FAULTS, len(read_faults.FAULTS)):
                if time.monotonic() > end:
                    return
                yield fault, generator.choice((1, 3, 7, 12))

    check_faults(members, faults())
