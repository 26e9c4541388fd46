"""Small things that operators meet: what log, history and status say, and files as people write them."""
import contextlib
import json
import os
import pathlib
import re
import signal
import subprocess

import yaml

from harness import ports
from harness.client import Session, ask
from harness.commands import log, pgdba
from harness.journal import CheckedThread
from harness.rest import edited, patch
from harness.waiting import stays, wait_until

PLACEHOLDER = "__patroni_strict_sync_replica_placeholder__"


def last_reason(cluster):
    return json.loads(cluster.primary().rest("/history")[1])[-1][2]


@contextlib.contextmanager
def away(cluster, nodes):
    for node in nodes:
        cluster.act("kill", node.name)
    try:
        yield
    finally:
        pgdba(cluster, "start")
        cluster.wait_healthy()


def test_an_ordinary_stop_is_no_cause_for_alarm(cluster):
    """It logged a warning that the leader lock was not proved."""
    old = cluster.primary()
    cluster.act("stop", old.name, wait=True)
    wait_until("the history has the stop", 20, lambda: last_reason(cluster) == f"switchover: the agent of {old.name} was stopped")
    cluster.down()
    cluster.up()
    assert not re.findall(r".*(?:not confirmed|slowing down).*", log(cluster))


def test_the_history_says_why_and_who(cluster):
    """It said "no recovery target specified" of everything."""
    old = cluster.primary()
    pgdba(cluster, "cluster", "switchover", "--yes")
    wait_until("the history has the switchover", 20,
               lambda: re.fullmatch(rf"switchover from {old.name}, requested by \w+ from 127.0.0.1", last_reason(cluster)))
    old = cluster.wait_healthy()
    old.postmaster().kill()
    wait_until("the history has the crash", 20, lambda: re.match(rf"failover: .*{old.name}", last_reason(cluster)))
    assert last_reason(cluster) in pgdba(cluster, "cluster", "history").out


def test_status_and_rest_have_the_situation_of_each_member(cluster):
    leader = cluster.primary()
    sentence = f"no action. I am ({leader.name}), the leader with the lock"
    assert json.loads(leader.rest("/patroni")[1])["pgdba"]["situation"] == sentence
    assert sentence in [member["situation"] for member in cluster.status(code=None)["members"]]


def test_a_member_with_nofailover_says_so_and_a_rewind_is_called_one(cluster):
    """People match Patroni's sentences; and a rewind that went well logged that it had been interrupted."""
    old, (barred, other) = cluster.primary(), cluster.replicas()
    with edited(barred, lambda settings: settings.update(tags={"nofailover": True, "failover_priority": "1"})):
        wait_until("the warning", 30, lambda: "Conflicting configuration between nofailover: True and failover_priority: 1" in log(cluster, barred.name))
        for sender in old.sql("select string_agg(pid::text, ' ') from pg_stat_replication where state <> 'startup'")[0].split():
            os.kill(int(sender), signal.SIGSTOP)
        old.sql("checkpoint")  # WAL that no other member gets
        with away(cluster, [old]):
            assert cluster.primary() is other
    assert "following a different leader because I am not allowed to promote" in log(cluster, barred.name)
    assert f"rewind from {other.name}" in log(cluster, old.name) and "rewind to" not in log(cluster, old.name)


def test_a_reinit_copies_the_data_once(cluster):
    """The member threw its new copy away, and made a second one."""
    leader, node = cluster.primary(), cluster.replicas()[0]
    leader.sql("alter system set log_replication_commands = on")
    leader.sql("select pg_reload_conf()")
    pgdba(cluster, "cluster", "reinit", node.name, "--yes")
    cluster.wait_healthy()
    assert log(cluster, leader.name).count("received replication command: BASE_BACKUP") == 1


def strict_settings(cluster):
    config = json.loads(cluster.primary().rest("/config")[1])
    return config.get("synchronous_mode_strict"), config["pgdba_strict"].get("applied")


@contextlib.contextmanager
def strict_mode_set_to(cluster, value):
    pgdba(cluster, "cluster", "config", "set", f"synchronous_mode_strict={value}", "--yes")
    try:
        yield
    finally:
        pgdba(cluster, "cluster", "config", "set", "synchronous_mode_strict=null", "--yes")
        wait_until("the default returns", 30, lambda: strict_settings(cluster) == (True, True))


