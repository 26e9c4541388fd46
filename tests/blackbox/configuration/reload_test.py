"""`pgdba cluster reload` returns when the reload has taken effect, and reports each member where it has not."""
import contextlib
import json
import os
import pathlib
import signal
import subprocess

import pytest
import yaml

from harness.backups import enable
from harness.client import Session, Unreachable, ask
from harness.manual import manual
from harness.processes import paused
from harness.servers import as_user
from harness.waiting import wait_until


def reload(cluster, *arguments, code=0):
    _, *words = manual("pgdba cluster reload [MEMBER ...]").removesuffix("[MEMBER ...]").split()
    return cluster.run(*words, *arguments, "--name", cluster.name, code=code)


def with_parameters(**parameters):
    def edit(text):
        settings = yaml.safe_load(text)
        settings["postgresql"].setdefault("parameters", {}).update(parameters)
        return yaml.safe_dump(settings)
    return edit


def with_keys(**keys):
    """Keeps the header comment, by which a new agent recognizes a generated file."""
    def edit(text):
        settings = yaml.safe_load(text)
        settings["postgresql"].update(keys)
        return "".join(line for line in text.splitlines(keepends=True) if line.startswith("#")) + yaml.safe_dump(settings)
    return edit


@contextlib.contextmanager
def edited(node, edit, name="patroni.yml"):
    path = pathlib.Path(node.folder, name)
    original = path.read_text()
    path.write_text(edit(original))
    try:
        yield
    finally:
        path.write_text(original)
        reload(node.cluster, node.name)


@contextlib.contextmanager
def maintenance_mode(cluster):
    cluster.run("cluster", "pause", "--name", cluster.name, "--yes")
    try:
        yield
    finally:
        cluster.run("cluster", "resume", "--name", cluster.name, "--yes")


def test_settings_are_in_effect_when_the_command_returns(cluster):
    """The command returned before the agents had validated and written the new parameters."""
    nodes = cluster.nodes.values()
    with contextlib.ExitStack() as stack:
        for node in nodes:
            stack.enter_context(edited(node, with_parameters(work_mem="11MB")))
        result = reload(cluster, "-o", "json")
        assert [node.sql("show work_mem") for node in reversed(nodes)] == [("11MB",)] * 3
    assert result.json()["done"] is True and "warning" not in result.err, result
    assert all(f"{node.name}: reloaded the agent and PostgreSQL" in result.err for node in nodes), result


def test_concurrent_reloads_of_a_paused_cluster_are_all_confirmed(cluster):
    node = cluster.replicas()[0]
    with maintenance_mode(cluster), edited(node, with_parameters(work_mem="12MB")):
        commands = [cluster.popen("cluster", "reload", node.name, "--name", cluster.name) for _ in range(3)]
        for command in commands:
            error = command.communicate(timeout=60)[1]
            assert command.returncode == 0 and "reloaded the agent and PostgreSQL" in error, error
            assert node.sql("show work_mem") == ("12MB",)


def test_invalid_agent_file_is_a_failure(cluster):
    node = cluster.replicas()[0]
    with edited(node, lambda text: text + "tags: [\n"):
        alone, together = reload(cluster, node.name, "-o", "json", code=1).json(), reload(cluster, code=6)
    assert alone["done"] is False and alone["next"].endswith(f" cluster reload {node.name}"), alone
    assert f"{node.name}: not reloaded: " in together.err and together.err.count("reloaded the agent and PostgreSQL") == 2, together


@pytest.mark.parametrize("line, reason", [("work_mem = = 1", "syntax error"), ("geqo_effort = 99", "geqo_effort: setting could not be applied"),
                                          ("max_files_per_process = 1", "max_files_per_process: setting could not be applied")],
                         ids=["syntax", "value", "value that requires a restart"])
