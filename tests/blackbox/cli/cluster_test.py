"""`pgdba cluster …`: what it prints is true, what it does took effect, and what it refuses changed nothing."""
import csv
import io
import json
import os
import re
import signal
import stat
import subprocess
import threading

import pytest
import yaml

from harness.journal import CheckedThread, Journal
from harness.prompt import at_prompt
from harness.waiting import stays, wait_until


def test_status_is_true_in_every_format(cluster):
    leader = cluster.primary()
    told = cluster.run("cluster", "status", "--name", cluster.name, "-o", "json").json()
    assert told["schema_version"] >= 1 and told["leader"] == leader.name
    timeline = int(leader.sql("select timeline_id from pg_control_checkpoint()")[0])
    assert [member["name"] for member in told["members"]] == list(cluster.nodes)
    for member in told["members"]:
        node = cluster[member["name"]]
        assert (member["host"], member["port"]) == ("127.0.0.1", node.port)
        assert member["timeline"] == timeline
        assert member["pending_restart"] is False
        if node is not leader:
            assert isinstance(member["lag_bytes"], int) and member["lag_seconds"] == 0
    same = yaml.safe_load(cluster.run("cluster", "status", "--name", cluster.name, "-o", "yaml").out)
    assert [member["name"] for member in same["members"]] == [member["name"] for member in told["members"]]
    assert set(same) == set(told)
    rows = list(csv.reader(io.StringIO(cluster.run("cluster", "status", "--name", cluster.name, "-o", "tsv").out), delimiter="\t"))
    assert len(rows) == 4 and len({len(row) for row in rows}) == 1
    table = cluster.run("cluster", "status", "--name", cluster.name).out
    assert all(name in table for name in cluster.nodes) and "\x1b" not in table


def test_status_check_is_a_nagios_plugin(cluster):
    good = cluster.run("cluster", "status", "--check", "--name", cluster.name)
    assert good.code == 0 and good.out.count("\n") == 1
    replica = cluster.replicas()[0]
    cluster.act("stop", replica.name)
    assert cluster.run("cluster", "status", "--check", "--timeout", 10, "--name", cluster.name, code=1).out.startswith("PGDBA WARNING")
    told = cluster.status("--timeout", 10)
    missing = next(member for member in told["members"] if member["name"] == replica.name)
    assert missing.get("lag_bytes") is None, "unknown is null, never 0"
    cluster.act("start", replica.name)


def test_status_check_waits_for_a_busy_leader(cluster):
    """Uses a second name, because under its own name the cluster's stopped processes are reported without a request."""
    leader = cluster.wait_healthy()
    cluster.run("cluster", "connect", "--patroni-url", f"http://127.0.0.1:{leader.rest_port}", "--name", "busy", "--yes")
    agent = leader.agent()
    resume = threading.Timer(0.9, agent.send, [signal.SIGCONT])
    agent.send(signal.SIGSTOP)
    resume.start()
    checked = cluster.run("status", "--check", "--name", "busy", code=None)
    cluster.run("cluster", "forget", "--name", "busy", "--yes")
    assert checked.code == 0 and checked.out.startswith("PGDBA OK"), checked


def test_status_without_a_leader_is_unhealthy(fresh):
    leader, (first, last) = fresh.primary(), fresh.replicas()
    status = ("cluster", "status", "--timeout", 10, "--name", fresh.name)
    fresh.run("cluster", "pause", "--name", fresh.name, "--yes")  # no replica is promoted
    fresh.act("kill", first.name)
    fresh.act("kill", leader.name)
    assert fresh.run(*status, "--check", code=2).out.startswith("PGDBA CRITICAL")
    fresh.act("kill", last.name)
    assert fresh.run(*status, "--check", code=2).out.startswith("PGDBA CRITICAL")
    assert "no member is reachable" in fresh.run(*status, code=5).err


def test_watch_repeats(cluster):
    watch = cluster.popen("cluster", "status", "--watch=0.2", "--name", cluster.name, "-o", "json")
    try:
        os.set_blocking(watch.stdout.fileno(), False)
        seen = []
        wait_until("three rounds", 30, lambda: seen.append(watch.stdout.read() or "") or "".join(seen).count('"schema_version"') >= 3)
    finally:
        watch.kill()
        watch.communicate()


