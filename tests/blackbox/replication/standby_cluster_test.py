"""Standby clusters (docs/standby-cluster.md). Members a1, a2 … form one cluster, and b1, b2 … another."""
import contextlib
import json
import os
import shutil
import signal

import pytest

from harness import ports
from harness.client import Session
from harness.servers import http
from harness.waiting import stays, wait_until

pytestmark = pytest.mark.timeout(500)


def test_two_clusters_fail_over_and_swap_roles(clusters):
    common = {"synchronous_mode": "quorum", "slots": {"other": {"type": "physical", "cluster_type": "primary"}}}
    clusters.create("a1", "a2", **common)
    clusters.create("b1", "b2", standby_cluster=clusters.source("a1", "a2", primary_slot_name="other", application_name="far"), **common)
    clusters.replicates("a1", "b1", "b2")
    assert [http(clusters.url("b1", path))[0] for path in ("standby-leader", "read-only", "primary", "replica")] == [200, 200, 503, 503]
    assert clusters.site.status("b1")["role"] == "standby_leader"
    reader = "select application_name from pg_stat_replication join pg_replication_slots on pid = active_pid where slot_name = 'other'"
    assert clusters.site.sql("a1", reader)[0] == "far"

    clusters.send("a1", "POST", "switchover", {"leader": "a1", "candidate": "a2"})
    clusters.wait_role("primary", "a2")
    clusters.replicates("a2", "a1", "b1", "b2")
    clusters.kill("b1")
    clusters.wait_role("standby-leader", "b2")
    clusters.start("b1")
    clusters.replicates("a2", "b1", "b2")

    clusters.write("a2")
    clusters.configure("a2", standby_cluster=clusters.source("b1", "b2", primary_slot_name="other"))
    clusters.wait_role("standby-leader", "a2")
    clusters.configure("b2", standby_cluster=None)
    clusters.wait_role("primary", "b2")
    clusters.replicates("b2", "b1", "a1", "a2")
    assert clusters.content("b2") == [str(n + 1) for n in range(clusters.rows)]
    clusters.wait_role("quorum", "b1")
    clusters.kill("b2")
    clusters.wait_role("primary", "b1")
    clusters.replicates("b1", "a1", "a2")
    assert clusters.copies("a1") == {"clones": 0, "rewinds": 0}
    assert clusters.copies("a2") == clusters.copies("b1") == {"clones": 1, "rewinds": 0}


@pytest.mark.parametrize("mode", ["quorum", False])
def test_a_switchover_to_a_member_that_has_just_been_cloned(clusters, mode):
    clusters.create("a1", "a2", synchronous_mode=mode)
    clusters.send("a1", "POST", "switchover", {"leader": "a1", "candidate": "a2"})
    clusters.wait_role("primary", "a2")
    clusters.replicates("a2", "a1")


def test_a_standby_cluster_replicates_after_a_switchover_in_a_pause(clusters):
    """The old and the new standby leader streamed from each other."""
    clusters.create("a1")
    members = ("b1", "b2", "b3")
    clusters.create(*members, standby_cluster=clusters.source("a1"))
    clusters.replicates("a1", *members)
    clusters.configure("b1", pause=True)
    wait_until("all members are paused", 30, lambda: all(clusters.site.status(name).get("pause") for name in members))
    clusters.send("b1", "POST", "switchover", {"leader": "b1", "candidate": "b2"})
    for name in ("b1", "b3"):
        clusters.site.wait_replica(name, "b2")
    clusters.replicates("a1", *members)

    with pytest.raises(AssertionError, match="cannot be reinitialized in a pause"):
        clusters.send("b2", "POST", "reinitialize", {"force": True})

    clusters.kill("a1")
    clusters.send("b2", "POST", "restart", {})
    wait_until("the pause applies again", 30, lambda: clusters.site.status("b2")["pgdba"]["situation"].startswith("PAUSE"))


