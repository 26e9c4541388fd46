"""Leader changes while a replica cannot replay or receive WAL. The members are a1, a2 …, and b1, b2 form a standby cluster."""
import concurrent.futures
import contextlib
import os
import signal
import time

import psycopg
import pytest

from harness import processes
from harness.waiting import wait_until

STARTUP = "from pg_stat_activity where backend_type = 'startup'"
UNLIMITED_CONFLICTS = {"parameters": {"max_standby_streaming_delay": -1, "max_standby_archive_delay": -1}}


def switch_over(clusters, leader, **request):
    clusters.send(leader, "POST", "switchover", {"leader": leader, **request})


@contextlib.contextmanager
def suspended(pid):
    os.kill(int(pid), signal.SIGSTOP)
    try:
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.kill(int(pid), signal.SIGCONT)


@contextlib.contextmanager
def recovery_conflict(clusters, *replicas):
    site = clusters.site
    clusters.replicates("a1", *replicas)
    with contextlib.ExitStack() as stack:
        for name in replicas:
            stack.enter_context(contextlib.closing(psycopg.connect(site.conninfo(name)))).execute("table t")
        site.sql("a1", "alter table t add m int")
        for name in replicas:
            wait_until(f"replay on {name} waits", 30, lambda: site.sql(name, f"select wait_event_type {STARTUP}") == ("Lock",))
        yield


def test_readers_do_not_block_the_successor_or_its_only_standby(clusters):
    clusters.create("a1", "a2", "a3", synchronous_mode="quorum", postgresql=UNLIMITED_CONFLICTS)
    clusters.configure("a1", synchronous_mode_strict=True)
    for name in ("a2", "a3"):
        clusters.wait_role("quorum", name)
    with recovery_conflict(clusters, "a2", "a3"):
        clusters.site.agents["a1"].stop()
        clusters.replicates(clusters.first_with_role("primary", "a2", "a3"), "a2", "a3")


def test_a_conflict_is_kept_on_a_member_that_is_never_synchronous(clusters):
    clusters.create("a1", "a2", synchronous_mode="quorum", postgresql=UNLIMITED_CONFLICTS)
    clusters.site.agent("a3", scope="a", top={"tags": {"nosync": True, "nofailover": True}})
    with recovery_conflict(clusters, "a3"):
        switch_over(clusters, "a1", candidate="a2")
        clusters.wait_role("primary", "a2")
        clusters.replicates("a2", "a1")
        assert clusters.site.sql("a3", f"select wait_event_type {STARTUP}") == ("Lock",)


def test_a_switchover_to_a_member_with_a_locked_catalog_is_refused(clusters):
    clusters.create("a1", "a2", postgresql=UNLIMITED_CONFLICTS)
    clusters.wait_role("replica", "a2")
    with psycopg.connect(clusters.site.conninfo("a2")) as reader:
        reader.execute("select count(*) from pg_authid")
        waiting = "select from pg_locks where not granted"
        reader.execute(waiting)
        clusters.site.sql("a1", "vacuum full pg_authid")
        wait_until("replay waits", 30, lambda: reader.execute(waiting).rowcount)
        with pytest.raises(AssertionError, match=": 412 "):
            switch_over(clusters, "a1", candidate="a2")
        clusters.site.said("a1", "logins to its PostgreSQL time out")


def test_a_reader_does_not_block_an_asynchronous_failover(clusters):
    clusters.create("a1", "a2", postgresql=UNLIMITED_CONFLICTS)
    started = clusters.site.sql("a2", "select pg_postmaster_start_time()")
    with recovery_conflict(clusters, "a2"):
        clusters.kill("a1")
        clusters.wait_role("primary", "a2")
    assert clusters.site.sql("a2", "select pg_postmaster_start_time()") == started


def test_a_switchover_prefers_the_replica_that_has_replayed_more(clusters):
    clusters.create("a1", "a2", "a3", postgresql=UNLIMITED_CONFLICTS)
    with recovery_conflict(clusters, "a2"):
        clusters.replicates("a1", "a3")
        switch_over(clusters, "a1")
        assert clusters.first_with_role("primary", "a2", "a3") == "a3"


