"""docs/migrate.md with real Patroni 4: the move and its reversal under load, and the loss of the leader at each stage."""
import json
import pathlib
import time

import pytest
import yaml

from harness.journal import Journal, same_everywhere
from harness.manual import DOCS
from harness.mixed import SLOTS, MixedCluster
from harness.promises import promise
from harness.servers import http
from harness.timing import record_time
from harness.waiting import stays, wait_until

pytestmark = [pytest.mark.timeout(900), pytest.mark.usefixtures("program")]
MODES = pytest.mark.parametrize("mode", [False, True, "quorum"], ids=["async", "priority", "quorum"])


def documented(cluster, line, **values):
    assert line in (DOCS / "migrate.md").read_text(), f"the page does not say: {line}"
    return cluster.pgdba(*(values.get(word, word) for word in line.split()[1:]))


def patroni_cluster(directory, release, mode):
    return MixedCluster(directory, release, dict.fromkeys(("db1", "db2", "db3"), "patroni"), synchronous_mode=mode, failsafe_mode=True, slots=SLOTS)


def light_load(cluster):
    return Journal(cluster.endpoints, writers=2, pause=0.05, patience=3.0)


def wait_for_writes(journal):
    since = time.monotonic()
    wait_until("a write is acknowledged", 120, lambda: journal.acknowledged_since(since))


def wait_for_slots(cluster):
    query = "select count(*) from pg_replication_slots where slot_name in ('archiver', 'changes')"
    wait_until("every member has the configured slots", 120, lambda: all(cluster.sql(name, query)[0] == "2" for name in cluster.names), every=0.5)
    cluster.wait_ready()


def advance_logical_slot(cluster):
    """The slot is older than the replicas. Patroni copies it without its WAL, which pgdba refuses to do after a rewind."""
    leader = cluster.leader()
    position = cluster.sql(leader, "select pg_current_wal_flush_lsn()")[0]

    def advanced():
        cluster.sql(leader, "checkpoint")
        cluster.sql(leader, "select pg_replication_slot_advance('changes', pg_current_wal_flush_lsn())")
        query = f"select count(*) from pg_replication_slots where slot_name = 'changes' and restart_lsn >= '{position}'"
        return all(cluster.sql(name, query)[0] == "1" for name in cluster.names)
    wait_until("every copy of the slot has its WAL", 120, advanced, every=1)
    cluster.wait_ready()


def replicas(cluster):
    leader = cluster.leader()
    return [name for name in cluster.names if name != leader]


def survive_etcd_outage(cluster, journal):
    leader = cluster.leader()
    postmaster = cluster.postmaster(leader).pid
    cluster.etcd.stop()
    stays("the primary keeps running", cluster.dynamic["ttl"] + 5, lambda: cluster.postmaster(leader).pid == postmaster, every=0.5)
    wait_for_writes(journal)
    cluster.etcd.start()
    restarted = time.time()
    wait_until("all members reach etcd", 60, lambda: all(cluster.status(name)["dcs_last_seen"] > restarted for name in cluster.names), every=0.5)
    wait_until("the consents expire", 90, lambda: not any("failsafe_mode_is_active" in cluster.status(name) for name in cluster.names), every=0.5)
    cluster.wait_ready()
    assert (cluster.leader(), cluster.postmaster(leader).pid) == (leader, postmaster)


def move(cluster, journal, kind):
    began, leader = time.monotonic(), cluster.leader()
    postmaster = cluster.postmaster(leader).pid
    for name in replicas(cluster):
        cluster.replace_agent(name, kind)
        documented(cluster, "pgdba cluster status --name shop")
        wait_for_writes(journal)
    assert cluster.postmaster(leader).pid == postmaster
    candidate, switched = (cluster.synchronous() or replicas(cluster))[0], time.monotonic()
    called = len(cluster.callbacks(candidate))
    documented(cluster, "pgdba cluster switchover --name shop --candidate MEMBER --yes", MEMBER=candidate)
    wait_for_writes(journal)
    cluster.wait_ready()
    wait_until("the callback has run", 30, lambda: "on_role_change primary mixed" in cluster.callbacks(candidate)[called:])
    cluster.replace_agent(leader, kind)
    assert cluster.leader() == candidate
    wait_for_slots(cluster)
    record_time(f"migration_to_{kind}_replicas", journal.longest_gap(began, switched))
    record_time(f"migration_to_{kind}_switchover", journal.longest_gap(switched))