def test_invalid_postgres_file_is_a_failure(cluster, line, reason):
    node = cluster.replicas()[0]
    with edited(node, lambda text: f"{text}{line}\n", "data/postgresql.base.conf"):
        error = reload(cluster, node.name, code=1).err
    assert f"{node.name}: PostgreSQL rejected the configuration" in error and "postgresql.base.conf line" in error and reason in error, error


def test_missing_postgres_certificate_is_a_failure(cluster):
    """PostgreSQL only logs it, and the command reported success."""
    node = cluster.replicas()[0]
    with edited(node, with_parameters(ssl="on", ssl_cert_file="missing.crt")):
        assert "missing.crt" in reload(cluster, node.name, code=1).err


def test_invalid_ident_file_is_a_failure(cluster):
    node = cluster.replicas()[0]
    if int(node.sql("show server_version_num")[0]) < 150000:
        pytest.skip("needs PostgreSQL 15")
    with edited(node, lambda text: f"{text}incomplete\n", "data/pg_ident.conf"):
        assert "pg_ident.conf line" in reload(cluster, node.name, code=1).err


def test_valid_settings_that_postgres_lists_with_an_error_are_no_failure(cluster):
    def edit(text):
        settings = yaml.safe_load(with_parameters(default_text_search_config="public.in_another_database")(text))
        settings["postgresql"]["pg_hba"].append("hostssl all all 127.0.0.2/32 reject")
        return yaml.safe_dump(settings)

    node = cluster.replicas()[0]
    with edited(node, edit):
        assert "reloaded the agent and PostgreSQL" in reload(cluster, node.name).err
        assert node.sql("select count(*) from pg_hba_file_rules where error is not null") == ("1",)
        assert node.sql("select name from pg_file_settings where error is not null") == ("default_text_search_config",)


def test_ignored_changes_of_the_agent_file_are_warnings(cluster):
    def edit(text):
        settings = yaml.safe_load(text)
        settings["etcd3"].update(username="another", password="secret")
        settings["postgresql"]["database"] = "template1"
        settings["postgresql"]["authentication"]["replication"]["username"] = "another"
        settings["restapi"].update(http_extra_headers={"X-Site": "a"}, server_tokens="minimal")
        settings["log"]["dir"] = node.folder
        return yaml.safe_dump({**settings, "name": "another", "tagz": {}, "watchdog": {"mode": "required", "device": f"{node.folder}/missing"}})

    node = cluster.replicas()[0]
    with edited(node, edit):
        error = reload(cluster, node.name).err
    for key in ("name", "etcd3", "postgresql.database", "a username in postgresql.authentication", "restapi.server_tokens",
                "restapi.http_extra_headers or https_extra_headers"):
        assert f"warning: {node.name}: {key} changed: this requires a restart" in error, error
    assert "tagz" in error and "postgresql.log moves only after a restart" in error and "/missing is not usable" in error, error


def test_files_outside_the_data_directory_are_found(cluster):
    node = cluster.replicas()[0]
    subprocess.run("umask 077; echo geqo_effort = 7 > site.conf; openssl req -x509 -newkey ed25519 -nodes -subj /CN=db -keyout db.pem -out db.pem", shell=True,
                   cwd=node.folder, check=True, capture_output=True, **as_user(pathlib.Path(node.data).owner()))
    tls = with_parameters(ssl="on", ssl_cert_file="../db.pem", ssl_key_file="../db.pem", ssl_passphrase_command="true")
    with edited(node, tls), edited(node, lambda text: f"{text}include '../site.conf'\n", "data/postgresql.base.conf"):
        assert "an encrypted TLS key is loaded only by a restart" in reload(cluster, node.name).err
        assert node.sql("show geqo_effort") == ("7",)


