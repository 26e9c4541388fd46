"""Status, doctor, `config set` and `switchover` name the cause of a problem, and never count a check that did not run as passed."""
import contextlib
import os
import pathlib

import psycopg
import pytest

from harness.backups import backup, repository, wait_status
from harness.doctor import doctor, finds, run_remedy
from harness.waiting import wait_until


def config(cluster, *arguments, code=0):
    return cluster.run("cluster", "config", *arguments, "--name", cluster.name, code=code, seconds=120)


def set_parameter(cluster, assignment, *options, code=0):
    return config(cluster, "set", "postgresql.parameters." + assignment, "--yes", *options, code=code)


def fix(cluster, finding, options=""):
    """Runs the command that doctor suggests, and waits for the finding to disappear."""
    run_remedy(cluster, finding, options)
    wait_until(f"{finding['check']} is no longer reported", 60, lambda: finding["check"] not in doctor(cluster)[0], every=1)


def test_doctor_reports_settings_that_lose_commits(cluster):
    assert "can lose acknowledged commits" in set_parameter(cluster, "synchronous_commit=off").err
    fix(cluster, finds(cluster, "durability", "synchronous_commit is off for the whole cluster"), " --yes")
    leader = cluster.primary()
    leader.sql("alter system set full_page_writes = off")
    leader.sql("select pg_reload_conf()")
    fix(cluster, finds(cluster, "durability", f"full_page_writes is off on {leader.name} (ALTER SYSTEM)"))
    leader.sql("create role hasty")
    leader.sql("alter role hasty set synchronous_commit = local")
    fix(cluster, finds(cluster, "commit override", "local for role hasty"))


def test_a_read_only_primary_is_reported(cluster):
    """Doctor found nothing wrong, and `pgdba psql` could not connect to undo the setting."""
    leader = cluster.primary()
    leader.sql("alter system set default_transaction_read_only = on")
    leader.sql("select pg_reload_conf()")
    wait_status(cluster, "default_transaction_read_only is on")
    fix(cluster, finds(cluster, "read-only", f"{leader.name} (ALTER SYSTEM)"))
    wait_until("the warning disappears", 60, lambda: "warning" not in doctor(cluster)[0], every=1)


def test_paused_replay_is_reported(cluster):
    replica = cluster.replicas()[0]
    replica.sql("select pg_wal_replay_pause()")
    wait_status(cluster, "WAL replay is paused")
    fix(cluster, finds(cluster, "replay", f"paused on {replica.name}"))


def test_doctor_ignores_the_session_defaults_of_the_database(cluster):
    with psycopg.connect(cluster.endpoints.conninfo([cluster.primary().port]), autocommit=True) as session:
        session.execute("set synchronous_commit = remote_apply; create role plain; alter database postgres set role = plain;"
                        " alter database postgres set default_transaction_isolation = serializable")
        try:
            assert doctor(cluster, "--timeout", 20)[1] == []
        finally:
            session.execute("alter database postgres reset all")


def test_a_stored_setting_without_effect_is_reported_once(cluster):
    assert cluster.primary().rest("/config", "PATCH", {"synchronous_mod": True})[0] == 200
    finding = finds(cluster, "no effect", "did you mean synchronous_mode?")

    def warnings():
        return cluster.run("logs", cluster.primary().name, "--name", cluster.name, "-n", 9999).out.count("synchronous_mod:")
    wait_until("the agent logs a warning", 30, warnings, every=0.5)
    set_parameter(cluster, "work_mem=5MB")
    assert warnings() == 1
    fix(cluster, finding, " --yes")


def test_doctor_without_credentials_says_which_checks_did_not_run(cluster):
    urls = ",".join(f"http://127.0.0.1:{node.rest_port}" for node in cluster.nodes.values())
    external = ("doctor", "--patroni-url", urls, "--timeout", 20)

    def unchecked(**variables):
        done = cluster.run(*external, "--json", code=None, environment=cluster.environment(**variables))
        report = done.json()
        # Findings about the test machine, such as its disk, also decide the exit code.
        assert done.code == int(any(finding["urgency"] != "advice" for finding in report["findings"])), done
        return report["complete"], [finding["urgency"] for finding in report["findings"] if finding["check"] in ("unchecked", "connect")]
    assert unchecked() == (False, ["advice"] * 3)
    text = cluster.run(*external, code=None).out
    assert "could not run" in text and "no problems found" not in text
    other_server = os.path.join(cluster.home, "other.pgpass")
    with open(os.open(other_server, os.O_CREAT | os.O_WRONLY, 0o600), "w") as file:
        file.write("127.0.0.1:1:*:app:secret\n")
    assert unchecked(PGPASSFILE=other_server) == (False, ["advice"] * 3)
    assert unchecked(PGPASSWORD="mistyped") == (False, ["soon"] * 3)
    assert unchecked(PGPASSFILE=cluster.endpoints.passfile) == (False, [])
    assert unchecked(PGPASSFILE=cluster.endpoints.passfile, **cluster.rest_login()) == (True, [])


