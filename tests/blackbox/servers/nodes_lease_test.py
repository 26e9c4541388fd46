"""failure_timeout on three servers. Clients write through the poolers of the replicas."""
import concurrent.futures
import contextlib
import itertools
import os
import time

import pytest

from harness.node_etcd import TTL, etcd_status, etcd_suspended, etcdctl, leads_etcd, lease_state, long_etcd_lease, term
from harness.node_leader import primary_first, wait_for_writes
from harness.nodes import running_three, silent, three
from harness.partitions import POSTGRES, REST, check_partition, drop
from harness.releases import wait_healthy, write_load
from harness.sites import direct
from harness.timing import record_time
from harness.waiting import stays, wait_until

pytestmark = [pytest.mark.timeout(600), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]

INCOMING = ["tcp dport { 5432, 6432, 8008 }"]


def wait_for_voters(cluster):
    wait_until("the replica lease is in force", 60, lambda: "failure_timeout_ms" in term(cluster[0]))
    time.sleep(TTL / 2)  # voters wait for this long after the timeout is set
    return cluster


@pytest.fixture
def leased(servers):
    return primary_first(wait_for_voters(three(servers)[1:]))


@contextlib.contextmanager
def writes(cluster):
    with write_load(cluster[1:]) as journal:
        wait_until("the first writes", 60, lambda: journal.count("ok") > 50)
        yield journal
        wait_for_writes(journal)
        journal.stop()
        print(f"longest gap: {journal.longest_gap():.2f} s")
        journal.verify().check()


def errors(journal):
    return [write for write in journal.snapshot() if write.outcome != "ok"]


def in_recovery(server):
    return direct(server, "select pg_is_in_recovery()").out == "t\n"


def rest_status(server, path):
    return int(server.command("curl", "-sko", "/dev/null", "-w", "%{http_code}", f"https://{server.address}:8008{path}").out)


def check_replaced(old, other, before, cause):
    """`before` is the number of the old primary's term."""
    for _ in range(4):  # the old primary's member key still exists, and made it look like a replica
        assert other.psql("select inet_server_addr()", "postgres_ro").out.strip() != old.address
    assert rest_status(old, "/primary") == 503
    assert old.command("env", "PGPASSFILE=/etc/pgdba/prod/pgpass", "timeout", 2, "psql", "-XAtc", "select inet_server_addr()", old.target(),
                       code=None).out.strip() != old.address, "the old primary's pooler still serves reads"
    current = term(other)
    assert current["term"] == before + 1 and current["leader"] != old.name
    wait_until(f"the history says: {cause}", 30,
               lambda: cause in str(etcdctl(other, "get", "--print-value-only", "/service/prod/history").json()[-1]))


def check_silent_primary(cluster):
    """A successor acknowledges writes while the old primary's etcd lease is still valid. Returns the longest time without a write."""
    old, other, _ = cluster
    before = term(old)["term"]
    with long_etcd_lease(old) as lease:
        with silent_after_writes(cluster) as journal:
            wait_for_writes(journal)
            assert lease_state(other, lease)["ttl"] > 0, "the failover waited for the etcd lease"
            check_replaced(old, other, before, "within failure_timeout")
        wait_healthy(other)
    assert errors(journal) == []
    return journal.longest_gap()


@contextlib.contextmanager
def silent_after_writes(cluster):
    """The primary stays silent until the journal has been verified."""
    with contextlib.ExitStack() as fault, writes(cluster) as journal:
        fault.enter_context(silent(cluster[0]))
        yield journal


