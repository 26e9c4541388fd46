"""failure_timeout on real PostgreSQL and etcd. The tests compare events with etcd's lease, not with a stopwatch."""
import contextlib
import json
import re
import signal
import time

import pytest

from harness.commands import configure
from harness.observation import leader_lease
from harness.traffic import traffic
from harness.waiting import wait_until

TTL = 10


def etcd_key(cluster, name):
    return cluster.etcdctl("get", "--print-value-only", f"/service/{cluster.name}/{name}").strip()


def term(cluster):
    return json.loads(etcd_key(cluster, "pgdba/term"))


def wait_in_force(cluster):
    wait_until("the replica lease is in force", 30, lambda: term(cluster).get("failure_timeout_ms") == 1500)


@pytest.fixture
def leased(cluster):
    configure(cluster, "failure_timeout=1.5", f"ttl={TTL}")
    wait_in_force(cluster)
    return cluster


@contextlib.contextmanager
def suspended(*processes):
    for process in processes:
        process.send(signal.SIGSTOP)
    try:
        yield
    finally:
        for process in processes:
            process.send(signal.SIGCONT)


@contextlib.contextmanager
def uninterrupted(cluster, what):
    """The same postmaster is the primary before and after, and no client gets an error."""
    primary, before = cluster.primary(), term(cluster)["term"]
    started = primary.sql("select pg_postmaster_start_time()")
    with traffic(cluster, what, writers=4) as journal:
        yield journal
    assert journal.errors() == []
    assert (term(cluster)["term"], primary.sql("select pg_postmaster_start_time()")) == (before, started)


def test_the_primary_serves_through_an_etcd_outage(leased):
    with uninterrupted(leased, "no etcd") as journal, suspended(*leased.etcds()):
        time.sleep(TTL + 2)
        journal.settle(TTL)
        status = leased.run("status", "--check", "--name", leased.name, code=1).out
        assert "remains the primary under the replica lease" in status and "no leader" not in status
        assert re.search(r"^pgdba_writable\S* 1$", leased.primary().rest("/metrics")[1], re.M)
        assert leased.primary().rest("/primary")[0] == 200


def test_a_silent_primary_is_replaced_before_its_etcd_lease_expires(leased):
    old, before, lease = leased.primary(), term(leased)["term"], leader_lease(leased)
    time.sleep(TTL / 2)  # voters wait for this long after the timeout is set
    with traffic(leased, "a silent primary", probe=False, writers=4) as journal:
        with suspended(*old.processes()):
            wait_until("a new term", 30, lambda: term(leased)["term"] > before)
            assert "remaining(" in leased.etcdctl("lease", "timetolive", lease)
            journal.settle()
        assert old.rest("/primary")[0] == 503


def test_a_revoked_etcd_lease_starts_no_election(leased):
    with uninterrupted(leased, "a revoked lease"):
        leased.etcdctl("lease", "revoke", leader_lease(leased))
        wait_until("the leader key", 30, lambda: etcd_key(leased, "leader"))


def test_a_stalled_agent_beside_a_responding_server_causes_no_failover(leased):
    with uninterrupted(leased, "a stalled agent"), suspended(leased.primary().agent()):
        time.sleep(4)


def test_agent_restarts_cause_no_failover(leased):
    with uninterrupted(leased, "agent restarts") as journal:
        for node in leased.nodes.values():
            agent = node.agent()
            agent.send(signal.SIGKILL)
            wait_until("a new agent", 30, lambda: node.agent() and node.agent().pid != agent.pid and node.rest("/health")[0] == 200)
            journal.settle()


def test_without_grants_the_leader_returns_to_the_etcd_lease(leased):
    with uninterrupted(leased, "no grants") as journal, suspended(*[node.agent() for node in leased.replicas()]):
        wait_until("the replica lease is off", 30, lambda: "failure_timeout_ms" not in term(leased))
        journal.settle()
        assert leased.primary().rest("/primary")[0] == 200
    wait_in_force(leased)


def test_a_heartbeat_needs_credentials_the_right_recipient_and_the_current_term(leased):
    replica, current = leased.replicas()[0], term(leased)

    def status(login=True, **fields):
        heartbeat = {"leader": current["leader"], "to": replica.name, "term": current["term"], "serial": 1, "timeout_ms": 1500, **fields}
        return replica.rest("/heartbeat", "POST", heartbeat, login=login)[0]

    assert [status(), status(login=False), status(to="other"), status(term=current["term"] - 1), status(term="x")] == [200, 401, 409, 409, 400]


def test_the_situation_and_the_support_are_visible(leased):
    for node, situation in ((leased.primary(), "leads"), (leased.replicas()[0], "follows")):
        metrics = node.rest("/metrics")[1]
        assert f'situation="{situation}"' in metrics and ("pgdba_support_seconds{" in metrics) == (situation == "leads")
        assert json.loads(node.rest("/patroni")[1])["pgdba"]["situation_name"] == situation


def test_a_timeout_out_of_range_is_refused(leased):
    refused = configure(leased, "failure_timeout=0.1", code=3)
    assert "0.5 to 60 seconds" in refused.err
