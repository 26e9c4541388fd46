"""`restart --role replica` restarted a primary that had lost the leader lock, and other commands resolved roles to the wrong member."""
import os
import pty
import re
import select
import signal

import pytest

from harness.waiting import wait_until


def dry_run(cluster, *command, code=0):
    return cluster.run(*command, "--name", cluster.name, "--dry-run", code=code)


def replicas_to_restart(cluster):
    plan = dry_run(cluster, "cluster", "restart", "--role", "replica").out
    return {node for node in cluster.nodes.values() if node.name in plan}


def connect_with_psql(cluster, code=0):
    return cluster.run("psql", "--name", cluster.name, "--", "-Atc", "show port", code=code)


def wait_for_message(process, text):
    wait_until(f"the message {text}", 60, lambda: select.select([process.stderr], [], [], 0)[0] and text in os.read(process.stderr.fileno(), 4096))


def restart_after(cluster, event, *arguments):
    """Calls `event` while `cluster restart` waits for confirmation. Returns the exit code and the later messages."""
    keyboard, terminal = pty.openpty()
    with cluster.popen("cluster", "restart", *arguments, "--name", cluster.name, stdin=terminal) as restart:
        os.close(terminal)
        with open(keyboard, "wb", buffering=0) as keys:
            wait_for_message(restart, b"?")
            event()
            keys.write(b"y\n")
            errors = restart.communicate(timeout=120)[1]
    return restart.returncode, errors


def test_start_and_thaw_select_the_member_that_needs_them(fresh):
    leader, (first, second) = fresh.primary(), fresh.replicas()
    fresh.run("cluster", "pause", "--name", fresh.name, "--yes")
    fresh.run("freeze", "primary", "--no-wait", "--name", fresh.name)
    assert f"{leader.name} has rejoined" in fresh.run("thaw", "primary", "--name", fresh.name).err
    fresh.act("freeze", first.name)
    assert "no replica is down" in dry_run(fresh, "start", "replica", code=1).err
    fresh.act("kill", first.name)
    fresh.act("freeze", second.name)
    assert dry_run(fresh, "start", "replica").out == f"would start {first.name}\n"
    assert dry_run(fresh, "thaw", "replica").out == f"would thaw {second.name}\n"


def test_a_primary_that_lost_the_lock_is_not_a_replica(fresh):
    primary, replicas = fresh.primary(), fresh.replicas()
    fresh.run("cluster", "pause", "--name", fresh.name, "--yes")
    fresh.run("kill", "etcd1", "etcd2", "etcd3", "--name", fresh.name)
    wait_until("no leader", 60, lambda: fresh.run("status", "--timeout", 10, "--name", fresh.name, code=None).code == 1)
    assert replicas_to_restart(fresh) == set(replicas)
    assert f"{primary.name} runs as a primary without the leader lock" in connect_with_psql(fresh).err
    assert primary.name not in dry_run(fresh, "kill", "replica").out
    assert dry_run(fresh, "kill", "primary").out == f"would kill {primary.name}\n"
    assert f"without the leader lock: {primary.name}" in dry_run(fresh, "cluster", "restart", "--role", "primary", code=3).err
    assert "will not accept writes" in dry_run(fresh, "cluster", "restart", primary.name).err
    fresh.act("freeze", replicas[0].name)
    assert "could not determine the primary" in dry_run(fresh, "kill", "primary", code=1).err
    assert re.findall(r"stopped (pg-.*)", fresh.run("down", "--name", fresh.name, seconds=180).err)[-1] == primary.name


def test_a_member_that_was_promoted_by_hand_is_neither_the_leader_nor_a_replica(fresh):
    promoted = fresh.primary()  # it is the first in the list of hosts
    fresh.run("cluster", "switchover", "--name", fresh.name, "--yes")
    leader = fresh.wait_healthy()
    fresh.run("cluster", "pause", "--name", fresh.name, "--yes")
    assert promoted.sql("select pg_promote()", 60)[0] == "t"
    assert connect_with_psql(fresh).out.strip() == leader.sql("show port")[0]
    wait_until("a warning", 30, lambda: "its writes will be lost" in dry_run(fresh, "cluster", "reinit", promoted.name).err)
    assert replicas_to_restart(fresh) == set(fresh.nodes.values()) - {leader, promoted}
    assert promoted.name not in dry_run(fresh, "kill", "replica").out
    assert "its writes will be lost" in dry_run(fresh, "cluster", "restart").err
    assert "warning: no member to restart" in dry_run(fresh, "cluster", "restart", promoted.name, "--role", "replica").err
    postmaster = leader.postmaster()
    postmaster.send(signal.SIGSTOP)
    try:
        assert "timeout expired" in connect_with_psql(fresh, code=2).err
    finally:
        postmaster.send(signal.SIGCONT)


