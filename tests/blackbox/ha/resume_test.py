"""Elections and the end of a pause in an asynchronous cluster, where only the lock keeps a second primary from accepting writes."""
import os
import signal
import time

import pytest

from harness import ports
from harness.agents import BIN
from harness.commands import pgdba
from harness.hooks import members
from harness.servers import http
from harness.waiting import stays, wait_until

TTL = 6

pytestmark = pytest.mark.timeout(300)


@pytest.fixture
def paused(site):
    pair = members(site, 2, ttl=TTL)
    assert pair[0].rest("config", "PATCH", pause=True) == 200
    wait_until("both members are paused", 30, lambda: all(site.status(name).get("pause") for name in site.agents))
    return pair


def stop_agent(member, other):
    member.agent.child.terminate()
    member.agent.child.wait(60)
    wait_until("the lock has expired", 60, lambda: other.site.status("m2").get("cluster_unlocked"))


def test_no_replica_is_promoted_beside_a_primary_without_an_agent(site, paused):
    leader, replica = paused
    stop_agent(leader, replica)
    replica.kill()
    replica.agent.start()
    wait_until("m2 responds", 30, lambda: site.status("m2")["pause"])
    resumed = pgdba(site, "cluster", "resume", code=None)
    assert resumed.code == 0 and "start that agent" in resumed.err, resumed
    wait_until("m2 runs", 60, lambda: replica.sql("select 1"))
    stays("m2 remains a standby", 3 * TTL, lambda: replica.sql("select pg_is_in_recovery()") == ("t",), every=0.5)
    refused = pgdba(site, "cluster", "recover", "--yes", code=None)
    assert refused.code != 0 and "m1 still runs as a primary" in refused.err, refused
    assert "PostgreSQL on m1 still runs as a primary" in str(site.status("m2"))
    site.postmaster("m1").send(signal.SIGINT)
    site.wait_leader("m2", 90)


def test_resume_asks_before_it_stops_a_primary_that_was_promoted_by_hand(site, paused):
    leader, replica = paused
    stop_agent(leader, replica)
    assert replica.sql("select pg_promote()") == ("t",)
    wait_until("etcd shows the new timeline", 30, lambda: '"timeline":2' in http(f"http://127.0.0.1:{replica.agent.rest}/cluster")[1].replace(" ", ""))
    leader.agent.start()
    wait_until("m1 responds", 30, lambda: site.status("m1")["role"] == "primary")
    stays("m1 leaves the lock alone", TTL, lambda: leader.rest("primary") == 503, every=0.5)
    refused = pgdba(site, "cluster", "resume", code=None)
    assert refused.code != 0 and "running as a primary without the leader lock: m1, m2" in refused.err, refused
    assert site.status("m2")["pause"]


def test_the_lock_follows_a_longer_ttl_during_a_pause(site, paused):
    """It stayed on the short lease, so its deadline could be too close when the pause ended."""
    leader, _ = paused
    postmaster = site.postmaster("m1")
    assert leader.rest("config", "PATCH", ttl=30) == 200
    site.said("m1", "moving the leader lock to a new lease", 60)
    leader.agent.child.terminate()
    leader.agent.child.wait(60)
    time.sleep(TTL)
    leader.agent.start()
    wait_until("m1 holds the lock", 30, lambda: leader.rest("primary") == 200)
    assert pgdba(site, "cluster", "resume", code=None).code == 0
    stays("the primary keeps running", 3, postmaster.alive, every=0.5)


def test_a_foreign_server_at_the_address_of_the_lost_leader_is_ignored(site):
    """The replica replaced the only copy of the data with a clone of that server."""
    leader, replica = members(site, 2, ttl=10)
    leader.sql("create table kept as select 42 n")
    site.initdb("foreign", ports.free_ports(1)[0])
    site.start("foreign")
    site.sql("foreign", "create role replicator replication login password 'b'")
    site.stop("foreign")
    wait_until("m2 has the table", 30, lambda: replica.sql("table kept"))
    leader.kill()
    site.start("foreign", "-p", str(site.ports["m1"]))
    site.wait_leader("m2", 90)
    assert replica.sql("table kept") == ("42",)


@pytest.mark.parametrize("agent_returns", [False, True])
def test_an_older_copy_at_the_address_of_the_lost_leader_is_ignored(site, agent_returns):
    leader, replica = members(site, 2, ttl=10)
    copy = os.path.join(site.make("copy"), "data")
    site.run(f"{BIN}/pg_basebackup", "-D", copy, "-h", "127.0.0.1", "-p", site.ports["m1"], "-U", "replicator", "-c", "fast", "-N")
    os.remove(f"{copy}/standby.signal")
    for statement in ("select pg_switch_wal()", "create table kept as select 42 n") + ("insert into kept table kept", "select pg_switch_wal()") * 2:
        leader.sql(statement)
    wait_until("m2 has the rows", 30, lambda: replica.sql("select count(*) from kept") == ("4",))
    leader.kill()
    options = f"-p {site.ports['m1']} -k {copy} -c hba_file={copy}/pg_hba.conf -c ident_file={copy}/pg_ident.conf -c data_directory={copy}"
    site.run(f"{BIN}/pg_ctl", "-w", "-D", copy, "-l", f"{copy}/log.txt", "-o", options, "start")
    if agent_returns:
        leader.agent.start()
        site.said("m1", "could not bind", 60)
        stays("m2 is not cloned", 3, lambda: replica.agent.tail(1000).count(" clone from ") == 1, every=0.5)
        leader.agent.kill()
    else:
        site.said("m2", "waiting for the agent of m1 to confirm", 60)
    site.run(f"{BIN}/pg_ctl", "-w", "-D", copy, "-m", "immediate", "stop")
    site.wait_leader("m2", 90)
    assert replica.sql("select count(*) from kept") == ("4",)
