"""What `status` reports about three servers whose processes all run while data does not move."""
import contextlib
import json
import os
import re

import pytest

from harness.journal import CheckedThread
from harness.nodes import CONFIG_DIR, join, running_three, silent, small_mtu, write
from harness.releases import wait_healthy
from harness.waiting import stays, wait_until

pytestmark = [pytest.mark.timeout(600), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]

LARGE_INSERT = "insert into t select generate_series(1, 5000)"
ONE_DISK = "no synchronous standby: acknowledged writes are currently stored on one disk only"


def status(server):
    return server.pgdba("status", "-o", "json", code=None).json()


def wait_for_problems(server, *parts):
    def reported():
        report = status(server)
        assert all(part in " ".join(report["problems"]) for part in parts), report["problems"]
        return report
    return wait_until(f"status reports {parts}", 60, reported, every=0.5)


def get(server, path, *options, code=0):
    return server.command("curl", "-sS", "--cacert", f"{CONFIG_DIR}/ca.crt", *options, f"https://{server.address}:8008{path}", code=code).out


def page(server):
    """The first event that the web page receives."""
    def event():
        return json.loads(re.search(r"^data: (.*)\n", get(server, "/ui/events", "--max-time", 2, code=28), re.M)[1])
    return wait_until("an event", 30, event)


def metric(server, name, label=""):
    return float(re.search(rf"^{name}{{.*{label}}} (.*)$", get(server, "/metrics"), re.M)[1])


@pytest.fixture(scope="module")
def shared(program):
    with running_three() as cluster:
        yield cluster


@pytest.fixture
def db(shared):
    """The primary comes first."""
    leader = wait_healthy(shared[0])
    yield sorted(shared, key=lambda server: server.name != leader)
    wait_healthy(shared[0])


@contextlib.contextmanager
def commit_in_background(server):
    commit = CheckedThread(server.psql, LARGE_INSERT, "postgres", 200)
    commit.start()
    try:
        yield
    finally:
        commit.join()


def test_a_wrong_mtu_is_reported(db):
    """Commits hung and then went to one disk only, while `status` said healthy and streaming, with a lag time of 0."""
    primary, *replicas = db
    primary.pgdba("cluster", "config", "set", "synchronous_mode_strict=false", "--yes")
    with small_mtu(primary, *replicas), commit_in_background(primary):
        wait_for_problems(primary, f"commits on {primary.name} have waited")
        assert primary.pgdba("status", "--check", code=2).out.startswith("PGDBA CRITICAL")
        assert metric(primary, "pgdba_commit_wait_seconds") >= 5

        stalls = [f"{replica.name} is stalled" for replica in replicas]
        report = wait_for_problems(primary, ONE_DISK, *stalls)
        assert not report["healthy"]
        for member in report["members"]:
            if member["name"] != primary.name:
                assert (member["state"], member["stalled"]) == ("streaming", True) and member["lag_seconds"] >= 10
        assert ONE_DISK in primary.pgdba("status", "--check", code=1).out
        assert metric(primary, "pgdba_no_sync_standby_seconds") >= 5
        for replica in replicas:
            assert metric(replica, "pgdba_replica_stalled_seconds", f'replica="{replica.name}"') >= 10
        shown = page(primary)
        assert ONE_DISK in shown["problems"] and [member["name"] for member in shown["members"] if member["stalled"]] == [one.name for one in replicas]
        findings = primary.pgdba("doctor", "--json", "--timeout", 1, code=1).json()["findings"]
        assert [finding["check"] for finding in findings if finding["text"] == ONE_DISK] == ["sync"]


def test_one_stalled_replica_is_reported_although_commits_succeed(db):
    primary, stalled, other = db
    with small_mtu(primary, stalled):
        primary.psql(LARGE_INSERT)
        report = wait_for_problems(other, f"{stalled.name} is stalled")
        assert len(report["problems"]) == 1 and {member["name"] for member in report["members"] if member["stalled"]} == {stalled.name}
        assert "streaming (stalled)" in other.pgdba("status").out


def test_a_primary_that_is_cut_off_gets_no_advice_on_pg_hba(db):
    """pgdba blocked the clients itself, and then reported the refused login of the pooler as a mistake in pg_hba."""
    primary, replica, _ = db

    def blocks_clients():
        answer = json.loads(get(primary, "/patroni"))
        return answer["state"] == "running" and not answer["pgdba"]["gate_open"]

    with silent(primary):
        write(replica)
        wait_until("the former primary runs again and blocks clients", 90, blocks_clients, every=0.5)
        stays("no advice on pg_hba", 20, lambda: blocks_clients() and "pg_hba" not in primary.pgdba("status", code=None).out, every=1)


def test_a_removed_server_that_runs_again_is_not_listed(db):
    primary, replica, removed = db
    removed.power_off()
    token = primary.pgdba("node", "replace", removed.name, "--yes", seconds=200).out.split()[-1]
    removed.boot()
    assert "pgdba node reset" in removed.pgdba("node", "start", code=1, seconds=120).err
    assert "pgdba node reset" in removed.pgdba("node", "join", token, code=1).err
    notice = f"{removed.name} was removed from the cluster but is running again"
    wait_until("status names the server", 60, lambda: notice in " ".join(status(primary)["warnings"]), every=0.5)
    for report in (status(primary), page(replica)):
        assert {member["name"] for member in report["members"]} == {primary.name, replica.name} and notice in " ".join(report["warnings"])
    assert notice in primary.pgdba("doctor", code=1).out
    removed.pgdba("node", "reset", "--delete-data", "--yes", seconds=120)
    join(removed, token)