def test_settings_that_a_reload_does_not_apply_are_no_failure(cluster):
    node = cluster.replicas()[0]
    with edited(node, with_parameters(geqo_effort=99, max_files_per_process=900)):
        error = reload(cluster, node.name).err
        assert node.sql("select pending_restart from pg_settings where name = 'max_files_per_process'") == ("t",)
    assert f"warning: {node.name}: " in error and "geqo_effort" in error, error
    assert "a restart of PostgreSQL is required for max_files_per_process" in error, error
    assert "warning" not in reload(cluster, node.name).err


def test_omitted_parameter_is_a_warning(cluster):
    """It is the only change, so the files of PostgreSQL stay the same."""
    node = cluster.replicas()[0]
    with edited(node, with_parameters(superuser_reserved_connections=5000)):
        assert f"warning: {node.name}: postgresql.parameters.superuser_reserved_connections" in reload(cluster, node.name).err


def test_parameter_that_alter_system_overrides_is_a_warning(cluster):
    node = cluster.replicas()[0]
    with edited(node, with_parameters(work_mem="14MB")), edited(node, lambda text: f"{text}work_mem = '15MB'\n", "data/postgresql.auto.conf"):
        error = reload(cluster, node.name).err
        assert "work_mem is overridden by ALTER SYSTEM" in error and error.count("warning") == 1, error
        assert node.sql("show work_mem") == ("15MB",)


def test_base_file_line_that_alter_system_overrides_is_a_warning(cluster):
    node = cluster.replicas()[0]
    with edited(node, lambda text: f"{text}geqo_effort = 7\n", "data/postgresql.base.conf"):
        with edited(node, lambda text: f"{text}geqo_effort = '8'\n", "data/postgresql.auto.conf"):
            assert f"ALTER SYSTEM overrides geqo_effort in {node.data}/postgresql.base.conf line" in reload(cluster, node.name).err


@pytest.mark.parametrize("name, line, warning", [
    ("postgresql.auto.conf", "max_connections = '77'", "ALTER SYSTEM SET max_connections was undone"),
    ("postgresql.auto.conf", "recovery_min_apply_delay = '1s'", "ALTER SYSTEM SET recovery_min_apply_delay was undone"),
    ("postgresql.conf", "geqo_effort = 7", "/postgresql.conf were overwritten"),
    ("pg_hba.conf", "host all all 127.0.0.2/32 reject", "/pg_hba.conf were overwritten")])
def test_discarded_manual_change_is_a_warning(cluster, name, line, warning):
    node = cluster.replicas()[0]
    with edited(node, lambda text: f"{text}{line}\n", f"data/{name}"):
        assert warning in reload(cluster, node.name).err
        assert line not in pathlib.Path(node.data, name).read_text()


@pytest.mark.parametrize("login", ["superuser", "rewind"])
def test_changed_connection_option_is_a_warning(cluster, login):
    node = cluster.replicas()[0]
    logins = yaml.safe_load(pathlib.Path(node.folder, "patroni.yml").read_text())["postgresql"]["authentication"]
    logins[login]["sslmode"] = "allow"
    with edited(node, with_keys(authentication=logins)):
        assert "a connection option changed: this requires a restart of the agent" in reload(cluster, node.name).err


def test_local_access_rules_that_the_cluster_overrides_are_a_warning(cluster):
    node = cluster.replicas()[0]
    configure = lambda rules: cluster.run("cluster", "config", "set", f"postgresql.pg_hba={json.dumps(rules)}", "--name", cluster.name, "--yes")
    configure(["host all all 127.0.0.1/32 scram-sha-256"])
    try:
        assert "warning" not in reload(cluster, node.name).err
        with edited(node, with_keys(pg_hba=["host all all 127.0.0.0/8 scram-sha-256"])):
            assert "pg_hba in patroni.yml is overridden by the cluster's list" in reload(cluster, node.name).err
    finally:
        configure(None)