@pytest.mark.short_lease  # the replica lease lasts 1.5 s
class TestSharedServers:
    @pytest.fixture(scope="class")
    def running(self, program):
        with running_three() as cluster:
            yield wait_for_voters(cluster)

    @pytest.fixture
    def cluster(self, running):
        yield primary_first(running)
        for server in running:  # shown if the test has failed
            print(f"--- agent of {server.name}", server.command("tail", "-n", 40, "/var/lib/pgdba/prod/log/agent.log").out, sep="\n")

    def test_writes_continue_during_an_etcd_outage(self, cluster):
        primary = cluster[0]
        before = term(primary)["term"], primary.psql("select pg_postmaster_start_time()").out
        with writes(cluster) as journal:
            with etcd_suspended(cluster):
                expired = time.monotonic() + TTL
                wait_until("a write after the etcd lease has expired", 60, lambda: journal.acknowledged_since(expired), every=0.5)
            wait_healthy(primary)
        record_time("node.write_gap_without_etcd", journal.longest_gap())
        assert errors(journal) == []
        assert (term(primary)["term"], primary.psql("select pg_postmaster_start_time()").out) == before

    def test_an_isolated_primary_acknowledges_no_write(self, cluster):
        check_partition(cluster, "primary alone", TTL)

    def test_a_silent_primary_is_replaced_before_its_etcd_lease_expires(self, cluster):
        """A recent failover doubles the time, so bench/limits/ runs this test without the previous one."""
        record_time("node.write_gap_with_silent_primary", check_silent_primary(cluster))

    def test_a_failover_waits_for_etcd(self, cluster):
        old, *replicas = cluster
        with contextlib.ExitStack() as fault, writes(cluster) as journal:
            with etcd_suspended(cluster):
                fault.enter_context(silent(old))
                stays("no replica is promoted", TTL / 2 + 1, lambda: all(in_recovery(server) for server in replicas), every=1)
            wait_for_writes(journal)
            assert term(replicas[0])["leader"] != old.name


def test_a_silent_primary_with_the_etcd_leader_is_replaced(leased):
    old, *others = leased
    old.pgdba("stop", "keeper")
    etcdctl(next(filter(leads_etcd, others)), "move-leader", format(etcd_status(old)["header"]["member_id"], "x"))
    check_silent_primary(leased)


@pytest.mark.short_lease  # a primary that reaches etcd turns the replica lease off unless the replicas suspect it in time
@pytest.mark.parametrize("fault", ["reaches_only_etcd", "accepts_no_connection"])
def test_an_unreachable_primary_is_replaced(leased, fault):
    old, *others = leased
    before = term(old)["term"]
    packets = POSTGRES + REST if fault == "reaches_only_etcd" else INCOMING
    with writes(leased) as journal:
        for other in others:
            drop(other, old, packets)
            if packets != INCOMING:
                drop(old, other, packets)
        wait_for_writes(journal)
        check_replaced(old, others[0], before, "connections to PostgreSQL fail" if packets == INCOMING else "within failure_timeout")


def test_a_firewall_on_every_server_causes_one_failover_and_a_critical_status(leased):
    leased[0].pgdba("cluster", "config", "set", "synchronous_mode_strict=false", "--yes")  # a strict leader without a standby is replaced again
    before = term(leased[0])["term"]
    for source, target in itertools.permutations(leased, 2):
        drop(source, target, POSTGRES)
    time.sleep(3 * TTL)
    current = term(leased[0])
    assert current["term"] == before + 1
    line = leased[0].pgdba("status", "--check", code=2).out
    assert "CRITICAL" in line and f"cannot connect to PostgreSQL on the leader {current['leader']} (" in line


def test_the_primary_does_not_depend_on_a_slow_etcd(leased):
    before = term(leased[0])["term"]
    script = "etcd=$(pidof etcd); for i in $(seq 50); do kill -STOP $etcd; sleep 0.3; kill -CONT $etcd; sleep 0.1; done"
    with writes(leased) as journal, concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(lambda server: server.command("sh", "-ec", script), leased))
        wait_until("status is OK", 60, lambda: leased[0].pgdba("status", "--check").out, every=0.5)
    record_time("node.write_gap_without_etcd", journal.longest_gap())
    assert errors(journal) == []
    assert term(leased[0])["term"] == before


def test_recovery_needs_confirmation_that_missing_members_are_stopped(leased):
    *lost, survivor = leased
    for server in lost:  # etcd keeps its majority
        server.command("sh", "-ec", "kill -STOP $(pidof pgdba postgres)")
    recover = ["cluster", "recover"]
    wait_until("a refusal", 90, lambda: "stopped on db1 and db2" in survivor.pgdba(*recover, code=None).err, every=1)
    assert term(survivor)["leader"] == "db1"
    survivor.pgdba(*recover, "--yes", seconds=150)
    assert term(survivor)["leader"] == "db3"
