"""etcd's data is lost while every agent is down. All that the members remember is on their disks."""
import os
import signal

import pytest

from harness.data_loss import lose_disk, lose_etcd, missing
from harness.waiting import wait_until


def rows(cluster):
    return cluster.run("psql", "--name", cluster.name, "--", "-Atc", "select count(*) from kept").out.strip()


@pytest.fixture
def stopped(make_cluster):
    """Three nodes with a table, down again."""
    cluster = make_cluster()
    cluster.up()
    cluster.run("psql", "--name", cluster.name, "--", "-qc", "create table kept as select generate_series(1, 1000)")
    cluster.down()
    return cluster


def test_the_newest_data_leads_by_itself_or_by_one_command(stopped):
    # Nobody led, for ever: "etcd holds no trace of this cluster … remove the data directories".
    lose_etcd(stopped)
    stopped.up()
    assert rows(stopped) == "1000"

    # The same with one empty disk: it ran initdb and led, and applications reached an empty database.
    stopped.down()
    lose_etcd(stopped)
    lose_disk(stopped.nodes["pg-primary"])
    stopped.up("--timeout", 12, code=4)
    wait_until("status says who is missing", 60, lambda: missing(stopped) == "pg-primary (without data)")
    plan = stopped.run("cluster", "recover", "--name", stopped.name, "--dry-run")
    assert "pg-primary" in plan.err and "would make pg-replica" in plan.out, str(plan)
    refused = stopped.run("cluster", "recover", "--name", stopped.name, code=3)
    assert "--yes" in refused.err, str(refused)
    stopped.run("cluster", "recover", "--name", stopped.name, "--yes")
    assert rows(stopped) == "1000"
    again = stopped.run("cluster", "recover", "--name", stopped.name, "--yes")
    assert "nothing was changed" in again.err
    wait_until("the empty member is cloned", 60, lambda: stopped.nodes["pg-primary"].sql("select count(*) from kept")[0] == "1000")


def test_a_person_may_choose_another_leader_than_the_newest(stopped):
    lose_etcd(stopped)
    lose_disk(stopped.nodes["pg-primary"])
    stopped.up("--timeout", 1, code=4)
    wait_until("only the empty member is missing", 60, lambda: missing(stopped) == "pg-primary (without data)")
    plan = stopped.run("cluster", "recover", "--name", stopped.name, "--dry-run").out
    chosen = "pg-replica-1" if "would make pg-replica-2" in plan else "pg-replica-2"
    stopped.run("cluster", "recover", "--leader", chosen, "--name", stopped.name, "--yes")
    assert stopped.nodes[chosen].is_primary() and rows(stopped) == "1000"
    assert not missing(stopped)


@pytest.mark.parametrize("stalled", [False, True], ids=["running", "stopped for the election"])
def test_a_primary_lost_with_one_of_two_replicas_wants_a_person(stopped, stalled):
    """etcd is whole, and nobody can know whether the one that is left has every acknowledged write."""
    stopped.up()
    leader = stopped.wait_healthy()
    last, other = stopped.replicas()
    if stalled:  # the agent cannot verify that streaming has ended, so it stops the server
        os.kill(int(last.sql("select pid from pg_stat_activity where backend_type = 'startup'")[0]), signal.SIGSTOP)
    for node in (leader, other):  # neither may react if the other is killed first
        node.agent().send(signal.SIGSTOP)
    killed = [stopped.popen("kill", node.name, "--name", stopped.name, "--no-wait") for node in (leader, other)]
    assert [each.wait(30) for each in killed] == [0, 0]
    lost = " or ".join(sorted((leader.name, other.name)))

    def plan():
        said = stopped.run("cluster", "recover", "--name", stopped.name, "--dry-run", code=None).out
        return f"would make {last.name} the leader" in said and f"Writes stored only on {lost} will be lost" in said
    wait_until("the plan says what it may cost", 30, plan)
    if stalled:
        wait_until("the server is stopped", 30, lambda: last.postmaster() is None)
        wait_until("the plan is the same", 30, plan)
    assert stopped.primaries() == []
    assert "Strict mode is suspended" in stopped.run("cluster", "recover", "--name", stopped.name, "--yes").err
    assert last.is_primary() and rows(stopped) == "1000"
    last.sql("create table alone ()", 60)
    stopped.run("start", "--name", stopped.name)
    assert stopped.wait_healthy() is last
    wait_until("strict mode returns", 30, lambda: '"synchronous_mode_strict": true' in last.rest("/config")[1])