def test_ident_list_that_is_empty_at_startup_removes_nothing(cluster):
    """Earlier releases left their header in the file, and operators added mappings below it."""
    node = cluster.replicas()[0]
    ident, settings = pathlib.Path(node.data, "pg_ident.conf"), pathlib.Path(node.folder, "patroni.yml")
    with edited(node, str, "data/pg_ident.conf"), edited(node, with_keys(pg_ident=["staff ann app"])):
        reload(cluster, node.name)
        ident.write_text(ident.read_text() + "manual bob app\n")
        settings.write_text(with_keys(pg_ident=[])(settings.read_text()))
        node.agent().kill()
        wait_until("a new agent reports PostgreSQL", 60, lambda: '"streaming"' in node.rest("/patroni")[1])
        error = reload(cluster, node.name).err
        assert "staff ann app" in ident.read_text() and "manual bob app" in ident.read_text()
        assert "the mappings in pg_ident.conf still apply" in error, error


def test_empty_ident_list_does_not_restore_replaced_mappings(cluster):
    node = cluster.replicas()[0]
    ident = pathlib.Path(node.data, "pg_ident.conf")
    with edited(node, lambda text: f"{text}manual bob app\n", "data/pg_ident.conf"):
        with edited(node, with_keys(pg_ident_primary=["writers ann app"])):
            reload(cluster, node.name)
        with edited(node, with_keys(pg_ident=["staff ann app"])):
            reload(cluster, node.name)
            with edited(node, with_keys(pg_ident=[])):
                reload(cluster, node.name)
                assert "manual" not in ident.read_text() and "staff" not in ident.read_text()


def test_empty_ident_list_removes_only_the_mappings_that_pgdba_wrote(cluster):
    node = cluster.replicas()[0]
    ident = pathlib.Path(node.data, "pg_ident.conf")
    with edited(node, with_keys(pg_ident=["staff ann app"])):
        reload(cluster, node.name)
    assert "its previous mappings still apply" in reload(cluster, node.name).err and "staff" in ident.read_text()
    with edited(node, with_keys(pg_ident=[])):
        assert "warning" not in reload(cluster, node.name).err and "staff" not in ident.read_text()
        with edited(node, lambda text: f"{text}manual bob app\n", "data/pg_ident.conf"):
            assert "the mappings in pg_ident.conf still apply" in reload(cluster, node.name).err and "manual" in ident.read_text()


def test_an_edit_of_pg_ident_stays_after_the_list_of_a_role_is_removed(cluster):
    node = cluster.replicas()[0]
    for keys in ({"pg_ident": ["staff ann app"]}, {"pg_ident_primary": ["writers ann app"]}):
        with edited(node, with_keys(**keys)):
            reload(cluster, node.name)
    with edited(node, lambda text: text.replace("staff ann", "manual bob"), "data/pg_ident.conf"):
        reload(cluster, node.name)
        assert "manual bob" in pathlib.Path(node.data, "pg_ident.conf").read_text()
    with edited(node, with_keys(pg_ident=[])):
        reload(cluster, node.name)


def test_deleted_mappings_are_not_replaced_by_those_of_a_role(cluster):
    node = cluster.replicas()[0]
    base = pathlib.Path(node.data, "pg_ident.base.conf")
    with edited(node, with_keys(pg_ident_replica=["readers ann app"])):
        reload(cluster, node.name)
        base.unlink()
        reload(cluster, node.name)
        assert base.read_text() == ""
    reload(cluster, node.name)
    assert "readers" not in base.with_name("pg_ident.conf").read_text() and not os.path.exists(f"{node.data}.pgdba/pg_ident.copied")


def test_the_saved_mappings_can_be_edited_and_replace_a_missing_file(cluster):
    node = cluster.replicas()[0]
    ident = pathlib.Path(node.data, "pg_ident.conf")
    with edited(node, with_keys(pg_ident_primary=["incomplete"])):
        assert "in the role primary" in reload(cluster, node.name).err
        with edited(node, lambda text: f"{text}saved bob app\n", "data/pg_ident.base.conf"):
            os.utime(ident.with_name("pg_ident.base.conf"), (0, 0))  # as with mv or cp -p
            reload(cluster, node.name)
            assert "saved bob app" in ident.read_text()
            ident.unlink()
            reload(cluster, node.name)
            assert "saved bob app" in ident.read_text()
        assert "saved" not in ident.read_text()


