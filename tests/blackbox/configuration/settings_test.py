"""Settings with which nodes did not come back: those that no standby may have smaller than its primary."""
import contextlib
import time

from harness.processes import paused
from harness.prompt import at_prompt
from harness.traffic import traffic
from harness.waiting import wait_until

NAME = "postgresql.parameters.max_connections"


def change(cluster, value):
    said = cluster.run("cluster", "config", "set", f"{NAME}={value}", "--name", cluster.name, "--yes").err
    assert f"takes effect after a restart of {', '.join(sorted(cluster.nodes))}" in said, said


def restart_pending(cluster):
    return cluster.run("cluster", "restart", "--pending", "--name", cluster.name, "--yes", seconds=120)


def connections(cluster):
    return {node.sql("show max_connections")[0] for node in cluster.nodes.values()}


def nothing_waits(cluster):
    return not any(member["pending_restart"] for member in cluster.status(code=None)["members"])


def test_lowered_the_leader_restarts_first_and_every_standby_comes_back(cluster):
    """The first replica was restarted with less than its primary had, and never started again."""
    leader = cluster.primary()
    change(cluster, 60)
    plan = cluster.run("cluster", "restart", "--pending", "--name", cluster.name, "--dry-run").out
    assert plan.startswith(f"would restart {leader.name}, then "), plan
    with traffic(cluster, "max_connections lowered", writers=8) as journal:
        restart_pending(cluster)
        assert journal.errors() == []
    assert cluster.primary() is leader, "none can run below its primary, so a switchover lowers nothing"
    assert connections(cluster) == {"60"}
    wait_until("nothing waits for a restart", 30, lambda: nothing_waits(cluster))


def test_raised_a_standby_takes_over_instead_of_an_outage(cluster):
    leader = cluster.primary()
    change(cluster, 120)
    with traffic(cluster, "max_connections raised", writers=8) as journal:
        restart_pending(cluster)
        assert journal.errors() == []
    assert cluster.primary() is not leader
    assert connections(cluster) == {"120"}
    wait_until("nothing waits for a restart", 30, lambda: nothing_waits(cluster))


def test_a_standby_whose_replay_is_paused_for_a_setting_restarts_by_itself(cluster):
    """PostgreSQL pauses the replay when the primary has more: reads stay as old as they are, until somebody looks."""
    leader = cluster.primary()
    change(cluster, 140)
    cluster.run("cluster", "restart", leader.name, "--name", cluster.name, "--yes", seconds=120)
    leader.sql("create table if not exists after_restart as select 1 as one", 60)
    wait_until("every standby replays again", 90,
               lambda: all(node.sql("select count(*) from after_restart")[0] == "1" for node in cluster.nodes.values()))
    assert connections(cluster) == {"140"}


def test_a_member_that_responds_late_is_restarted_too(cluster):
    leader, (late, other) = cluster.primary(), cluster.replicas()
    agent = late.agent().pid
    with cluster.popen("cluster", "restart", "--pending", "--name", cluster.name, "--yes") as restart:
        assert "checking for pending restarts" in restart.stderr.readline()
        with paused(agent):
            with paused(restart.pid):
                assert leader.rest("/config", "PATCH", {"postgresql": {"parameters": {"max_connections": 150}}})[0] == 200
                wait_until("the other members need a restart", 30, lambda: all("pending_restart" in node.rest("/patroni")[1] for node in (leader, other)))
            time.sleep(1)
        error = restart.communicate(timeout=120)[1]
    assert restart.returncode == 0, error
    assert connections(cluster) == {"150"}


def test_config_set_names_a_slow_member(cluster):
    slow = cluster.replicas()[0]
    with at_prompt(cluster, "cluster", "config", "set", f"{NAME}=160") as (command, confirm):
        with paused(slow.agent().pid):
            confirm()
            assert "waiting for all members" in command.stderr.readline()
        said = command.communicate(timeout=120)[1]
    assert command.returncode == 0 and "could not check" not in said, said
    assert f"takes effect after a restart of {', '.join(sorted(cluster.nodes))}" in said, said
    restart_pending(cluster)


def test_config_set_warns_about_a_member_that_stops_responding(cluster):
    silent = cluster.replicas()[0]
    with at_prompt(cluster, "cluster", "config", "set", "postgresql.parameters.work_mem=6MB") as (command, confirm), paused(silent.agent().pid):
        confirm()
        said = command.communicate(timeout=120)[1]
    assert command.returncode == 0 and f"could not check whether {silent.name} needs a restart" in said, said


def test_a_command_waits_when_no_member_responds_at_first(cluster):
    with contextlib.ExitStack() as stack:
        for agent in [node.agent() for node in cluster.nodes.values()]:
            stack.enter_context(paused(agent.pid))
        command = cluster.popen("cluster", "reload", "--name", cluster.name, "--yes")
        first_line = command.stderr.readline()
    error = command.communicate(timeout=60)[1]
    assert command.returncode == 0 and "trying again" in first_line, first_line + error


def test_a_restart_that_remains_pending_is_a_failure(cluster):
    behind = cluster.replicas()[0]
    behind.sql("select pg_wal_replay_pause()")
    change(cluster, 90)
    result = cluster.run("cluster", "restart", "--pending", "--name", cluster.name, "--yes", seconds=120, code=6)
    assert f"a restart is still pending on {behind.name}" in result.err and behind.sql("show max_connections") != ("90",)
    restart_pending(cluster)
    assert connections(cluster) == {"90"}


def test_reload_makes_postgres_read_its_files(cluster):
    nodes = cluster.nodes.values()
    for node in nodes:
        node.sql("alter system set temp_buffers = '9MB'")
    cluster.run("cluster", "reload", "--name", cluster.name, "--yes")
    assert [node.sql("show temp_buffers") for node in nodes] == [("9MB",)] * 3


def test_a_member_that_was_away_has_the_new_settings(cluster):
    """It came back with the old ones, and could lead with them."""
    away = cluster.primary()
    cluster.act("kill", away.name)
    assert cluster.primary() is not away
    cluster.run("cluster", "config", "set", "postgresql.parameters.work_mem=5MB", "--name", cluster.name, "--yes")
    cluster.run("start", "--name", cluster.name)
    wait_until("it has them, too", 30, lambda: away.sql("show work_mem") == ("5MB",))
    cluster.wait_healthy()


def test_alter_system_does_not_set_what_all_members_share(cluster):
    replica = cluster.replicas()[0]
    before = replica.sql("show max_connections")
    for name, value in (("max_connections", 33), ("port", 1), ("work_mem", "'7MB'")):
        replica.sql(f"alter system set {name} = {value}")
    cluster.run("cluster", "restart", replica.name, "--name", cluster.name, "--yes")
    assert replica.sql("show max_connections") == before
    assert replica.sql("show work_mem") == ("7MB",)
    replica.sql("alter system reset work_mem")


def test_lowered_and_then_all_stopped(cluster):
    """After a reboot no standby started any more."""
    change(cluster, 50)
    cluster.down()
    cluster.up()
    leader = cluster.wait_healthy()
    assert leader.sql("show max_connections") == ("50",)
    restart_pending(cluster)
    assert connections(cluster) == {"50"}