def test_switchover_moves_the_primary_and_loses_nothing(cluster):
    leader, candidate = cluster.primary(), cluster.replicas()[1]
    with Journal(cluster.endpoints) as journal:
        wait_until("writes", 20, lambda: journal.count("ok") >= 50)
        result = cluster.run("cluster", "switchover", "--candidate", candidate.name, "--name", cluster.name, "--yes")
        assert candidate.sql("select pg_is_in_recovery()", 20) == ("f",) and not leader.is_primary(), "it returned before its effect was there"
        count = journal.count("ok")
        wait_until("writes after it", 20, lambda: journal.count("ok") > count + 50)
    journal.verify().check(at_least=100)
    assert candidate.name in result.out + result.err
    cluster.wait_healthy()
    history = cluster.run("cluster", "history", "--name", cluster.name, "-o", "json").json()
    assert candidate.name in json.dumps(history)


def test_dry_run_changes_nothing(cluster):
    leader, candidate = cluster.primary(), cluster.replicas()[0]
    before = cluster.etcdctl("get", "--prefix", "/service/", "--keys-only")
    result = cluster.run("cluster", "switchover", "--candidate", candidate.name, "--dry-run", "--name", cluster.name)
    assert candidate.name in result.out + result.err
    assert cluster.primary() is leader
    assert cluster.etcdctl("get", "--prefix", "/service/", "--keys-only") == before


def test_switchover_to_the_leader_is_refused(cluster):
    leader = cluster.primary()
    result = cluster.run("cluster", "switchover", "--candidate", leader.name, "--name", cluster.name, "--yes", code=3)
    assert f"{leader.name} is already the leader" in result.err
    assert cluster.primary() is leader


def test_failover_with_a_living_leader(cluster):
    candidate = cluster.replicas()[0]
    cluster.run("cluster", "failover", "--candidate", candidate.name, "--name", cluster.name, "--yes")
    cluster.wait_healthy()
    assert cluster.primary() is candidate


@pytest.mark.parametrize("role", ["replica", "primary"])
def test_restart_gives_another_postmaster(cluster, role):
    node = cluster.primary() if role == "primary" else cluster.replicas()[0]
    before = node.postmaster()
    cluster.run("cluster", "restart", node.name, "--name", cluster.name, "--yes")
    after = node.postmaster()
    assert after and after.pid != before.pid
    cluster.wait_healthy()


def test_reload_and_pending_restart_and_restart(cluster):
    """A setting that takes a restart is flagged, not forced; after the restart the flag is gone."""
    result = cluster.run("cluster", "config", "set", "postgresql.parameters.max_connections=123", "--name", cluster.name, "--yes")
    assert result.code == 0
    try:
        wait_until("all members want a restart", 20, lambda: all(member["pending_restart"] for member in cluster.status()["members"]))
        assert all(node.sql("show max_connections") != ("123",) for node in cluster.nodes.values())
        # A standby may not have fewer than its primary had: the primary first when it falls, last when it rises.
        leader = cluster.primary()
        for node in [*cluster.replicas(), leader] if int(leader.sql("show max_connections")[0]) < 123 else [leader, *cluster.replicas()]:
            cluster.run("cluster", "restart", node.name, "--name", cluster.name, "--yes")
            cluster.wait_healthy()
        assert all(node.sql("show max_connections") == ("123",) for node in cluster.nodes.values())
        assert not any(member["pending_restart"] for member in cluster.status()["members"])
    finally:
        cluster.run("cluster", "config", "set", "postgresql.parameters.max_connections=100", "--name", cluster.name, "--yes")
        cluster.run("cluster", "restart", "--pending", "--name", cluster.name, "--yes", seconds=120)


def test_pending_restart_keeps_the_rows_of_unlogged_tables(cluster):
    """The command switched over, which emptied them."""
    def restart(value):
        cluster.run("cluster", "config", "set", f"postgresql.parameters.max_files_per_process={value}", "--name", cluster.name, "--yes")
        done = cluster.run("cluster", "restart", "--pending", "--name", cluster.name, "--yes", seconds=120)
        return cluster.wait_healthy(), done.err

    leader = cluster.wait_healthy()
    leader.sql("""create unlogged table "User's sessions" as select 1 as id""")
    after, messages = restart(900)
    assert after.name == leader.name and "would empty the unlogged table" in messages
    assert leader.sql("""delete from "User's sessions" returning id""") == ("1",)
    after, _ = restart("null")
    assert after.name != leader.name, "an empty table does not prevent the switchover"
    after.sql('''drop table "User's sessions"''')


