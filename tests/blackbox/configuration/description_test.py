"""`cluster export`, `diff` and `apply`. compose/up_docker_test.py has the test for containers."""
import functools
import os
import pathlib
import time

import pytest
import yaml

from harness.backups import repository
from harness.client import ask
from harness.description import SAMPLE, Described, check_new_cluster_matches, describe_changed_cluster, paths
from harness.nodes import CONFIG_DIR, create, join, run
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(600)


def described(cluster):
    return Described(functools.partial(cluster.run, code=None, seconds=180), cluster.home)


def config(cluster):
    return yaml.safe_load(cluster.run("cluster", "config", "show").out)


def test_round_trip_of_up(fresh, make_cluster):
    exported = describe_changed_cluster(described(fresh), SAMPLE + f"backup: {{repo: {repository(fresh)}, at: 14:30, every: 6h, keep: 6}}\n")
    assert yaml.safe_load(exported)["backup"]["at"] == "14:30 UTC" and "stanza" not in exported
    assert fresh.primary().sql("show log_file_mode") == ("0640",)
    fresh.purge()
    second = make_cluster()
    second.up()
    check_new_cluster_matches(described(second), exported.replace(str(repository(fresh)), str(repository(second))))


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")
def test_round_trip_of_servers_with_a_pooler_host(servers):
    db1, db2, app, other = servers(4)
    join(db2, create(db1))
    run(app, "sudo pgdba node join --role pooler " + db1.pgdba("node", "token", "--role", "pooler").out.split()[-1])
    cluster = Described(functools.partial(db2.pgdba, code=None, seconds=180), db2.home)
    exported = describe_changed_cluster(cluster)
    assert "shared_buffers" not in exported and yaml.safe_load(exported)["access"]["require_tls"] == "all"

    password = db1.command("cat", f"{CONFIG_DIR}/secrets/superuser").out.strip()
    show = ("env", f"PGPASSWORD={password}", "psql", "-XAtc", "SHOW CONFIG", "host=127.0.0.1 port=6432 user=postgres dbname=pgbouncer")
    assert all("default_pool_size|33|" in host.command(*show).out for host in (db1, db2, app))
    app.command("sed", "-i", "1i default_pool_size = 9", f"{CONFIG_DIR}/pooler.local.ini")
    app.pgdba("stop", "pooler")
    app.pgdba("start", "pooler")
    (override,) = wait_until("the pooler host's report", 30, lambda: cluster.diff(exported, code=7)["overrides"])
    assert (override["current"], override["wanted"]) == ("9", 33) and app.address in override["host"]
    assert "transaction_recovery|off|" in app.command(*show).out
    app.pgdba("node", "stop", "--yes")
    assert "1 of 3 poolers is not running" in cluster.diff(exported, code=6)["unchecked"][0]

    create(other)
    check_new_cluster_matches(Described(functools.partial(other.pgdba, code=None, seconds=180), other.home), exported)


def test_omitted_settings_return_to_defaults_but_data_and_protection_stay(fresh):
    cluster = described(fresh)
    rules = "host all all 127.0.0.1/32 scram-sha-256"
    cluster.apply(SAMPLE.replace("cluster:", "cluster:\n  synchronous_node_count: 2") + f"access: {{pg_hba: [{rules}]}}\n")
    fresh.run("cluster", "config", "set", "postgresql.parameters.app.api_token=hunter22", "--yes")
    assert "hunter22" not in cluster.export()
    result = cluster.apply("cluster:\nparameters:\naccess:\nslots:\npooler:\napplications:\n  shop:\n")
    assert set(paths(result["kept"])) == {"access.pg_hba", "cluster.synchronous_node_count", "slots.archiver", "parameters.app.api_token", "databases", "roles",
                                          "applications.shop.read_only", "applications.shop.extensions.earthdistance"}
    assert "hunter22" not in str(result)
    stored = config(fresh)
    assert stored["postgresql"]["parameters"]["work_mem"] == "4MB" and "timezone" not in stored["postgresql"]["parameters"]
    assert not stored["pooler"] and "max_timelines_history" not in stored
    assert stored["postgresql"]["pg_hba"] == [rules] and stored["synchronous_node_count"] == 2 and "archiver" in stored["slots"]
    assert fresh.primary().sql("select count(*), bool_or(rolcreatedb) from pg_roles where rolname in ('shop', 'shop_ro', 'blog')") == ("3", "f")


def test_nothing_changes_if_a_later_step_would_fail(fresh):
    cluster, before = described(fresh), config(fresh)
    for tail, code, reason in (("applications: {shop: {extensions: [pg_trgn]}}", 3, "did you mean pg_trgm?"),
                               ("applications: {shop: {locale: xx_XX.UTF-8}}", 3, "not installed"),
                               ("applications: {shop: {password: {env: UNSET_PASSWORD}}}", 2, "cluster.yml:2: the environment variable"),
                               ("access: {pg_hba: [host all]}", 3, "pg_hba"),
                               (f"backup: {{repo: {repository(fresh)}}}", 3, "restarts PostgreSQL"),
                               (f"backup: {{repo: {repository(fresh)}, encrypt: true}}", 3, "encryption key")):
        result = cluster.apply("pooler: {default_pool_size: 5}\n" + tail, code=code)
        assert reason in result["error"] and not result["changed"]
    assert "--yes" in cluster.with_file("apply", "parameters: {work_mem: 9MB}", code=3).err
    assert cluster.apply("parameters: {work_mem: 9MB}", "--dry-run")["changed"]
    assert {**config(fresh), "pgdba_strict": 0, "synchronous_mode_strict": 0} == {**before, "pgdba_strict": 0, "synchronous_mode_strict": 0}