def test_the_primary_of_three_members_does_not_commit_alone(cluster):
    """It did after ttl, and those writes were lost with its disk."""
    leader = cluster.primary()
    assert strict_settings(cluster) == (True, True)
    commit = CheckedThread(leader.sql, "create table waited ()", 120)
    with away(cluster, cluster.replicas()):
        commit.start()
        stays("the commit waits", cluster.ttl + 3, commit.is_alive)
        assert "no synchronous standby: commits cannot be acknowledged" in cluster.status(code=None)["problems"]
    commit.join()


def test_an_explicit_strict_mode_is_not_changed(cluster):
    def advice():
        return [each["command"] for each in pgdba(cluster, "doctor", "--json", code=None).json()["findings"] if each["check"] == "strict mode"]

    with strict_mode_set_to(cluster, "true"):
        patch(cluster, {"pgdba_strict": {"default": False}})
        stays("the value is the operator's", 1.5, lambda: strict_settings(cluster) == (True, None))
        patch(cluster, {"pgdba_strict": {"default": None}, "synchronous_mode_strict": None})  # as in a cluster of 1.0.0
        (command,) = advice()
        assert strict_settings(cluster) == (None, None)
        cluster.run(*command.split()[1:], "--yes")
        wait_until("the default applies", 30, lambda: strict_settings(cluster) == (True, True))
        assert advice() == []


def test_without_replicas_status_states_the_wait_and_then_the_leader_commits_alone(cluster):
    leader = cluster.primary()
    rule = f"commits wait until one reconnects, or until ttl ({cluster.ttl:.0f} s)"
    with strict_mode_set_to(cluster, "false"), away(cluster, cluster.replicas()):
        wait_until("status has the rule", 30, lambda: rule in pgdba(cluster, "status", code=None).out)
        leader.sql("create table alone ()", seconds=60)


def test_strict_mode_without_replicas_has_patronis_words(cluster):
    leader = cluster.primary()
    with strict_mode_set_to(cluster, "false"), away(cluster, cluster.replicas()):
        wait_until("the leader commits alone", 60, lambda: leader.sql("show synchronous_standby_names")[0] in ("", None))
        patch(cluster, {"synchronous_mode_strict": True})
        wait_until("the placeholder", 20, lambda: leader.sql("show synchronous_standby_names") == (f"ANY 1 ({PLACEHOLDER})",))
        wait_until("the warning", 20, lambda: "No active replication connections from Patroni members and synchronous_mode_strict" in log(cluster))
        patch(cluster, {"synchronous_mode": True})
        wait_until("the placeholder alone", 20, lambda: leader.sql("show synchronous_standby_names") == (PLACEHOLDER,))
        patch(cluster, {"synchronous_mode": "quorum", "synchronous_mode_strict": None})


def test_a_second_agent_of_one_name_is_critical(cluster):
    node = cluster.replicas()[0]
    original = pathlib.Path(node.folder, "patroni.yml")
    directory = pathlib.Path(cluster.base, "twin")
    directory.mkdir()
    os.chown(directory, original.stat().st_uid, original.stat().st_gid)
    settings = yaml.safe_load(original.read_text().replace(node.folder, str(directory)))
    for section, port in zip(("restapi", "postgresql"), ports.free_ports(2)):
        settings[section].update(listen=f"127.0.0.1:{port}", connect_address=f"127.0.0.1:{port}")
    settings.pop("log", None)
    (directory / "patroni.yml").write_text(yaml.safe_dump(settings))
    done = subprocess.run([cluster.program, "agent", directory / "patroni.yml"], capture_output=True, text=True, timeout=30, cwd="/")
    assert done.returncode == 1 and re.search(rf"CRITICAL.*Can't start; there is already a node named '{node.name}'", done.stderr), done


def test_postgres_reads_files_and_hosts_that_pg_hba_names(cluster):
    """@file was looked for in another directory, and a host of hex letters was taken for an address without its mask."""
    node = cluster.replicas()[0]
    pathlib.Path(node.data, "clerks").write_text("ann\nbob\n")
    with edited(node, lambda settings: settings["postgresql"]["pg_hba"].append("host all @clerks db1.cafe scram-sha-256")):
        wait_until("the rule", 30, lambda: node.sql("select user_name from pg_hba_file_rules where address = 'db1.cafe'") == ("{ann,bob}",))