def test_lost_files_are_reported(cluster):
    node = cluster.replicas()[0]
    with edited(node, lambda text: text, "data/postgresql.base.conf"):
        pathlib.Path(node.data, "postgresql.base.conf").unlink()
        assert "postgresql.base.conf was missing" in reload(cluster, node.name).err
    with edited(node, with_keys(pg_ident=["staff ann app"])):
        reload(cluster, node.name)
        with edited(node, with_keys(pg_ident=[])):
            pathlib.Path(node.data, "pg_ident.conf").write_text("own bob app\n")
            error = reload(cluster, node.name).err
            assert "pg_ident.conf were overwritten" in error, error
    with edited(node, with_keys(pg_ident=[])):
        reload(cluster, node.name)


def test_a_member_without_access_rules_is_a_warning(cluster):
    node = cluster.replicas()[0]
    with edited(node, with_keys(pg_hba=[])):
        assert "clients cannot connect" in reload(cluster, node.name).err


def test_a_failed_reload_reports_a_removed_value(cluster):
    node = cluster.replicas()[0]
    with edited(node, lambda text: f"{text}max_connections = '77'\n", "data/postgresql.auto.conf"), \
            edited(node, lambda text: f"{text}bad line here\n", "data/postgresql.base.conf"):
        assert "ALTER SYSTEM SET max_connections was undone" in reload(cluster, node.name, code=1).err


def test_selection_without_a_member_is_refused(cluster):
    assert "no member to reload" in reload(cluster, cluster.replicas()[0].name, "--role", "primary", code=3).err
    assert "warning: no member to reload" in reload(cluster, "--role", "standby-leader").err


def test_malformed_wait_ms_is_rejected(cluster):
    node = cluster.replicas()[0]
    for value in ("1e4", "5000.5", '"5000"', "-1", "5000,"):
        assert node.rest("/reload", "POST", f'{{"wait_ms": {value}}}')[0] == 400, value
    assert node.rest("/reload", "POST", '{"wait_ms": -1}', login=False)[0] == 401


def test_error_is_detected_while_the_database_rejects_connections(cluster):
    node = cluster.primary()
    template = cluster.endpoints.conninfo([node.port], name="test") + " dbname=template1"
    with edited(node, lambda text: f"{text}work_mem = = 1\n", "data/postgresql.base.conf"):
        ask(template, "alter database postgres allow_connections false")
        try:
            assert "syntax error" in reload(cluster, node.name, code=1).err
        finally:
            ask(template, "alter database postgres allow_connections true")


def test_check_without_a_free_connection_slot_is_a_failure(cluster):
    node = cluster.replicas()[0]
    with contextlib.ExitStack() as sessions:
        with pytest.raises(Unreachable, match="too many clients"):
            for _ in range(int(node.sql("show max_connections")[0]) + 1):
                sessions.callback(Session(cluster.endpoints.conninfo([node.port], name="test"), 30).close)
        assert "the settings may have been loaded, but could not be checked" in reload(cluster, node.name, code=1).err


def test_trial_start_ends_at_the_timeout(cluster):
    """Only the trial loads the library, and opening the FIFO blocks it."""
    node = cluster.replicas()[0]
    fifo = pathlib.Path(node.folder, "blocked.so")
    os.mkfifo(fifo, 0o666)
    with edited(node, lambda text: f"{text}shared_preload_libraries = '{fifo}'\n", "data/postgresql.base.conf"):
        assert node.rest("/reload", "POST", {"wait_ms": 1000}, seconds=60)[0] == 504
    fifo.unlink()