def test_a_pause_applies_to_a_member_whose_relay_has_left_after_a_switchover(clusters):
    clusters.create("a1")
    clusters.create("b1", "b2", standby_cluster=clusters.source("a1"))
    clusters.site.agent("b3", scope="b", top={"tags": {"replicatefrom": "b1"}})
    members = ("b1", "b2", "b3")
    clusters.replicates("a1", *members)
    clusters.configure("b1", pause=True)
    wait_until("all members are paused", 30, lambda: all(clusters.site.status(name).get("pause") for name in members))
    clusters.send("b1", "POST", "switchover", {"leader": "b1", "candidate": "b2"})
    clusters.site.wait_replica("b1", "b2")
    clusters.replicates("a1", *members)

    clusters.site.agents["b1"].kill()
    wait_until("the key of b1 expires", 60, lambda: len(json.loads(http(clusters.url("b3", "cluster"))[1])["members"]) == 2)
    stays("b3 is paused", 2, lambda: clusters.site.status("b3")["pgdba"]["situation"].startswith("PAUSE"))
    assert clusters.site.sql("b3", "select sender_port from pg_stat_wal_receiver")[0] == str(clusters.site.ports["b1"])


def test_a_standby_cluster_that_is_ahead_of_a_new_primary_is_rewound(clusters):
    clusters.create("a1", "a2", maximum_lag_on_failover=2 ** 30)
    clusters.create("b1", "b2", standby_cluster=clusters.source("a1", "a2"))
    clusters.replicates("a1", "a2", "b2")
    clusters.site.agents["a2"].stop()
    clusters.replicates("a1", "b1", "b2")
    clusters.kill("a1")
    clusters.start("a2")
    clusters.wait_role("primary", "a2")
    clusters.replicates("a2", "b1", "b2")
    assert clusters.content("b2") == ["1", "3"]
    assert clusters.copies("b1") == clusters.copies("b2") == {"clones": 1, "rewinds": 1}


def demote_without_an_unacknowledged_row(clusters):
    """Only a1 has row 2. It returns after its successor, which is the result, has demoted the cluster."""
    clusters.create("a1", "a2", "a3", synchronous_mode="quorum")
    clusters.replicates("a1", "a2", "a3")
    for name in ("a2", "a3"):
        clusters.wait_role("quorum", name)
    walsenders = clusters.site.sql("a1", "select string_agg(pid::text, ' ') from pg_stat_replication")[0].split()
    for pid in walsenders:
        os.kill(int(pid), signal.SIGSTOP)
    session = Session(clusters.site.conninfo("a1"), 10)
    assert session.query("insert into t values (2)", 0.1).outcome != "ok"
    waiting = "select count(*) from pg_stat_activity where wait_event = 'SyncRep' and query like 'insert%'"
    wait_until("the commit waits for a standby", 30, lambda: clusters.site.sql("a1", waiting)[0] == "1")
    clusters.rows += 1
    os.kill(clusters.site.agents["a1"].pid, signal.SIGSTOP)
    clusters.configure("a2", standby_cluster={"host": "127.0.0.1", "port": ports.free_ports(1)[0]})
    for pid in (*walsenders, clusters.site.agents["a1"].pid):  # before anything can resume them
        with contextlib.suppress(ProcessLookupError):  # it can already have ended with its postmaster
            os.kill(int(pid), signal.SIGKILL)
    clusters.kill("a1")
    leader = clusters.first_with_role("standby-leader", "a2", "a3")
    assert clusters.content(leader) == ["1"]
    clusters.start("a1")
    wait_until("a1 runs as a standby", 90, lambda: clusters.content("a1") == ["1", "2"])
    return leader


def test_a_former_primary_hides_a_row_that_the_promotion_of_its_cluster_removes(clusters):
    leader = demote_without_an_unacknowledged_row(clusters)
    stays("a1 rejects clients", 5, lambda: clusters.rejects_clients("a1"))
    wait_until("a1 reports the reason", 30, lambda: "the remote primary may lack" in json.dumps(clusters.site.status("a1")))
    clusters.configure(leader, standby_cluster=None)
    clusters.wait_role("primary", leader)
    clusters.replicates(leader, "a1")
    assert clusters.content("a1") == ["1", "3"]
    wait_until("a1 accepts clients", 90, lambda: not clusters.rejects_clients("a1"))