@MODES
def test_move_and_undo(folder, tree13, mode):
    with patroni_cluster(folder, tree13, mode) as cluster:
        wait_for_slots(cluster)
        for name in cluster.names:
            documented(cluster, "pgdba agent FILE --validate-config", FILE=cluster.file(name))
        documented(cluster, "pgdba cluster connect --name shop --patroni-url URLS", URLS=",".join(map(cluster.url, cluster.names)))
        with light_load(cluster) as journal:
            wait_for_writes(journal)
            move(cluster, journal, "pgdba")
            move(cluster, journal, "patroni")
        verdict = journal.verify().check(at_least=100)
        assert {write.timeline for write in journal.acknowledged()} == {1, 2, 3}, "one change of primary in each direction"
        wait_until("all members have the same rows", 60, lambda: same_everywhere(cluster.endpoints))
        decoded = "select count(*) from pg_logical_slot_peek_changes('changes', null, null) where data like 'table public.journal: INSERT%'"
        assert int(cluster.sql(cluster.leader(), decoded)[0]) >= verdict.acknowledged


@pytest.mark.parametrize("role", ["primary", "replica"])
def test_a_server_that_patroni_left_running_in_a_pause_keeps_its_settings(folder, tree13, role):
    """On a member that had run pgdba before, the agent cleared synchronous_standby_names, and commits no longer waited."""
    with MixedCluster(folder, tree13, {"db1": "pgdba", "db2": "pgdba"}, synchronous_mode=True, synchronous_mode_strict=True) as cluster:
        file = pathlib.Path(cluster.file("db2"))
        settings = yaml.safe_load(file.read_text())
        settings["postgresql"]["pg_hba"].append("local all all trust")  # lets the agent connect to Patroni's server
        file.write_text(yaml.safe_dump(settings))
        cluster.replace_agent("db2", "patroni")
        if role == "primary":
            assert cluster.switchover("db1", "db2")[0] == 200
            cluster.wait_ready()
        cluster.pgdba("cluster", "pause", "--yes", "--patroni-url", cluster.url("db1"))
        wait_until("Patroni acts on the pause", 60, lambda: "PAUSE: no action" in cluster.agents["db2"].tail(10))
        query = "select current_setting('synchronous_standby_names'), current_setting('primary_conninfo')"
        before = cluster.sql("db2", query)
        assert before[0] == "db1" if role == "primary" else "db2" in before[1]
        cluster.agents["db2"].stop(90)
        cluster.start_agent("db2", "pgdba")
        wait_until("the agent runs", 60, lambda: "situation=paused" in cluster.agents["db2"].tail(30))
        stays("the settings are unchanged", 5, lambda: cluster.sql("db2", query) == before, every=0.3)
        with light_load(cluster) as journal:
            wait_for_writes(journal)
            cluster.pgdba("cluster", "resume", "--yes", "--patroni-url", cluster.url("db1"))
            cluster.wait_ready()
            wait_for_writes(journal)
        journal.verify().check(at_least=2)


def test_failsafe_mode_under_either_leader(folder, tree13):
    agents = {"db1": "patroni", "db2": "pgdba", "db3": "patroni"}
    with MixedCluster(folder, tree13, agents, failsafe_mode=True) as cluster:
        with light_load(cluster) as journal:
            for successor in ("db2", "db1"):
                wait_until("all members are in the failsafe key", 30, lambda: set(cluster.status(cluster.leader(), "/failsafe")) == set(agents))
                survive_etcd_outage(cluster, journal)
                assert cluster.switchover(cluster.leader(), successor)[0] == 200
                cluster.wait_ready()
        journal.verify().check(at_least=100)


def arrange(cluster, leader_kind, replica_kinds):
    if cluster.kinds[cluster.leader()] != leader_kind:
        for name in replicas(cluster):
            if cluster.kinds[name] != leader_kind:
                cluster.replace_agent(name, leader_kind)
        cluster.replace_agent(cluster.leader(), replica_kinds[0])  # stopping either agent hands the lock over
    for name, kind in zip(sorted(replicas(cluster), key=cluster.kinds.get), replica_kinds):
        if cluster.kinds[name] != kind:
            cluster.replace_agent(name, kind)
    assert cluster.kinds[cluster.leader()] == leader_kind


