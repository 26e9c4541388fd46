"""Overload and short interruptions must not cause a failover at the default failure_timeout.

The primary, db1, shares one core and a real disk with the load generators. The replicas store their data on tmpfs, as if they had disks of their
own, so that etcd's majority stays fast enough to hold an election.
"""
import contextlib
import itertools
import os
import random
import signal
import sys
import threading
import time

import pytest

from harness import processes, searches
from harness.journal import CheckedThread
from harness.node_etcd import TTL, term
from harness.node_leader import wait_for_writes
from harness.nodes import create, join
from harness.releases import restart_agent, wait_healthy, write_load
from harness.waiting import wait_until

SECONDS = searches.scaled(480)
FAILURE_TIMEOUT = 1.5
CORE = max(os.sched_getaffinity(0))
MIN_LEASE_SHARE = 0.8  # without the replica lease, the absence of failovers would prove nothing

pytestmark = [pytest.mark.timeout(SECONDS + 900), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]


@contextlib.contextmanager
def on_one_core():
    """Processes that this thread starts, and their descendants, inherit the affinity."""
    original = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {CORE})
    try:
        yield
    finally:
        os.sched_setaffinity(0, original)


@pytest.fixture
def members(servers, monkeypatch):
    monkeypatch.setenv("PGDBA_TEST_DIR", "/var/tmp")
    with on_one_core():
        (primary,) = servers(1)
        token = create(primary)
    monkeypatch.setenv("PGDBA_TEST_DIR", "/dev/shm")
    replicas = servers(2)
    for replica in replicas:
        join(replica, token)
    assert wait_healthy(primary) == primary.name
    wait_until("the replica lease is in force by default", 60, lambda: term(primary)["failure_timeout_ms"] == 1000 * FAILURE_TIMEOUT, every=0.5)
    time.sleep(TTL / 2)  # voters wait for this long after the timeout is set
    return primary, *replicas


@contextlib.contextmanager
def verified_writes(members):
    """A light load through all poolers. Prints the agents' logs on any failure."""
    try:
        with write_load(members) as journal:
            journal.pause = 0.1
            wait_for_writes(journal)
            yield journal
            wait_healthy(members[1])
            wait_for_writes(journal)
            journal.stop()
            print(f"{journal.verify().check()}, longest gap {journal.longest_gap():.2f} s")
    except BaseException:
        for server in members:
            print(f"--- agent of {server.name}", server.command("tail", "-n", 200, "/var/lib/pgdba/prod/log/agent.log", code=None).out, sep="\n")
        raise


@contextlib.contextmanager
def packet_loss(switch, percent):
    """Applies to every link in both directions, including the client's."""
    switch.command("nft", "add table bridge loss; add chain bridge loss forward { type filter hook forward priority 0; }; "
                          f"add rule bridge loss forward numgen random mod 100 <= {percent - 1} counter drop")
    try:
        yield
        assert "counter packets 0 " not in switch.command("nft", "list table bridge loss").out, "no packet was dropped"
    finally:
        switch.command("nft", "delete table bridge loss")


@contextlib.contextmanager
def saturated(server):
    """Two busy loops, and two writers that each overwrite and flush 64 MB. They have a time limit of their own, in case the test is killed."""
    assert server.command("stat", "-f", "-c", "%T", "/var/lib").out.strip() != "tmpfs", "/var/tmp must be on a disk"
    bodies = [":", ":", *(f"dd if=/dev/zero of=/var/lib/load{number} bs=1M count=64 conv=notrunc,fsync" for number in (1, 2))]
    script = f'setsid timeout {SECONDS + 120} sh -ec "while :; do $0; done" > /dev/null 2>&1 & echo $!'
    with on_one_core():
        pids = [server.command("sh", "-c", script, body).out.strip() for body in bodies]
    try:
        yield
        for pid in pids:
            assert server.command("kill", "-0", pid, code=None).code == 0, "a load generator exited early"
        for process in processes.descendants(server.first):
            with contextlib.suppress(ProcessLookupError):
                assert os.sched_getaffinity(process.pid) == {CORE}, f"not confined to one core: {process.command}"
    finally:
        server.command("kill", *pids, code=None)


class Interruptions:
    """Stalls servers and restarts agents in a background thread, with a few seconds between two events."""

    def __init__(self, members, seed):
        self.random = random.Random(seed)
        self.members, self.events, self.longest_stall = members, [], 0.0
        self._stop = threading.Event()
        self.thread = CheckedThread(self._run)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self._stop.set()
        self.thread.join()

    def _run(self):
        primary, second, third = self.members
        stalls = [(self._stall, *group) for others in ([second], [third], [second, third]) for group in ([primary], others)]
        restarts = [(restart_agent, server) for server in (second, third, primary)]
        # A restarted agent does not vote for ttl/2. The primary comes last, after more stalls, so that the voters could replace it.
        for action, *targets in itertools.cycle([*restarts[:2], *stalls, restarts[2], *stalls]):
            if self._stop.wait(self.random.uniform(2, 5)):
                return
            self.events.append(f"{time.strftime('%T', time.gmtime())} {action.__name__[1:]} {' '.join(server.name for server in targets)}")
            action(*targets)

    def _stall(self, *targets):
        stopped = [process for server in targets for process in processes.descendants(server.first)]
        began = time.monotonic()
        try:
            for process in stopped:
                process.send(signal.SIGSTOP)
            time.sleep(FAILURE_TIMEOUT / 2)
        finally:
            for process in stopped:
                process.send(signal.SIGCONT)
        self.longest_stall = max(self.longest_stall, time.monotonic() - began)


def test_overload_causes_no_failover(members, capsys):
    seed = searches.seed()
    primary, replica, _ = members
    initial = term(replica)["term"]
    leased = []
    with verified_writes(members) as journal, packet_loss(primary.switch, 2), saturated(primary), Interruptions(members, seed) as interruptions:
        began = time.monotonic()
        for end in (*range(60, SECONDS, 60), SECONDS):
            minute_began = time.monotonic()
            while time.monotonic() < began + end:
                time.sleep(1)
                interruptions.thread.join(0)  # raises the thread's exception
                current = wait_until("the term is readable", 60, lambda: term(replica), every=0.5)
                assert current["term"] == initial, f"new term {current} after {interruptions.events[-5:]}; longest stall {interruptions.longest_stall:.2f} s"
                leased.append("failure_timeout_ms" in current)
            with capsys.disabled():
                print(f"{end} of {SECONDS} s: term {initial}, lease in force {sum(leased) / len(leased):.1%}, {journal.count('ok')} writes, "
                      f"{journal.count('failed') + journal.count('indeterminate')} errors, {len(interruptions.events)} interruptions, longest stall "
                      f"{interruptions.longest_stall:.2f} s, longest gap in this minute {journal.longest_gap(minute_began):.2f} s", file=sys.stderr, flush=True)
            assert journal.acknowledged_since(time.monotonic() - 60), "no write was acknowledged for a minute"
        assert sum(leased) >= MIN_LEASE_SHARE * len(leased), "the replica lease was not in force for long enough"
    assert term(replica)["term"] == initial


def test_a_network_outage_causes_at_most_one_failover(members):
    initial = term(members[1])["term"]
    with verified_writes(members) as journal:
        with packet_loss(members[0].switch, 100):
            time.sleep(5)
        wait_for_writes(journal)
        time.sleep(2 * TTL)  # an expiring etcd lease could still cause a failover
        wait_healthy(members[1])
        failovers = term(members[1])["term"] - initial
        print(f"failovers: {failovers}")
        assert failovers <= 1