@pytest.mark.parametrize("was_leader", [False, True])
def test_a_member_that_was_just_promoted_by_hand_keeps_its_writes(fresh, was_leader):
    promoted = fresh.primary() if was_leader else fresh.replicas()[0]

    def promote():
        if was_leader:
            fresh.run("cluster", "switchover", "--name", fresh.name, "--yes")
            fresh.wait_healthy()
        fresh.run("cluster", "pause", "--name", fresh.name, "--yes")
        assert promoted.sql("select pg_promote()", 60)[0] == "t"
        promoted.sql("create table written as select set_config('synchronous_commit', 'local', false)")

    code, errors = restart_after(fresh, promote, promoted.name)
    assert code == 3 and "it now runs as a primary" in errors, errors
    assert promoted.sql("table written") == ("local",)


def test_a_restart_in_a_pause_reports_the_leader(fresh):
    primary = fresh.primary()
    fresh.run("cluster", "pause", "--name", fresh.name, "--yes")
    primary.postmaster().send(signal.SIGINT)
    wait_until("PostgreSQL has stopped", 60, lambda: not primary.postmaster())
    messages = fresh.run("cluster", "restart", primary.name, "--name", fresh.name, "--yes").err
    assert re.search(f"{fresh.primary().name} (became|restarted and is) the leader", messages), messages


def test_a_restart_is_refused_in_a_pause_without_a_leader(fresh):
    """The request waited in the agent, which restarted PostgreSQL after it had become the leader."""
    primary = fresh.primary()
    fresh.run("cluster", "pause", "--name", fresh.name, "--yes")
    fresh.run("stop", primary.name, "--no-wait", "--name", fresh.name)
    wait_until("no leader", 60, lambda: "no leader" in fresh.run("status", "--timeout", 10, "--name", fresh.name, code=None).out)
    replica = next(name for name in fresh.nodes if name != primary.name)
    assert "paused and has no leader" in fresh.run("cluster", "restart", replica, "--timeout", 20, "--name", fresh.name, "--yes", code=3).err


@pytest.mark.parametrize("role", ["replica", "primary"])
def test_a_member_whose_role_changes_after_its_selection_is_not_restarted(fresh, role):
    replica = fresh.replicas()[0]
    selected, reason = (replica, "has become the leader") if role == "replica" else (fresh.primary(), "is no longer the leader")
    postmasters = []

    def switch_over():
        fresh.run("cluster", "switchover", "--candidate", replica.name, "--name", fresh.name, "--yes")
        fresh.wait_healthy()
        postmasters.append(selected.postmaster().pid)

    code, errors = restart_after(fresh, switch_over, "--role", role)
    assert code == 3 and reason in errors, errors
    assert postmasters == [selected.postmaster().pid]


@pytest.mark.parametrize("options", [[], ["--pending"]], ids=["all", "pending"])
def test_a_leader_that_is_demoted_during_the_check_of_its_role_is_not_restarted(fresh, options):
    replica = fresh.replicas()[0]
    if options:
        fresh.run("cluster", "config", "set", "postgresql.parameters.max_connections=50", "--name", fresh.name, "--yes")
    fresh.run("cluster", "pause", "--name", fresh.name, "--yes")
    with fresh.popen("cluster", "restart", "--role", "primary", *options, "--name", fresh.name, "--yes") as restart:
        wait_for_message(restart, b"checking the role")
        restart.send_signal(signal.SIGSTOP)
        try:
            fresh.run("cluster", "switchover", "--candidate", replica.name, "--name", fresh.name, "--yes")
        finally:
            restart.send_signal(signal.SIGCONT)
        errors = restart.communicate(timeout=120)[1]
    assert restart.returncode == 3 and "is no longer the leader" in errors, errors


@pytest.mark.parametrize("role, connections", [("primary", 333), ("replica", 50)])
def test_a_pending_restart_of_one_role_warns_of_the_other_members(fresh, role, connections):
    fresh.run("cluster", "config", "set", f"postgresql.parameters.max_connections={connections}", "--name", fresh.name, "--yes")
    assert "a restart is also pending on" in dry_run(fresh, "cluster", "restart", "--pending", "--role", role).err
    assert "also pending" not in dry_run(fresh, "cluster", "restart", "--pending").err


def test_the_only_member_is_the_primary(make_cluster):
    cluster = make_cluster(nodes=1)
    cluster.up()
    primary = cluster.primary()
    cluster.run("stop", "primary", "--name", cluster.name)
    assert "no replica is down" in dry_run(cluster, "start", "replica", code=1).err
    assert dry_run(cluster, "start", "primary").out == f"would start {primary.name}\n"