def test_drift_that_apply_repairs_or_only_reports(fresh):
    cluster = described(fresh)
    pathlib.Path(fresh.home, "shop.password").write_text("correct horse\r\n")
    text = "parameters: {work_mem: 9MB, max_connections: 120}\napplications: {shop: {read_only: true, password: {file: shop.password}}}"
    result = cluster.apply(text)
    assert list(result["passwords"]) == ["shop_ro"] and len(result["pending_restart"]) == 3
    assert ask(f"host=127.0.0.1 port={fresh.pooler_port} user=shop dbname=shop password='correct horse'", "select 1") == ("1",)
    assert cluster.diff(text, code=7)["pending_restart"] and cluster.apply(text, "--restart")["changed"]

    replica = fresh.replicas()[0]
    replica.sql("alter system set work_mem = '1MB'")
    fresh.primary().sql("revoke connect on database shop from shop_ro")
    found = cluster.diff(text, code=7)
    assert paths(found["changes"]) == ["applications.shop.standard_privileges"]
    assert [(each["host"], each["current"]) for each in found["overrides"]] == [(replica.name, "1MB")]
    assert paths(cluster.apply(text)["overrides"]) == ["parameters.work_mem"]
    assert fresh.primary().sql("select has_database_privilege('shop_ro', 'shop', 'connect')") == ("t",)
    fresh.act("stop", replica.name)
    assert replica.name in cluster.diff(text, code=6)["unchecked"][0]


def test_a_slot_is_created_and_never_replaced(fresh):
    cluster = described(fresh)
    for slot, reason in (("{database: typo, plugin: pgoutput}", "database typo does not exist"), ("{database: postgres, plugin: pgouput}", "could not load")):
        assert reason in cluster.apply(f"slots: {{cdc: {slot}}}", code=3)["error"]
    cluster.apply("slots: {cdc: {database: shop, plugin: pgoutput}}\napplications: {shop: }\nparameters: {wal_level: logical}", "--restart")
    fresh.primary().sql("select pg_create_logical_replication_slot('undeclared', 'test_decoding')", 30)
    for text, code in (("slots: {cdc: null}", 2), ("slots: {cdc: {}}", 3), ("slots: {cdc: {database: shop, plugin: test_decoding}}", 3),
                       ("slots: {undeclared: {type: physical}}", 3), ("parameters: {wal_level: replica}", 3)):
        assert "slot" in cluster.apply(text, "--restart", code=code)["error"]
    assert fresh.primary().sql("select plugin from pg_replication_slots where slot_name = 'cdc'") == ("pgoutput",)


def test_wider_rights_and_rejected_values_are_drift(fresh):
    cluster = described(fresh)
    text = "applications: {shop: {read_only: true}}\nparameters: {shared_preload_libraries: auto_explain, auto_explain.log_min_duration: 1s}"
    cluster.apply(text, "--restart")
    assert not cluster.diff(text)["drift"]
    for statement in ("create table orders ()", "grant insert on orders to shop_ro", "alter role shop createrole"):
        ask(fresh.pooled("shop").conninfo(name="test"), statement)
    (override,) = cluster.diff(text, code=7)["overrides"]
    assert override["note"] == "shop has CREATEROLE; shop_ro can write to public.orders" and not cluster.diff(cluster.export())["drift"]
    assert "PostgreSQL rejects the value" in [each["note"] for each in cluster.apply(text.replace("1s", "fast"))["overrides"]]


def test_a_file_never_changes_the_role_or_the_pause(fresh):
    cluster = described(fresh)
    exported = cluster.export()
    fresh.run("cluster", "pause", "--yes")
    fresh.run("cluster", "config", "set", "standby_cluster.restore_command=false", "--yes", "--force")
    assert "standby_cluster" not in cluster.export() and not cluster.diff(exported)["drift"]
    old = exported.replace("cluster:\n", "cluster:\n  pause: false\n  standby_cluster: null\n  max_timelines_history: 5\n")
    assert paths(cluster.apply(old)["changes"]) == ["cluster.max_timelines_history"]
    assert config(fresh)["pause"] and config(fresh)["standby_cluster"]


def test_a_killed_apply_is_continued(fresh):
    cluster = described(fresh)
    text = SAMPLE + f"backup: {{repo: {repository(fresh)}}}\n"
    cluster.path.write_text(text)
    for step in ("configuration written", "archives to", "restarted", "created database", "created role shop_ro"):
        with fresh.popen("cluster", "apply", cluster.path, "--yes", "--restart") as command:
            seen = next((line for line in command.stderr if step in line), None)
            command.kill()
        assert seen, step
        fresh.wait_healthy() if step != "restarted" else time.sleep(3)
    cluster.apply(text, "--restart")
    assert not cluster.diff(text)["drift"] and fresh.run("backup", "list", "-o", "json").json()["backups"]