def test_a_switchover_to_a_standby_that_cannot_catch_up_says_what_to_do(cluster):
    leader, slow = cluster.primary(), cluster.replicas()[0]
    receiver = int(slow.sql("select pid from pg_stat_wal_receiver")[0])
    os.kill(receiver, signal.SIGSTOP)
    try:
        leader.sql("select pg_logical_emit_message(true, 'test', repeat('x', 3000000))")
        done = pgdba(cluster, "cluster", "switchover", "--candidate", slow.name, "--yes", code=None)
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.kill(receiver, signal.SIGCONT)
    assert done.code == 3 and "try again when it has caught up, or under a lower write load" in done.err, done
    assert cluster.primary() is leader


def test_a_database_of_its_own_name_wins_over_the_suffix(cluster):
    """Clients of a database that is really called sales_ro read sales."""
    where = "select current_database(), pg_is_in_recovery()"
    target = cluster.pooled("sales_ro")
    leader = cluster.primary()
    leader.sql("create database sales")
    wait_until("the suffix leads to a replica", 30, lambda: ask(target.conninfo(), where, 5) == ("sales", "t"))
    with contextlib.closing(Session(target.conninfo(), 5)) as early:
        leader.sql("create database sales_ro")
        assert ask(target.conninfo(read_write=True), where, 5) == ("sales_ro", "f")
        assert early.query(where, 5).outcome != "ok", "nobody finds itself in another database"
    leader.sql("drop database sales_ro with (force)", seconds=30)
    assert ask(target.conninfo(), where, 5)[0] == "sales"
    leader.sql("create database only_ro")
    assert ask(cluster.pooled("only_ro").conninfo(), where, 5) == ("only_ro", "f")


def test_the_pooler_reads_files_as_windows_saves_them_and_names_a_missing_map(cluster):
    """With a byte-order mark nobody could log in, and a no-break space became part of the host's name."""
    directory = pathlib.Path(cluster.data_dir, "pooler")
    original = (directory / "local.ini").read_bytes()
    cluster.act("stop", "pooler", wait=True)
    (directory / "users.txt").write_text((directory / "userlist.txt").read_text(), encoding="utf-8-sig")
    (directory / "hba.conf").write_text("host all all 127.0.0.1/32 scram-sha-256\nlocal all all peer map=staff\n", encoding="utf-8-sig")
    (directory / "local.ini").write_text(f"auth_file = {directory}/users.txt\nauth_type = hba\nauth_hba_file = {directory}/hba.conf\n[databases]\n"
                                         f"pasted = host=127.0.0.1\u00a0port={cluster.primary().port} dbname=postgres\n", encoding="utf-16", newline="\r\n")
    cluster.act("start", "pooler", wait=True)
    wait_until("a login", 30, lambda: ask(cluster.pooled("pasted").conninfo(), "select current_database()", 5) == ("postgres",))
    assert 'ident map "staff" does not exist' in log(cluster, "pooler")
    cluster.act("stop", "pooler", wait=True)
    (directory / "local.ini").write_bytes(original)
    cluster.act("start", "pooler", wait=True)


def test_rest_stores_a_ttl_that_the_other_times_do_not_fit(cluster):
    """It was refused with 400, while patronictl could write the same."""
    leader = cluster.primary()
    before, times = json.loads(leader.rest("/config")[1]), {"ttl": 20, "loop_wait": 10, "retry_timeout": 10}
    try:
        assert patch(cluster, times)["ttl"] == 20
        wait_until("the lock has the longer lease", 60, lambda: json.loads(leader.rest("/patroni")[1])["pgdba"]["lock_ms"] > 10_000)
    finally:
        patch(cluster, {name: before[name] for name in times})


def test_status_names_a_value_that_postgresql_does_not_take(cluster):
    """It took the place of a good one, and only the members' logs said so."""
    patch(cluster, {"postgresql": {"parameters": {"work_mem": "8mb"}}})
    wait_until("status names it", 30, lambda: "parameter work_mem was left out" in pgdba(cluster, "status").out)
    patch(cluster, {"postgresql": {"parameters": {"work_mem": None}}})
    wait_until("status is silent again", 30, lambda: "work_mem" not in pgdba(cluster, "status").out)