def test_config_set_without_restart_reaches_every_member(cluster):
    cluster.run("cluster", "config", "set", "postgresql.parameters.work_mem=7MB", "--name", cluster.name, "--yes")
    wait_until("the setting is everywhere", 20, lambda: all(node.sql("show work_mem") == ("7MB",) for node in cluster.nodes.values()))
    shown = cluster.run("cluster", "config", "show", "--name", cluster.name, "-o", "json").json()
    assert "7MB" in json.dumps(shown)
    cluster.run("cluster", "config", "set", "postgresql.parameters.work_mem=null", "--name", cluster.name, "--yes")


def test_config_set_refuses_nonsense(cluster):
    before = cluster.run("cluster", "config", "show", "--name", cluster.name, "-o", "json").out
    result = cluster.run("cluster", "config", "set", "ttl=soon", "--name", cluster.name, "--yes", code=3)
    assert "ttl" in result.err
    assert cluster.run("cluster", "config", "show", "--name", cluster.name, "-o", "json").out == before


def test_config_set_stores_times_that_each_member_adjusts(cluster):
    """Patroni stores them; the command refused what REST and patronictl took."""
    names = ("ttl", "loop_wait", "retry_timeout")
    before = cluster.run("cluster", "config", "show", "--name", cluster.name, "-o", "json").json()["config"]
    try:
        done = cluster.run("cluster", "config", "set", "ttl=20", "loop_wait=10", "retry_timeout=10", "--name", cluster.name, "--yes")
        assert "members use loop_wait = 1 s and retry_timeout = 9 s" in done.err
        shown = cluster.run("cluster", "config", "show", "--name", cluster.name, "-o", "json").json()["config"]
        assert [shown[name] for name in names] == [20, 10, 10]
    finally:
        cluster.run("cluster", "config", "set", *(f"{name}={before[name]}" for name in names), "--name", cluster.name, "--yes")
    cluster.wait_healthy()


def test_config_set_tells_of_what_changes_nothing(cluster):
    """Slips of the keyboard and settings without effect were stored in silence."""
    meant = {"synchronous_mod=on": "did you mean synchronous_mode?",
             "postgresql.parameter.work_mem=5MB": "did you mean postgresql.parameters.work_mem?",
             "postgresql.parameters.max_conections=50": "did you mean max_connections?",
             "postgresql.listen=localhost:5432": "no effect",
             "postgresql.parameters.max_connections=3": "an integer from 25"}
    said = cluster.run("cluster", "config", "set", *meant, "--name", cluster.name, "--dry-run").err
    for assignment, words in meant.items():
        name = assignment.split("=")[0]
        assert any(name in line and words in line for line in said.splitlines()), f"{name}: {said}"
    said = cluster.run("cluster", "config", "set", "postgresql.parameters.work_mem=5MB", "--name", cluster.name, "--dry-run").err
    assert "effect" not in said and "mean" not in said, said


def test_true_and_false_are_commands_where_commands_stand(cluster):
    """PostgreSQL got the commands `on` and `off`."""
    names = ("postgresql.parameters.recovery_end_command", "postgresql.parameters.archive_cleanup_command")
    cluster.run("cluster", "config", "set", f"{names[0]}=true", f"{names[1]}=false", "--name", cluster.name, "--yes")
    try:
        both = "select current_setting('recovery_end_command') || ' ' || current_setting('archive_cleanup_command')"
        wait_until("the commands are there", 20, lambda: all(node.sql(both) == ("true false",) for node in cluster.replicas()))
    finally:
        cluster.run("cluster", "config", "set", f"{names[0]}=null", f"{names[1]}=null", "--name", cluster.name, "--yes")


def test_reinit_clones_anew(cluster):
    replica = cluster.replicas()[0]
    mark = os.path.join(replica.data, "made_by_the_test")
    with open(mark, "w"):
        pass
    cluster.run("cluster", "reinit", replica.name, "--name", cluster.name, "--yes", seconds=120)
    cluster.wait_healthy()
    assert not os.path.exists(mark)


