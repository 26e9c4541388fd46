"""`pgdba app` on a cluster of `pgdba up`. nodes_monitoring_test.py runs it on servers, with TLS."""
import pathlib

import psycopg
import pytest
import yaml

from harness.app_roles import app, connect, query
from harness.doctor import run_remedy
from harness.waiting import wait_until


def catalog(cluster):
    return cluster.primary().sql("select (select array_agg(r order by oid) from pg_authid r), array_agg((datname, datacl) order by oid) from pg_database")


def state(cluster, name):
    return next(entry["state"] for entry in app(cluster, "list")["applications"] if entry["name"] == name)


def test_roles_have_least_privileges(cluster):
    owner, reader = app(cluster, "create", "shop", "--read-only")["roles"]
    assert query(reader, "select pg_is_in_recovery(), current_database()", "replica_url") == (True, "shop")
    query(owner, "create table t (id serial); create schema s; create table s.t as select 7 as id; insert into t default values")
    assert query(reader, "select (select id from t), (select id from s.t), (select last_value from t_id_seq)") == (1, 7, 1)
    for sql in ("delete from t", "create table u ()", "create temp table u ()", "create schema u", "select nextval('t_id_seq')"):
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            query(reader, f"begin read write; {sql}")
    for sql in ("create role x", "create database x", "table pg_authid", "comment on role shop is null"):
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            query(owner, sql)
    (other,) = app(cluster, "create", "other")["roles"]
    with pytest.raises(psycopg.Error, match="permission denied"):
        query(other, "select 1", dbname="shop")
    assert {"name": "shop", "read_only_role": "shop_ro", "state": "ready"} in app(cluster, "list")["applications"]
    assert cluster.run("app", "url", "shop", "--read-only", "--replica").out == reader["replica_url"] + "\n"
    assert app(cluster, "url", "shop", "--jdbc")["url"] == f"jdbc:postgresql://127.0.0.1:{cluster.pooler_port}/shop?user=shop"


def test_a_second_create_keeps_the_password_and_adds_the_reader(cluster):
    (owner,) = app(cluster, "create", "later")["roles"]
    query(owner, 'create schema "a b"; create table "a b"."T%s" as select 1; alter database later set default_transaction_read_only = on')
    assert app(cluster, "url", "later", "--read-only", code=3)["next"].endswith("later --read-only")
    again, reader = app(cluster, "create", "later", "--read-only")["roles"]
    assert again["password"] is None
    assert query(owner, 'table "a b"."T%s"') == query(reader, 'table "a b"."T%s"') == (1,)


def test_a_second_create_restores_the_privileges_in_a_recreated_database(cluster):
    """It reported success, although the reader could not read and every role could connect."""
    owner, reader = app(cluster, "create", "Again", "--read-only")["roles"]
    (other,) = app(cluster, "create", "bystander")["roles"]
    for sql in ('drop database "Again" with (force)', """create database "Again" owner "Again" template template0 locale 'C' connection limit 50""",
                'alter role "Again_ro" reset all'):
        cluster.primary().sql(sql, 60)
    wait_until("the pooler connects again", 30, lambda: query(owner, "select 1"))
    query(owner, "create schema s; create table s.t (id serial); insert into s.t default values")
    before = catalog(cluster)
    assert state(cluster, "Again") == "privileges differ"
    assert 'would run REVOKE ALL ON DATABASE "Again" FROM PUBLIC' in app(cluster, "create", "Again", "--dry-run")["plan"]
    assert catalog(cluster) == before
    repaired = app(cluster, "create", "Again")
    assert (repaired["changed"], [role["password"] for role in repaired["roles"]], state(cluster, "Again")) == (True, [None, None], "ready")
    query(owner, "create schema later; create table later.t as select 2 as id; create table t as select 3 as id")
    assert query(reader, "select (select last_value from s.t_id_seq), (table s.t), (table later.t), (table t)") == (1, 1, 2, 3)
    assert query(owner, "select has_database_privilege(%r, 'Again', 'connect'), has_schema_privilege('Again_ro', 'public', 'create'), "
                 "(select rolconfig from pg_roles where rolname = 'Again_ro'), (select datconnlimit from pg_database where datname = 'Again')"
                 % other["name"]) == (False, False, ["default_transaction_read_only=on"], 50)
    assert "would change nothing" in app(cluster, "create", "Again", "--dry-run")["plan"]
    query(owner, 'drop schema public cascade; revoke all on database "Again" from "Again_ro"; revoke create on database "Again" from "Again"')
    app(cluster, "create", "Again")
    query(owner, "create table t as select 4; create schema last")
    assert query(reader, "select *, has_database_privilege('Again', 'connect') from t") == (4, True)


