"""failure_timeout on three servers, of which db1 is the primary. Clients write through the poolers of db2 and db3. Each test prints the write gap."""
import concurrent.futures
import contextlib
import itertools
import json
import os
import time

import pytest

from harness.nodes import three
from harness.releases import write_load
from harness.waiting import wait_until
from nodes_faults_test import etcdctl
from nodes_partitions_test import ALL, POSTGRES, REST, drop

pytestmark = [pytest.mark.timeout(600), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]

TTL = 10
INCOMING = ["tcp dport { 5432, 6432, 8008 }"]


def term(server):
    return json.loads(etcdctl(server, "get", "--print-value-only", "/service/prod/pgdba/term").out)


def etcd_status(server):
    return etcdctl(server, "endpoint", "status", "-w", "json").json()[0]["Status"]


def leads_etcd(server):
    status = etcd_status(server)
    return status["header"]["member_id"] == status["leader"]


@pytest.fixture
def leased(servers):
    cluster = three(servers)[1:]
    wait_until("the replica lease is in force", 30, lambda: "failure_timeout_ms" in term(cluster[0]))
    time.sleep(TTL / 2)  # voters wait for this long after the timeout is set
    wait_until("the keeper has moved the etcd leader off the primary", 60, lambda: not leads_etcd(cluster[0]), every=0.5)
    return cluster


def wait_for_writes(journal):
    now = time.monotonic()
    wait_until("an acknowledged write", 60, lambda: journal.acknowledged_since(now))


@contextlib.contextmanager
def writes(cluster):
    with write_load(cluster[1:]) as journal:
        wait_until("the first writes", 60, lambda: journal.count("ok") > 50)
        yield journal
        wait_for_writes(journal)
        journal.stop()
        print(f"longest gap: {journal.longest_gap():.2f} s")
        journal.verify().check()


@pytest.mark.parametrize("fault", ["silent", "silent_etcd_leader", "reaches_only_etcd", "accepts_no_connection"])
def test_an_unreachable_primary_is_replaced(leased, fault):
    old, *others = leased
    if fault == "silent_etcd_leader":
        old.pgdba("stop", "keeper")
        etcdctl(next(filter(leads_etcd, others)), "move-leader", format(etcd_status(old)["header"]["member_id"], "x"))
    packets = {"reaches_only_etcd": POSTGRES + REST, "accepts_no_connection": INCOMING}.get(fault, ALL)
    with writes(leased) as journal:
        for other in others:
            drop(other, old, packets)
            if packets != INCOMING:
                drop(old, other, packets)
        wait_for_writes(journal)
        for _ in range(4):  # the old primary's member key still exists, and made it look like a replica
            assert others[0].psql("select inet_server_addr()", "postgres_ro", seconds=TTL).out.strip() != old.address
        assert old.command("curl", "-sko", "/dev/null", "-w", "%{http_code}", f"https://{old.address}:8008/primary").out == "503"
        assert old.command("env", "PGPASSFILE=/etc/pgdba/prod/pgpass", "timeout", 2, "psql", "-XAtc", "select inet_server_addr()", old.target(),
                           code=None).out.strip() != old.address, "the old primary's pooler still serves reads"
    history = wait_until("the history", 30, lambda: etcdctl(others[0], "get", "--print-value-only", "/service/prod/history").out.strip())
    assert ("connections to PostgreSQL fail" if packets == INCOMING else "within failure_timeout") in history


def test_a_firewall_on_every_server_causes_one_failover_and_a_critical_status(leased):
    before = term(leased[0])["term"]
    for source, target in itertools.permutations(leased, 2):
        drop(source, target, POSTGRES)
    time.sleep(3 * TTL)
    current = term(leased[0])
    assert current["term"] == before + 1
    line = leased[0].pgdba("status", "--check", code=2).out
    assert "CRITICAL" in line and f"cannot connect to PostgreSQL on the leader {current['leader']} (" in line


@pytest.mark.parametrize("pauses, seconds", [(1, 2 * TTL), (50, 0.3)], ids=["unavailable", "slow"])
def test_the_primary_does_not_depend_on_etcd(leased, pauses, seconds):
    before = term(leased[0])["term"]
    script = f"etcd=$(pidof etcd); for i in $(seq {pauses}); do kill -STOP $etcd; sleep {seconds}; kill -CONT $etcd; sleep 0.1; done"
    with writes(leased) as journal, concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(lambda server: server.command("sh", "-ec", script), leased))
        wait_until("status is OK", 60, lambda: leased[0].pgdba("status", "--check").out, every=0.5)
    assert journal.count("ok") == len(journal.snapshot()) and journal.longest_gap() < TTL / 2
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