def test_who_missed_two_changes_of_primary_comes_back(cluster):
    """It stayed away for good: PostgreSQL streams only where the history file of every timeline in between is, and a clone has the last one alone."""
    first, (second, away) = cluster.primary(), cluster.replicas()
    cluster.act("stop", away.name, wait=True)
    missed = None
    for target in (second, first, second):
        cluster.run("cluster", "switchover", "--candidate", target.name, "--name", cluster.name, "--yes")
        assert cluster.primary() is target
        if missed is None:
            missed = target.sql("select left(pg_walfile_name(pg_current_wal_lsn()), 8)")[0] + ".history"
        elif target is first:
            wait_until("the first one's successor follows", 20, lambda: first.sql("select count(*) from pg_stat_replication") == ("1",))
            os.remove(os.path.join(second.data, "pg_wal", missed))  # as if it were a clone of the one that leads
    cluster.act("start", away.name)
    cluster.wait_healthy()


def test_reinit_of_the_leader_is_refused(cluster):
    leader = cluster.primary()
    before = leader.postmaster().pid
    result = cluster.run("cluster", "reinit", leader.name, "--name", cluster.name, "--yes", code=None)
    assert result.code == 3 and leader.name in result.err
    assert leader.postmaster().pid == before


def test_pause_keeps_the_agents_hands_off(cluster):
    leader = cluster.primary()
    cluster.run("cluster", "pause", "--name", cluster.name, "--yes")
    try:
        assert cluster.status(code=None)["pause"] is True
        victim = leader.postmaster()
        victim.kill()
        wait_until("it is dead", 30, lambda: not victim.alive())
        stays("no replica is promoted", cluster.ttl + 2, lambda: not [node for node in cluster.primaries() if node is not leader], every=0.2)
    finally:
        cluster.run("cluster", "resume", "--name", cluster.name, "--yes")
    cluster.wait_healthy(90)


def test_commands_succeed_during_other_configuration_changes(cluster):
    node, finished = cluster.replicas()[0], threading.Event()

    def change_repeatedly():
        value = 1000
        while not finished.wait(0.002):
            value += 1
            assert node.rest("/config", "PATCH", {"max_timelines_history": value})[0] in (200, 409)
    other = CheckedThread(change_repeatedly)
    other.start()
    try:
        for command in ("pause", "resume") * 8:
            cluster.run("cluster", command, "--name", cluster.name, "--yes")
        for setting in ("primary_stop_timeout=600", "primary_stop_timeout=null") * 2:
            cluster.run("cluster", "config", "set", setting, "--name", cluster.name, "--yes")
    finally:
        finished.set()
        other.join()
        cluster.run("cluster", "resume", "--name", cluster.name, "--yes")
    wait_until("the setting is removed", 30, lambda: node.rest("/config", "PATCH", {"max_timelines_history": None})[0] == 200)
    cluster.wait_healthy(90)


def test_a_pause_during_the_prompt_refuses_a_demotion(cluster):
    with at_prompt(cluster, "cluster", "demote", "--restore-command", "/bin/false", "--timeout", "1") as (command, confirm):
        cluster.run("cluster", "pause", "--name", cluster.name, "--yes")
        try:
            confirm()
            assert "the cluster is paused" in command.communicate(timeout=60)[1] and command.returncode == 3
            assert "standby_cluster" not in cluster.primary().rest("/config")[1]
        finally:
            cluster.run("cluster", "resume", "--name", cluster.name, "--yes")


def test_stop_in_pause_shuts_postgres_down_cleanly(cluster):
    replica = cluster.replicas()[0]
    controldata = os.path.join(os.path.dirname(replica.postmaster().arguments[0]), "pg_controldata")
    cluster.run("cluster", "pause", "--name", cluster.name, "--yes")
    try:
        stopped = cluster.act("stop", replica.name)
        state = subprocess.check_output([controldata, replica.data], text=True, env={"LC_ALL": "C"})
        started = [cluster.act("start", replica.name, wait=True, code=None), cluster.run("up", "--name", cluster.name, "--timeout", 30, code=None)]
    finally:
        cluster.run("cluster", "resume", "--name", cluster.name, "--yes")
    assert "killed" not in stopped.err + stopped.out and "shut down in recovery" in state
    for result in started:
        assert result.code == 6 and "the cluster is paused" in result.err, result