@pytest.mark.parametrize("edit, name", [(with_parameters(work_mem="13MB"), "patroni.yml"),
                                        (lambda text: f"{text}geqo_effort = 7\n", "data/postgresql.base.conf")],
                         ids=["parameters", "included file"])
def test_postgres_that_does_not_respond_is_a_timeout(cluster, edit, name):
    node = cluster.replicas()[0]
    with edited(node, edit, name), paused(node.postmaster().pid):
        assert f"{node.name} did not confirm the reload within 1 s" in reload(cluster, node.name, "--timeout", 1, code=4).err


def test_agent_that_exits_before_it_confirms_is_a_failure(cluster):
    node = cluster.replicas()[0]
    with edited(node, lambda text: yaml.safe_dump({**yaml.safe_load(text), "tags": {"marker": "new-file"}})):
        with paused(node.postmaster().pid):
            command = cluster.popen("cluster", "reload", node.name, "--name", cluster.name)
            wait_until("the agent has read its file", 60, lambda: "new-file" in node.rest("/patroni")[1])
            node.agent().kill()
            error = command.communicate(timeout=60)[1]
        wait_until("a new agent reports PostgreSQL", 60, lambda: '"streaming"' in node.rest("/patroni")[1])
    assert command.returncode == 5 and f"{node.name} did not confirm the reload" in error, error


def test_stopped_or_manually_started_postgres_is_a_warning(cluster):
    node = cluster.replicas()[0]
    pg_ctl = pathlib.Path(node.postmaster().arguments[0]).with_name("pg_ctl")
    with maintenance_mode(cluster):
        node.postmaster().send(signal.SIGINT)
        wait_until("PostgreSQL has stopped", 60, lambda: node.postmaster() is None)
        error = reload(cluster, node.name).err
        assert f"{node.name}: reloaded the agent\n" in error and f"warning: {node.name}: PostgreSQL was not reloaded" in error, error
        subprocess.run([pg_ctl, "start", "-w", "-D", node.data, "-l", f"{node.folder}/manual.log"], cwd="/", check=True, capture_output=True,
                       **as_user(pathlib.Path(node.data).owner()))
        manual_pid = node.postmaster().pid
        wait_until("the agent reports the server", 60, lambda: json.loads(node.rest("/patroni")[1])["state"] == "running")
        error = reload(cluster, node.name).err
        assert f"{node.name}: reloaded the agent\n" in error and f"warning: {node.name}: PostgreSQL was started outside pgdba" in error, error
    wait_until("the agent has restarted the server", 60, lambda: '"streaming"' in node.rest("/patroni")[1] and node.postmaster().pid != manual_pid)


def test_unreachable_member_is_a_partial_success(cluster):
    node = cluster.replicas()[0]
    with paused(node.agent().pid):
        error = reload(cluster, code=6).err
    assert f"{node.name} is not reachable" in error and error.count("reloaded the agent and PostgreSQL") == 2, error


def test_invalid_setting_of_an_extension_is_a_failure(cluster):
    """PostgreSQL starts with such a value, so the trial start does not detect it."""
    node = cluster.replicas()[0]
    with edited(node, with_parameters(shared_preload_libraries="auto_explain")):
        reload(cluster, node.name)
        cluster.run("cluster", "restart", node.name, "--name", cluster.name, "--yes")
        with edited(node, lambda text: f"{text}auto_explain.log_format = 'bogus'\n", "data/postgresql.base.conf"):
            assert "auto_explain.log_format" in reload(cluster, node.name, code=1).err


def test_archive_settings_that_backups_override_are_warnings(cluster):
    """The last test of this file, because backups stay enabled."""
    enable(cluster)
    node = cluster.replicas()[0]
    with edited(node, with_parameters(archive_command="true", archive_mode="off")):
        error = reload(cluster, node.name).err
    assert all(f"{name} has no effect while backups are enabled" in error for name in ("archive_command", "archive_mode")), error
