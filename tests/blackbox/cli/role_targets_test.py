"""`restart --role replica` restarted a primary that had lost the leader lock, and other commands resolved roles to the wrong member."""
from harness.waiting import wait_until


def dry_run(cluster, *command, code=0):
    return cluster.run(*command, "--name", cluster.name, "--dry-run", code=code)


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
    primary = fresh.primary()
    fresh.run("cluster", "pause", "--name", fresh.name, "--yes")
    fresh.run("kill", "etcd1", "etcd2", "etcd3", "--name", fresh.name)
    wait_until("no leader", 60, lambda: fresh.run("status", "--timeout", 10, "--name", fresh.name, code=None).code == 1)
    assert primary.name not in dry_run(fresh, "cluster", "restart", "--role", "replica").out
    assert primary.name not in dry_run(fresh, "kill", "replica").out
    assert f"without the leader lock: {primary.name}" in dry_run(fresh, "cluster", "restart", "--role", "primary", code=3).err
    assert "will not accept writes" in dry_run(fresh, "cluster", "restart", primary.name).err


def test_a_member_that_was_promoted_by_hand_is_neither_the_leader_nor_a_replica(fresh):
    promoted = fresh.primary()  # it is the first in the list of hosts
    fresh.run("cluster", "switchover", "--name", fresh.name, "--yes")
    leader = fresh.wait_healthy()
    fresh.run("cluster", "pause", "--name", fresh.name, "--yes")
    assert promoted.sql("select pg_promote()", 60)[0] == "t"
    assert fresh.run("psql", "--name", fresh.name, "--", "-Atc", "show port").out.strip() == leader.sql("show port")[0]
    wait_until("a warning", 30, lambda: "its writes will be lost" in dry_run(fresh, "cluster", "reinit", promoted.name).err)
    assert promoted.name not in dry_run(fresh, "cluster", "restart", "--role", "replica").out
    assert promoted.name not in dry_run(fresh, "kill", "replica").out