def test_a_former_primary_that_leads_hides_its_row_until_the_remote_side_has_it(clusters):
    leader = demote_without_an_unacknowledged_row(clusters)
    wait_until("a1 has published that it runs", 30, lambda: any(
        member["name"] == "a1" and member["state"] in ("running", "streaming") for member in json.loads(http(clusters.url(leader, "cluster"))[1])["members"]))
    clusters.send(leader, "POST", "switchover", {"leader": leader, "candidate": "a1"})
    wait_until("the row reaches the previous leader", 90, lambda: clusters.content(leader) == ["1", "2"])
    stays("a1 rejects clients", 5, lambda: clusters.rejects_clients("a1"))
    clusters.create("b1", standby_cluster=clusters.source("a1"))
    clusters.configure("a1", standby_cluster=clusters.source("b1"))
    wait_until("a1 accepts clients", 90, lambda: not clusters.rejects_clients("a1"))
    clusters.configure("b1", standby_cluster=None)
    clusters.wait_role("primary", "b1")
    clusters.replicates("b1", "a1", "a2", "a3")
    assert clusters.content("a1") == ["1", "2", "3"]


def test_a_former_primary_and_a_new_member_serve_reads_without_the_remote_primary(clusters):
    clusters.create("a1", "a2", synchronous_mode="quorum")
    clusters.replicates("a1", "a2")
    clusters.wait_role("quorum", "a2")
    clusters.site.agents["a1"].stop(60)
    clusters.wait_role("primary", "a2")
    clusters.write("a2")
    clusters.configure("a2", standby_cluster={"host": "127.0.0.1", "port": ports.free_ports(1)[0]})
    clusters.wait_role("standby-leader", "a2")
    for name in ("a1", "a3"):
        clusters.start(name)
    for name in ("a1", "a2", "a3"):
        wait_until(f"{name} serves reads", 90, lambda: not clusters.rejects_clients(name) and clusters.content(name) == ["1", "2"])


@pytest.mark.parametrize("mode", ["quorum", True])
def test_a_leader_that_is_lost_during_the_promotion_is_replaced(clusters, mode):
    clusters.create("a1")
    flags = clusters.site.make("flags")
    hangs_once = f"sh -c 'mkdir {flags}/attempted || exit 0; sleep 120'"
    clusters.create("b1", "b2", "b3", standby_cluster=clusters.source("a1"), synchronous_mode=mode, postgresql={"pre_promote": hangs_once})
    clusters.replicates("a1", "b1", "b2", "b3")
    clusters.configure("b1", standby_cluster=None)
    wait_until("the promotion begins", 90, lambda: os.path.exists(f"{flags}/attempted"))
    clusters.kill("b1")
    leader = clusters.first_with_role("primary", "b2", "b3")
    clusters.replicates(leader, "b2", "b3")
    assert clusters.content(leader) == ["1", "2"]


def test_wal_that_only_a_nofailover_member_has_blocks_the_election_until_a_remote_primary_answers(clusters):
    clusters.create("a1", "a2", postgresql={"parameters": {"wal_keep_size": "256MB"}})
    clusters.site.agent("a3", scope="a", top={"tags": {"nofailover": True}})
    clusters.create("b1", standby_cluster=clusters.source("a1"))
    clusters.replicates("a1", "a2", "a3", "b1")
    clusters.site.agents["a2"].stop(60)
    clusters.replicates("a1", "a3", "b1")
    clusters.configure("a1", standby_cluster=clusters.source("b1"))
    clusters.wait_role("standby-leader", "a1")
    clusters.kill("a1")
    shutil.rmtree(clusters.site.data("a1"))
    clusters.start("a2")
    clusters.site.said("a2", "only a3 has the WAL that was written before the demotion", 60)
    clusters.start("a1")  # only now, or it would clone b1 because no member can lead
    clusters.configure("b1", standby_cluster=None)
    clusters.wait_role("standby-leader", "a2")
    clusters.replicates("b1", "a1", "a2", "a3")
    assert clusters.content("a2") == ["1", "2", "3"]


def test_timelines_with_the_same_number_and_start_are_told_apart(clusters):
    clusters.create("a1", "a2")
    clusters.create("b1", standby_cluster=clusters.source("a1"))
    clusters.replicates("a1", "b1")
    clusters.configure("a1", standby_cluster={"restore_command": "false"})
    clusters.wait_role("standby-leader", "a1")
    for name in ("b1", "a1"):
        clusters.configure(name, standby_cluster=None)
        clusters.wait_role("primary", name)
    history = "select pg_read_file('pg_wal/00000002.history')"
    assert clusters.site.sql("a1", history) == clusters.site.sql("b1", history)
    clusters.replicates("a1", "a2")
    clusters.site.sql("b1", "create table padding as select generate_series(1, 100000)")
    clusters.configure("a1", standby_cluster=clusters.source("b1"))
    clusters.replicates("b1", "a1", "a2")
    assert clusters.content("a2") == ["1", "3"]


