"""The page's data, the metric, the REST API and the command line report the same conditions and make the same checks."""
import json
import os
import signal
import subprocess
import time

import pytest

from harness.commands import manage
from harness.conditions import await_agreement, metric_codes, page_data, problem_codes
from harness.postgres import BIN
from harness.waiting import stays, wait_until


def origin(node):
    return f"http://127.0.0.1:{node.rest_port}"


def check(node, action, member=None):
    status, text = node.rest("/pgdba/check", "POST", {"action": action, "member": member}, seconds=30)
    assert status == 200, text
    return {kind: {condition["code"]: condition["text"] for condition in found} for kind, found in json.loads(text).items()}


def refusal(cluster, *words):
    return manage(cluster, *words, "-o", "json", code=3).json()


def test_the_dry_run_has_the_warnings_and_refusals_of_the_command_line(cluster):
    """The page promised that no write is lost although a switchover empties unlogged tables."""
    leader, replica = cluster.primary(), cluster.replicas()[0]
    assert replica.rest("/pgdba/check", "POST", {"action": "pause"}, login=False)[0] == 401
    assert replica.rest("/pgdba/check", "POST", {"action": "restart"})[0] == 400
    assert check(replica, "switchover", replica.name) == {"refusals": {}, "warnings": {}}
    assert list(check(replica, "restart", "nonesuch")["refusals"]) == ["unknown_member"]
    leader.sql('create unlogged table "cache {member}" (x int)')
    try:
        planned = manage(cluster, "switchover", "--candidate", replica.name, "--dry-run").err
        for node in leader, replica:
            warning = check(node, "switchover", replica.name)["warnings"]["unlogged_tables"]
            assert warning.endswith('postgres.public."cache {member}"') and warning in planned
    finally:
        leader.sql('drop table "cache {member}"')
    refused = refusal(cluster, "reinit", leader.name)
    assert check(replica, "reinitialize", leader.name)["refusals"] == {refused["code"]: refused["error"]}
    assert await_agreement(origin(replica), cluster.status)["health"] == "healthy"


def test_killed_services_degrade_the_page_and_the_metric(fresh):
    """The page said "healthy" for minutes."""
    leader, (replica, other) = fresh.primary(), fresh.replicas()
    fresh.run("kill", "pooler", "etcd3", other.name, "--name", fresh.name)
    expected = {"pooler_down", "etcd_member_down", "member_down"}
    status = await_agreement(origin(leader), fresh.status)
    assert (status["health"], problem_codes(status)) == ("degraded", expected)
    # An agent that has never seen them knows that they are missing, too.
    agent = replica.agent().pid
    os.kill(agent, signal.SIGKILL)
    wait_until("a new agent", 60, lambda: replica.agent().pid != agent and page_data(origin(replica)))
    wait_until("its metric", 60, lambda: metric_codes(origin(replica)) == expected)
    fresh.run("start", "pooler", "etcd3", other.name, "--name", fresh.name)
    fresh.wait_healthy()
    wait_until("the metric clears while no page is open", 60, lambda: not metric_codes(origin(leader)))


def test_what_cannot_proceed_in_a_pause_is_refused_at_once(fresh):
    """A failover timed out without a reason, and a reinitialization was reported as started."""
    leader, replica = fresh.primary(), fresh.replicas()[0]
    manage(fresh, "pause")
    assert await_agreement(origin(replica), fresh.status)["health"] == "paused"
    assert "paused" in metric_codes(origin(replica), "note")
    postmaster = replica.postmaster().pid
    os.kill(leader.postmaster().pid, signal.SIGINT)
    wait_until("the primary has stopped", 60, lambda: '"stopped"' in replica.rest("/cluster")[1])
    refused = refusal(fresh, "failover", "--candidate", replica.name)
    assert refused["code"] == "paused_without_primary" and "cluster resume" in refused["next"]
    assert list(check(replica, "switchover", replica.name)["refusals"]) == ["paused_without_primary"]
    assert list(check(replica, "reinitialize", replica.name)["refusals"]) == ["no_clone_source"]
    assert replica.rest("/failover", "POST", {"candidate": replica.name})[0] == 503
    assert replica.rest("/reinitialize", "POST", {})[0] == 503
    assert await_agreement(origin(replica), lambda: fresh.status(code=None))["health"] == "critical"
    manage(fresh, "resume")
    fresh.wait_healthy()
    stays("the refused reinitialization does not start later", 5, lambda: replica.postmaster().pid == postmaster)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root to act as the user of the cluster")
def test_resuming_warns_of_a_replica_that_was_promoted_by_hand(fresh):
    leader, replica = fresh.primary(), fresh.replicas()[0]
    manage(fresh, "pause")
    subprocess.run([f"{BIN}/pg_ctl", "promote", "-D", replica.data], user=os.stat(replica.data).st_uid, cwd="/", check=True)
    warning = wait_until("the warning", 30, lambda: check(leader, "resume")["warnings"].get("resume_stops_primary"))
    assert replica.name in warning and warning in manage(fresh, "resume", "--dry-run").err


def test_idle_time_is_not_lag(cluster):
    """`status` showed the time since the last replayed commit."""
    leader, replica = cluster.primary(), cluster.replicas()[0]
    leader.sql("create table before_idle ()")
    time.sleep(12)
    end = leader.sql("select pg_current_wal_flush_lsn()")[0]
    wait_until("the replica has replayed everything", 30, lambda: replica.sql(f"select pg_last_wal_replay_lsn() >= '{end}'")[0] == "t")
    began = time.monotonic()
    replica.sql("select pg_wal_replay_pause()")
    try:
        leader.sql("create table after_idle ()")

        def lag():
            seconds = next(member["lag_seconds"] for member in cluster.status()["members"] if member["name"] == replica.name)
            return seconds if seconds > 2 else None
        assert wait_until("a lag", 30, lag) <= time.monotonic() - began + 1
    finally:
        replica.sql("select pg_wal_replay_resume()")


def test_the_registration_of_a_pooler_expires_after_the_clusters_ttl(cluster):
    """The first pooler of a cluster kept a lease of 30 s, so the page noticed its loss that late."""
    ttl = json.loads(cluster.primary().rest("/config")[1])["ttl"]

    def granted():
        [key] = json.loads(cluster.etcdctl("get", "--prefix", f"/service/{cluster.name}/pgdba/pooler/", "--write-out=json"))["kvs"]
        return json.loads(cluster.etcdctl("lease", "timetolive", f"{key['lease']:x}", "--write-out=json"))["granted-ttl"]
    wait_until("the pooler's lease has the ttl", 15, lambda: granted() == ttl)