@MODES
def test_loss_of_the_leader_at_each_stage(folder, tree13, mode):
    stages = [("patroni", ("pgdba", "pgdba")), ("pgdba", ("patroni", "pgdba")), ("pgdba", ("patroni", "patroni")), ("patroni", ("patroni", "pgdba"))]
    with patroni_cluster(folder, tree13, mode) as cluster:
        wait_for_slots(cluster)
        advance_logical_slot(cluster)
        with light_load(cluster) as journal:
            for stage in stages:
                arrange(cluster, *stage)
                wait_for_slots(cluster)
                wait_for_writes(journal)
                lost, began = cluster.leader(), time.monotonic()
                cluster.kill_node(lost)
                wait_for_writes(journal)
                record_time("mixed_cluster_failover", journal.longest_gap(began))
                cluster.start_agent(lost)
                wait_for_slots(cluster)
                primaries = [name for name in cluster.names if cluster.status(name)["role"] == "primary"]
                assert primaries == [cluster.leader()] != [lost], stage
        verdict = journal.verify()
        promise(not verdict.second_primary, f"two primaries acknowledged writes: {verdict}")
        if mode:
            verdict.check(at_least=100)
        wait_until("all members have the same rows", 60, lambda: same_everywhere(cluster.endpoints))


@pytest.mark.parametrize("mode", [False, True], ids=["async", "priority"])
def test_manual_failover_to_a_lagging_member_without_a_leader(folder, tree13, mode):
    with MixedCluster(folder, tree13, {"db1": "pgdba", "db2": "pgdba"}, ttl=10, maximum_lag_on_failover=1, synchronous_mode=mode) as cluster:
        cluster.agents["db2"].stop(60)
        cluster.sql("db1", "create table missed as select generate_series(1, 1000)")
        stays("the leader has time to publish its position", 10, lambda: cluster.leader() == "db1", every=1)
        cluster.kill_node("db1")
        cluster.start_agent("db2")
        reason = "only db1 can become the leader" if mode else "replication lag is too high"
        wait_until(reason, 90, lambda: reason in cluster.status("db2")["pgdba"]["situation"], every=0.5)
        status, text = http(cluster.url("db2") + "/failover", "POST", json.dumps({"candidate": "db2"}), seconds=60)
        assert (status, cluster.leader()) == ((412, None) if mode else (200, "db2")), text


@pytest.mark.parametrize("source_kind, standby_kind", [("patroni", "pgdba"), ("pgdba", "patroni")])
def test_the_sides_of_a_standby_cluster_run_different_agents(folder, tree13, source_kind, standby_kind):
    def replicate(value):
        wait_until("the source accepts a write", 60, lambda: source.sql(source.leader(), f"insert into marks values ({value}) returning 1"))
        for name in standby.names:
            wait_until(f"{name} has row {value}", 90, lambda: standby.sql(name, "select max(id) from marks")[0] == str(value), every=0.3)
        standby.wait_ready()

    def move_leader(cluster):
        candidate = replicas(cluster)[0]
        assert cluster.switchover(cluster.leader(), candidate)[0] == 200
        cluster.wait_ready()
        assert cluster.leader() == candidate

    # The password file that Patroni writes assumes that all hosts use the same port.
    with MixedCluster(folder, tree13, dict.fromkeys(("a1", "a2"), source_kind), replication_auth="trust", slots={"site": {"type": "physical"}}) as source:
        remote = {"host": "127.0.0.1,127.0.0.1", "port": ",".join(map(str, source.ports)), "primary_slot_name": "site"}
        source.sql("a1", "create table marks(id int)")
        with MixedCluster(f"{folder}/b", tree13, dict.fromkeys(("b1", "b2"), standby_kind), scope="standby", standby_cluster=remote) as standby:
            replicate(1)
            move_leader(source)
            replicate(2)
            # The standby cluster then moves to the other agent like any other cluster.
            standby.replace_agent("b2", source_kind)
            move_leader(standby)
            replicate(3)
            assert standby.status("b2")["role"] == "standby_leader"
            standby.pgdba("cluster", "connect", "--name", "standby", "--patroni-url", standby.url("b2"))
            standby.pgdba("cluster", "config", "set", "standby_cluster=null", "--name", "standby", "--yes")
            wait_until("the promoted cluster accepts a write", 90, lambda: standby.sql("b2", "insert into marks values (4) returning 1"))
            wait_until("its replica follows", 90, lambda: standby.sql("b1", "select max(id) from marks")[0] == "4")