def test_a_second_create_keeps_a_deliberate_revoke(cluster):
    owner, reader = app(cluster, "create", "private", "--read-only")["roles"]
    query(owner, "create schema hidden; create table salaries (id serial); revoke all on schema hidden from private_ro; "
                 "revoke all on salaries, salaries_id_seq from private_ro")
    readable = ("select has_schema_privilege('hidden', 'usage'), has_table_privilege('salaries', 'select'), "
                "has_sequence_privilege('salaries_id_seq', 'select')")
    assert state(cluster, "private") == "ready" and not app(cluster, "create", "private", "--read-only")["changed"]
    assert query(reader, readable) == (False, False, False)
    query(owner, "alter default privileges revoke select on sequences from private_ro")
    assert state(cluster, "private") == "privileges differ" and app(cluster, "create", "private")["changed"]
    assert query(reader, readable) == (False, False, True)


def test_a_database_that_refuses_connections_is_listed(cluster):
    app(cluster, "create", "closed")
    cluster.primary().sql("alter database closed allow_connections false")
    assert state(cluster, "closed") == "unknown"


@pytest.mark.parametrize("lock", ["role locked nologin", "role locked_ro nologin", "database locked connection limit 0"])
def test_a_second_create_does_not_unlock_an_application(cluster, lock):
    app(cluster, "create", "locked", "--read-only")
    cluster.primary().sql("alter " + lock)
    run_remedy(cluster, {"command": app(cluster, "create", "locked", code=3)["next"]})
    app(cluster, "create", "locked")


@pytest.mark.parametrize("name", ["My-App", "user", "1st", "list", "status", "app", "x" * 60])
def test_unusual_names(cluster, name):
    for role in app(cluster, "create", name, "--read-only")["roles"]:
        assert query(role, "select current_database()", "replica_url") == (name,)


def test_refusals_and_dry_runs_change_nothing(cluster):
    for name in ("dropped", "kept"):
        app(cluster, "create", name)
    for sql in ("create role a", "create database b", "create database c_ro", "create role d_ro", "drop database dropped with (force)"):
        cluster.primary().sql(sql, 60)
    before = catalog(cluster)
    for name in ("", "a b", "a'b", 'a"b', "é", "x" * 61, "shop_ro", "pg_x", "pgdba_pooler", "postgres", "pgbouncer", "all"):
        for verb in ("create", "rotate"):
            app(cluster, verb, name, "--yes", code=2)
    for name in ("a", "b", "c", "d", "dropped"):
        assert "exists" in app(cluster, "create", name, "--read-only", code=3)["error"]
    app(cluster, "rotate", "a", "--yes", code=2)
    assert "--yes" in app(cluster, "rotate", "kept", code=3)["next"]
    assert "would replace" in app(cluster, "rotate", "kept", "--dry-run")["plan"]
    assert "would create database new" in app(cluster, "create", "new", "--dry-run")["plan"]
    assert catalog(cluster) == before