def test_doctor_reports_a_leader_without_free_connections(cluster):
    leader = cluster.primary()
    with contextlib.ExitStack() as clients:
        with pytest.raises(psycopg.OperationalError, match="too many clients"):
            for _ in range(int(leader.sql("show max_connections")[0]) + 1):
                clients.enter_context(psycopg.connect(cluster.endpoints.conninfo([leader.port])))
        finding = finds(cluster, "connect", "too many clients")
    assert (finding["member"], finding["urgency"]) == (leader.name, "now")


@pytest.mark.parametrize("assignment, cause", [("ssl=on", "server.crt"), ("shared_preload_libraries=not_installed", "not_installed"),
                                               ("session_preload_libraries=not_installed", "every new connection"),
                                               ("shared_buffers=4TB", "shared memory")])
def test_config_set_refuses_unusable_settings(cluster, assignment, cause):
    before = config(cluster, "show", "-o", "json").out
    refusal = set_parameter(cluster, assignment, code=3).err
    assert cause in refusal and all(name in refusal for name in cluster.nodes), refusal
    assert config(cluster, "show", "-o", "json").out == before


def test_config_set_accepts_an_installed_library(cluster):
    done = set_parameter(cluster, "shared_preload_libraries=pg_stat_statements", "--dry-run")
    assert "would change" in done.out and "not validated" not in done.err, done


def test_status_shows_the_fatal_line_of_a_member_that_does_not_start(cluster):
    def problem(*parts):
        return any(all(part in text for part in parts) for text in cluster.status(code=None)["problems"])
    replica = cluster.replicas()[0]
    set_parameter(cluster, "shared_preload_libraries=not_installed", "--force")
    wait_until("status reports the setting", 60, lambda: problem(replica.name, "would not start", "not_installed"), every=0.5)
    assert "no member was restarted" in cluster.run("cluster", "restart", "--pending", "--name", cluster.name, "--yes", code=3).err
    wait_until("the leader reports it too", 60, lambda: problem(cluster.primary().name, "would not start"), every=0.5)
    assert "may not rejoin" in cluster.run("cluster", "switchover", "--name", cluster.name, "--dry-run").err
    cluster.act("stop", replica.name)
    cluster.act("start", replica.name)
    wait_until("status shows PostgreSQL's message", 60, lambda: problem(replica.name, "did not start", "FATAL", "not_installed"), every=0.5)
    fix(cluster, finds(cluster, "failure", "not_installed"), " --yes")


def test_a_blocked_switchover_names_the_client_and_can_disconnect_it(cluster):
    switchover = ("cluster", "switchover", "--name", cluster.name, "--yes")
    old = cluster.primary()
    with contextlib.closing(psycopg.connect(cluster.pooled().conninfo(name="nightly_report"))) as busy, \
            psycopg.connect(cluster.pooled().conninfo(name="bystander"), autocommit=True) as idle:
        idle.execute("select 1")
        busy.execute("create table uncommitted ()")
        refusal = cluster.run(*switchover, code=1).err
        assert "nightly_report" in refusal and "--terminate-clients" in refusal and "bystander" not in refusal, refusal
        assert cluster.wait_healthy() is old and busy.execute("select 1").fetchone() == (1,)
        cluster.run(*switchover, "--terminate-clients", seconds=120)
        assert cluster.primary() is not old
        with pytest.raises(psycopg.OperationalError):
            busy.commit()
        assert idle.execute("select to_regclass('uncommitted')").fetchone() == (None,)


def test_doctor_reports_enabled_backups_without_a_completed_one(cluster):
    unreadable = [pathlib.Path(node.data, "unreadable") for node in cluster.nodes.values()]
    try:
        for path in unreadable:
            path.write_text("pgBackRest does not open empty files")
            path.chmod(0)
        backup(cluster, "enable", "--repo", repository(cluster), "--yes", "--every=never", code=1)
        finding = finds(cluster, "first backup", "none has completed")
    finally:
        for path in unreadable:
            path.unlink(missing_ok=True)
    fix(cluster, finding)