def create_with_preferred_replica(clusters):
    clusters.create("a1", "a3")
    clusters.site.agent("a2", scope="a", top={"tags": {"failover_priority": 5}})
    for name in ("a2", "a3"):
        clusters.wait_role("replica", name)
    clusters.replicates("a1", "a2", "a3")
    current = "select count(*) from pg_stat_replication where flush_lsn = pg_current_wal_flush_lsn()"
    wait_until("both replicas report no lag", 30, lambda: clusters.site.sql("a1", current) == ("2",))


def test_a_switchover_avoids_a_stalled_replica(clusters):
    create_with_preferred_replica(clusters)
    started = clusters.site.sql("a1", "select pg_postmaster_start_time()")
    with suspended(*clusters.site.sql("a2", "select pid from pg_stat_wal_receiver")):
        with pytest.raises(AssertionError, match=": 412 "):
            switch_over(clusters, "a1", candidate="a2")
        clusters.site.said("a1", "is not receiving WAL")
        assert clusters.site.sql("a1", "select pg_postmaster_start_time()") == started
    clusters.replicates("a1", "a2", "a3")
    with suspended(*clusters.site.sql("a2", "select pid from pg_stat_wal_receiver")):
        switch_over(clusters, "a1")
        clusters.wait_role("primary", "a3")


@pytest.mark.parametrize("stalled", ["walreceiver", "host"])
def test_a_stopping_agent_avoids_a_stalled_replica(clusters, stalled):
    create_with_preferred_replica(clusters)
    pids = list(clusters.site.sql("a2", "select pid from pg_stat_wal_receiver"))
    if stalled == "host":
        pids += [process.pid for process in processes.below(os.path.join(clusters.site.directory, "a2"))]
    with contextlib.ExitStack() as stack:
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                stack.enter_context(suspended(pid))
        clusters.site.agents["a1"].stop(40)
        clusters.wait_role("primary", "a3")
    clusters.site.said("a1", "a3 may take the lock")
    clusters.site.said("a1", "a2 is not receiving WAL")


def test_a_standby_leader_refuses_a_switchover_to_a_lagging_member(clusters):
    clusters.create("a1")
    clusters.create("b1", "b2", standby_cluster=clusters.source("a1"))
    with suspended(*clusters.site.sql("b2", "select pid from pg_stat_wal_receiver")):
        clusters.site.sql("a1", "create table large as select generate_series(1, 100000)")
        clusters.replicates("a1", "b1")
        with pytest.raises(AssertionError, match=": 412 "):
            switch_over(clusters, "b1", candidate="b2")
    clusters.replicates("a1", "b2")
    switch_over(clusters, "b1", candidate="b2")
    clusters.wait_role("standby-leader", "b2")


def test_a_promotion_continues_while_replay_advances(clusters):
    """The startup process is suspended for most of the time, so that replay takes longer than twice ttl."""
    ttl, site = 8, clusters.site
    clusters.create("a1", "a2", "a3", ttl=ttl, synchronous_mode="quorum")
    clusters.wait_role("quorum", "a2")
    started = site.sql("a2", "select pg_postmaster_start_time()")
    (startup,) = site.sql("a2", f"select pid {STARTUP}")
    site.sql("a2", "select pg_wal_replay_pause()")
    with psycopg.connect(site.conninfo("a1")) as primary:
        primary.execute("create table large (n int primary key); insert into large select generate_series(1, 1000000)")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        pool.submit(switch_over, clusters, "a1", candidate="a2")  # the request times out before the promotion
        for _ in range(ttl + 3):
            with suspended(startup):
                time.sleep(2)
            time.sleep(0.005)
        with suspended(startup):
            assert site.sql("a2", "select pg_is_in_recovery()") == ("t",), "replay was too fast for this test"
    clusters.wait_role("primary", "a2")
    assert site.sql("a2", "select pg_postmaster_start_time()") == started
