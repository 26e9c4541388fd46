"""The logs as an operator sees them: at INFO, without PGDBA_LOG_ACTIONS, which the harness sets for all other tests."""
import contextlib
import os
import re
import signal

from harness.client import Session
from harness.waiting import wait_until

DEADLINE = 90


def log(cluster, name):
    return cluster.run("logs", name, "-n", 0, "--name", cluster.name).out


def wait_logged(cluster, name, pattern, start=0):
    """The first match after offset `start` of the log."""
    expression = re.compile(pattern, re.S)
    return wait_until(f"{name} logs {pattern!r}", DEADLINE, lambda: expression.search(log(cluster, name), start))[0]


def check_switchover(cluster):
    old, new = cluster.primary(), cluster.replicas()[0]
    before = {name: len(log(cluster, name)) for name in (old.name, new.name)}
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(contextlib.closing(Session(cluster.pooled().conninfo(), DEADLINE))) for _ in range(3)]

        def run_on_all(statement):
            for client in clients:
                answer = client.query(statement, DEADLINE)
                assert answer.outcome not in ("failed", "indeterminate"), answer

        # Overlapping transactions leave one idle server connection each.
        for statement in ("begin", "select 1", "commit"):
            run_on_all(statement)
        assert int(old.sql("select count(*) from pg_stat_activity where application_name = 'journal'", DEADLINE)[0]) >= len(clients)
        cluster.run("cluster", "switchover", "--candidate", new.name, "--yes", "--name", cluster.name)
        assert cluster.wait_healthy() is new
        run_on_all("select 1")
    for node, decisions in (
        (old, ["updating the handover state", "stopping PostgreSQL in fast mode", "starting PostgreSQL as a standby"]),
        (new, ["acquiring the leader lock", "promoting PostgreSQL"]),
    ):
        for decision in decisions:
            wait_logged(cluster, node.name, rf"INFO[^\n]* {decision}: \S", before[node.name])
    pooler = log(cluster, "pooler")
    assert pooler and "server conn crashed?" not in pooler, pooler


def check_rewind(cluster):
    old = cluster.primary()
    before = len(log(cluster, old.name))
    for sender in old.sql("select string_agg(pid::text, ' ') from pg_stat_replication", DEADLINE)[0].split():
        os.kill(int(sender), signal.SIGSTOP)
    old.sql("checkpoint", DEADLINE)  # WAL that no replica receives
    cluster.act("kill", old.name)
    new = cluster.primary(DEADLINE)
    cluster.act("start", old.name)
    cluster.wait_healthy(DEADLINE)
    during = wait_logged(cluster, old.name, rf"running pg_rewind against {new.name}: .*?starting PostgreSQL as a standby", before)
    assert not re.search(r"no action.*following a leader", during), during


def test_info_logs_describe_a_switchover_and_a_rewind(make_cluster, monkeypatch):
    cluster = make_cluster()
    environment = cluster.environment()
    del environment["PGDBA_LOG_ACTIONS"]
    monkeypatch.setattr(cluster, "environment", lambda **more: {**environment, **more})
    cluster.up()
    cluster.wait_healthy()
    check_switchover(cluster)
    check_rewind(cluster)
    for name in cluster.nodes:
        # A failed action is quoted in full, but as a warning.
        assert not re.findall(r".*INFO.*(?:txn if mod\(|apply_config).*", log(cluster, name))