def test_rotation_keeps_sessions_and_leaves_no_password_in_files(cluster):
    cluster.run("cluster", "config", "set", "postgresql.parameters.log_statement=all", "--yes")
    old, reader = app(cluster, "create", "turn", "--read-only")["roles"]
    with connect(old) as first, connect(old) as second, connect(old, "replica_url") as third:
        (new,) = app(cluster, "rotate", "turn", "--yes")["roles"]
        for session in (first, second, third):  # the pooler has to open another server connection
            session.execute("begin; select 1")
    assert query(new, "select 1") == query(new, "select 1", "replica_url") == query(reader, "select 1")
    with pytest.raises(psycopg.OperationalError, match="authentication failed"):
        connect(old)
    assert query(app(cluster, "rotate", "turn", "--read-only", "--yes")["roles"][0], "select current_user") == ("turn_ro",)
    cluster.run("cluster", "config", "set", "postgresql.parameters.log_statement=null", "--yes")
    logs = "".join(path.read_text() for path in pathlib.Path(cluster.data_dir).rglob("*.log"))
    assert "begin; select 1" in logs
    assert not any(secret in logs for secret in (old["password"], new["password"], "SCRAM-SHA-256$"))


@pytest.mark.parametrize("step", range(1, 7))
def test_create_resumes_after_kill(cluster, step):
    name = f"killed{step}"
    with cluster.popen("app", "create", name, "--read-only") as process:
        for _ in range(step):
            assert process.stderr.readline()
        process.kill()
    owner, reader = (role if role["password"] else app(cluster, "rotate", name, "--yes", *["--read-only"] * role["read_only"])["roles"][0]
                     for role in app(cluster, "create", name, "--read-only")["roles"])
    query(owner, "create table t as select 1")
    assert query(reader, "table t") == (1,)


def test_create_reports_why_its_connection_was_lost(cluster):
    """The error was only "not connected" if the session ended while the command waited for the replicas."""
    primary, replica = cluster.primary(), cluster.replicas()[0]
    terminate = "select count(pg_terminate_backend(pid)) from pg_stat_activity where application_name = 'pgdba_admin' and query like '%replay_lsn <%'"
    replica.sql("select pg_wal_replay_pause()")
    with cluster.popen("app", "create", "disconnected") as process:
        try:
            wait_until("the session is terminated", 60, lambda: primary.sql(terminate)[0] == "1")
        finally:
            replica.sql("select pg_wal_replay_resume()")
        errors = process.communicate(timeout=120)[1]
    assert process.returncode == 5 and "lost the connection to PostgreSQL: " in errors, errors
    assert query(app(cluster, "create", "disconnected")["roles"][0], "select 1") == (1,)


def test_access_rules_that_prevent_the_login_are_reported(cluster, folder):
    def set_rules(*rules):
        path = pathlib.Path(folder, "rules.yml")
        path.write_text(yaml.safe_dump({"postgresql": {"pg_hba": list(rules) or None}}))
        cluster.run("cluster", "config", "set", "--file", path, "--yes")

    set_rules("host remote remote 192.0.2.0/24 scram-sha-256")
    try:
        assert "from other addresses" in app(cluster, "create", "remote", code=6)["error"]
        blocked = app(cluster, "create", "blocked", code=6)
        set_rules(blocked["next"].split("pg_hba: ")[1].replace("ADDRESS/MASK", "127.0.0.1/32"))
        wait_until("the login with the suggested rule", 30, lambda: query(blocked["roles"][0], "select 1"))
    finally:
        set_rules()


def test_rotate_names_an_expired_password(cluster):
    app(cluster, "create", "expired")
    cluster.primary().sql("alter role expired valid until '2020-01-01'")
    assert "VALID UNTIL" in app(cluster, "rotate", "expired", "--yes", code=6)["next"]


def test_an_external_cluster_uses_the_callers_credentials(cluster):
    command = ("app", "create", "external", "--patroni-url", f"http://127.0.0.1:{cluster.primary().rest_port}", "-o", "json")
    assert "PGPASSWORD" in cluster.run(*command, code=None).json()["next"]
    owner, reader = cluster.run(*command, "--read-only", environment=cluster.environment(PGPASSFILE=cluster.endpoints.passfile)).json()["roles"]
    assert query(owner, "select pg_is_in_recovery()") == (False,) and owner["replica_url"] is None
    assert query(reader, "select pg_is_in_recovery()") == (False,)