def test_switchover_and_restart_in_pause(cluster):
    """To a named candidate only, as in Patroni. It stopped the leader once, and nobody took over until somebody resumed."""
    leader, candidate = cluster.primary(), cluster.replicas()[0]
    before = leader.postmaster().pid
    cluster.run("cluster", "pause", "--name", cluster.name, "--yes")
    try:
        result = cluster.run("cluster", "switchover", "--name", cluster.name, "--yes", code=3)
        assert "paused" in result.err, result
        assert leader.is_primary() and leader.postmaster().pid == before
        cluster.run("cluster", "switchover", "--candidate", candidate.name, "--name", cluster.name, "--yes")
        assert cluster.primary() is candidate
        candidate.sql("create table paused(at timestamptz)")
        wait_until("both others stream", 20, lambda: candidate.sql("select count(*) from pg_stat_replication where state = 'streaming'")[0] == "2")
        timeline = lambda node: json.loads(node.rest("/patroni", login=False)[1])["timeline"]
        wait_until("its agent says that it is on the new timeline", 30, lambda: timeline(leader) == timeline(candidate))
        role = lambda: {member["name"]: member["role"] for member in json.loads(candidate.rest("/cluster", login=False)[1])["members"]}[leader.name]
        wait_until("it is counted on again", 20, lambda: role() == "quorum_standby")
        cluster.run("cluster", "failover", "--candidate", leader.name, "--name", cluster.name, "--yes")
        assert cluster.primary() is leader
        assert leader.rest("/restart", "POST", {}, seconds=60)[0] == 200
        wait_until("it serves", 20, lambda: leader.is_primary() and leader.sql("insert into paused values (now()) returning 1"))
        assert cluster.status(code=None)["pause"] is True
    finally:
        cluster.run("cluster", "resume", "--name", cluster.name, "--yes")
    cluster.wait_healthy()


def test_connect_adopts_a_running_cluster_under_another_name(cluster):
    node = cluster.replicas()[0]
    other = "adopted"
    try:
        cluster.run("cluster", "connect", "--name", other, "--patroni-url", f"http://127.0.0.1:{node.rest_port}")
        told = cluster.run("cluster", "status", "--name", other, "-o", "json").json()
        assert {member["name"] for member in told["members"]} == set(cluster.nodes)
        again = cluster.run("cluster", "connect", "--name", other, "--patroni-url", f"http://127.0.0.1:{node.rest_port}", code=3)
        assert "--replace" in again.err
        # It goes on through another member when the first is down.
        cluster.act("stop", node.name)
        told = cluster.run("cluster", "status", "--name", other, "-o", "json", code=None).json()
        assert told["leader"] == cluster.primary().name
        cluster.act("start", node.name)
        refused = cluster.run("down", "--name", other, "--yes", code=None)
        assert refused.code == 3, refused
        assert cluster.primary().is_primary()
        path = os.path.join(cluster.home, ".pgdba", "clusters.json")
        assert stat.S_IMODE(os.stat(path).st_mode) == 0o600
    finally:
        cluster.run("cluster", "forget", other, "--yes")


def test_connect_to_nothing_is_unreachable(cluster):
    result = cluster.run("cluster", "connect", "--name", "nothing", "--patroni-url", "http://127.0.0.1:1", code=5)
    assert "127.0.0.1:1" in result.err


def test_status_by_url_needs_no_name(cluster):
    node = cluster.primary()
    told = cluster.run("cluster", "status", "--patroni-url", f"http://127.0.0.1:{node.rest_port}", "-o", "json").json()
    assert told["leader"] == node.name


def test_no_color_and_color(cluster):
    assert "\x1b" in cluster.run("cluster", "status", "--color", "always", "--name", cluster.name).out
    text = cluster.run("cluster", "status", "--color", "auto", "--name", cluster.name, environment=cluster.environment(NO_COLOR="1")).out
    assert "\x1b" not in text and re.search("pg-primary", text)


def test_killed_command_leaves_nothing_half_done(cluster):
    """The command line asks; the agents do. A command that dies in the middle changes nothing about that."""
    leader, candidate = cluster.primary(), cluster.replicas()[0]
    postmaster = leader.postmaster()
    child = cluster.popen("cluster", "switchover", "--candidate", candidate.name, "--name", cluster.name, "--yes")
    wait_until("the switchover has stopped the primary", 60, lambda: not postmaster.alive(), every=0.005)
    child.kill()
    child.communicate()
    assert cluster.wait_healthy(60) is candidate