def test_a_standby_cluster_follows_a_primary_that_skipped_a_timeline(clusters):
    """The standby leader could not stream: the restarted primary had no history file for the skipped number."""
    attempted = os.path.join(clusters.site.make("flags"), "attempted")
    fails_once = f"sh -c 'test -e {attempted} || ! touch {attempted}'"
    clusters.create("a1", "a2", postgresql={"pre_promote": fails_once, "parameters": {"wal_keep_size": "256MB"}})
    clusters.create("b1", standby_cluster=clusters.source("a1", "a2"))
    clusters.replicates("a1", "a2", "b1")
    clusters.site.agents["b1"].stop()
    assert http(clusters.url("a1", "switchover"), "POST", json.dumps({"leader": "a1", "candidate": "a2"}), seconds=90)[0] == 503
    clusters.wait_role("primary", "a1")
    clusters.replicates("a1", "a2")
    assert [line[0] for line in clusters.site.sql("a1", "select pg_read_file('pg_wal/00000003.history')")[0].splitlines()] == ["1"]
    clusters.send("a1", "POST", "restart", {})
    clusters.wait_role("primary", "a1")
    clusters.start("b1")
    clusters.replicates("a1", "b1")
    assert clusters.copies("b1") == {"clones": 1, "rewinds": 0}


def test_a_wrong_host_destroys_nothing_and_missing_wal_is_replaced(clusters):
    clusters.create("a1", postgresql={"parameters": {"wal_keep_size": "16MB"}})
    clusters.create("c1")
    clusters.create("b1", "b2", standby_cluster=clusters.source("a1"))
    clusters.replicates("a1", "b2")
    clusters.configure("b1", standby_cluster=clusters.source("c1"))
    clusters.site.said("b1", "belongs to a different database system")
    for _ in range(5):
        clusters.write("a1")
        clusters.site.sql("a1", "select pg_switch_wal()")
        clusters.site.sql("a1", "checkpoint")
    assert clusters.content("b1")[0] == "1"
    assert clusters.copies("b1") == {"clones": 1, "rewinds": 0}
    clusters.configure("b1", standby_cluster=clusters.source("a1"))
    clusters.replicates("a1", "b1", "b2")
    clusters.site.said("b1", "is no longer available")


def test_a_delayed_standby_leader_is_cloned_only_when_it_needs_missing_wal(clusters):
    sql = clusters.site.sql
    clusters.create("a1", postgresql={"parameters": {"wal_keep_size": "16MB"}})
    clusters.create("b1", standby_cluster=clusters.source("a1"))
    clusters.replicates("a1", "b1")
    clusters.configure("b1", standby_cluster={"recovery_min_apply_delay": "1h"})
    wait_until("the delay is set", 30, lambda: sql("b1", "show recovery_min_apply_delay")[0] == "1h")
    clusters.write("a1")
    wait_until("replay waits", 30, lambda: sql("b1", "select count(*) from pg_stat_activity where wait_event = 'RecoveryApplyDelay'")[0] == "1")
    sql("a1", "select pg_terminate_backend(pid) from pg_stat_replication")
    for _ in range(5):
        clusters.write("a1")
        sql("a1", "select pg_switch_wal()")
        sql("a1", "checkpoint")
    stays("the delayed data is kept", 15, lambda: clusters.content("b1") == ["1"], every=0.5)
    clusters.configure("b1", standby_cluster={"recovery_min_apply_delay": None})
    clusters.replicates("a1", "b1")
    assert clusters.copies("b1") == {"clones": 2, "rewinds": 0}


def test_restarts_of_agents_and_of_the_whole_cluster_promote_nobody(clusters):
    clusters.create("a1")
    clusters.create("b1", "b2", standby_cluster=clusters.source("a1"))
    postmaster = clusters.site.postmaster("b1").pid
    clusters.site.agents["b1"].kill()
    clusters.start("b1")
    clusters.wait_role("standby-leader", "b1")
    assert clusters.site.postmaster("b1").pid == postmaster
    clusters.site.agents["b1"].stop()
    clusters.wait_role("standby-leader", "b2")
    clusters.site.agents["b2"].stop()
    for name in ("b1", "b2"):
        clusters.start(name)
    clusters.replicates("a1", "b1", "b2")
    assert [clusters.site.status(name)["timeline"] for name in ("b1", "b2")] == [1, 1]
