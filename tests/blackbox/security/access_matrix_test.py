"""What administrators do to roles, grants, databases, pg_hba and settings, taken from hardening guides and pg_dumpall's output.

After each action, either a switchover, a failover and a backup all work, or `status --check` names the cause. All cases share
one cluster, and each undoes what pgdba does not restore.
"""
import contextlib
import os
import subprocess
import time

import pytest
import yaml

from harness.administrator import Administrator
from harness.backups import backup, enable
from harness.timing import record_time
from harness.waiting import wait_until

OWN = ("replicator", "rewinder", "pgdba_pooler")
FUNCTIONS = "pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean), pg_read_binary_file(text)"


def each(statement, roles=OWN):
    return [statement.format(role) for role in roles]


def setting(target, name, value):
    return [f"alter {target} set {name} = '{value}'"], [f"alter {target} reset {name}"]


# name: (action, undo)
HARMLESS = {
    "revoke_connect": (["revoke all on database postgres from public"], ["grant connect, temporary on database postgres to public"]),
    "revoke_from_own_roles": (["revoke connect on database postgres from public, rewinder, pgdba_pooler",
                               "revoke all on database template1 from public"], ["grant connect on database postgres to public"]),
    "revoke_rewind_functions": ([f"revoke execute on function {FUNCTIONS} from rewinder"], []),
    "drop_lookup_schema": (["set client_min_messages = warning", "drop schema pgdba cascade"], []),
    "event_trigger_rejects_ddl": (["set client_min_messages = warning", "begin", "drop schema pgdba cascade", "drop owned by rewinder",
                                   "create function no_ddl() returns event_trigger language plpgsql as 'begin raise $$no DDL$$; end'",
                                   "create event trigger no_ddl on ddl_command_start when tag in ('GRANT', 'CREATE SCHEMA') execute function no_ddl()",
                                   "commit"], []),
    "drop_owned": (["drop owned by rewinder, pgdba_pooler"], []),
    "drop_own_roles": (["drop owned by rewinder, pgdba_pooler", *each("drop role {}")], []),
    "rename_replication_role": (["alter role replicator rename to old_replicator"], ["drop role old_replicator"]),
    "superuser_nologin": (["alter role postgres nologin"], []),
    "own_roles_nologin": (each("alter role {} nologin"), []),
    "noreplication": (["alter role replicator noreplication"], []),
    "role_connection_limit": (each("alter role {} connection limit 0", (*OWN, "postgres")), each("alter role {} connection limit -1", (*OWN, "postgres"))),
    "valid_until_next_century": (each("alter role {} valid until '2126-01-01'"), each("alter role {} valid until 'infinity'")),
    "drop_database": (["drop database postgres with (force)"], []),
    "disallow_connections": (["alter database postgres allow_connections false",
                              "select count(pg_terminate_backend(pid)) from pg_stat_activity where datname = 'postgres'"], []),
    "terminate_all_sessions": (["select count(pg_terminate_backend(pid)) from pg_stat_activity where pid <> pg_backend_pid() and usename <> ''"], []),
    "read_only_for_all": setting("role all", "default_transaction_read_only", "on"),
    "serializable_for_all": setting("role all", "default_transaction_isolation", "serializable"),
    "superuser_statement_timeout": setting("role postgres", "statement_timeout", "1ms"),
    "database_idle_timeout": setting("database postgres", "idle_in_transaction_session_timeout", "1ms"),
    "superuser_default_role": setting("role postgres", "role", "shoppers"),
    "search_path_for_all": setting("role all", "search_path", "public"),
    "md5_encryption": setting("role postgres", "password_encryption", "md5"),
}
IN_POSTGRES = {"revoke_rewind_functions", "drop_lookup_schema", "event_trigger_rejects_ddl", "drop_owned", "drop_own_roles"}

# name: (action, cause, undo)
REPORTED = {
    **{f"{role}_expired": ([f"alter role {role} valid until '2020-01-01'"], f"the password of role {role} has expired",
                           [f"alter role {role} valid until 'infinity'"]) for role in (*OWN, "postgres")},
    "database_connection_limit": (["alter database postgres connection limit 0"], "ALTER DATABASE \"postgres\" CONNECTION LIMIT -1",
                                  ["alter database postgres connection limit -1"]),
    "missing_session_library": (["alter database postgres set session_preload_libraries = absent"], "could not access file \"absent\"",
                                ["alter database postgres reset session_preload_libraries"]),
}


@pytest.fixture(scope="module")
def _administrators():
    return {}


@pytest.fixture
def dba(cluster, _administrators):
    if cluster.name not in _administrators:
        enable(cluster)
        _administrators[cluster.name] = Administrator(cluster)
    _administrators[cluster.name].wait_ok()
    return _administrators[cluster.name]


def psql(dba, database, text):
    endpoints = dba.cluster.endpoints
    conninfo = endpoints.conninfo([dba.cluster.primary().port]) + f" dbname={database}"
    return subprocess.run(["psql", "-XAtq", conninfo], input=text, capture_output=True, text=True, timeout=120, check=True)


def everything_works(dba):
    before = dba.cluster.primary()
    dba.switchover()
    assert dba.cluster.wait_healthy(120) is not before
    dba.fail_over()
    backup(dba.cluster)
    dba.wait_ok()


def is_reported(dba, cause):
    began = time.monotonic()
    line = dba.wait_reported(cause)
    record_time("access.problem_reported", time.monotonic() - began)
    return line


@pytest.mark.parametrize("name", HARMLESS)
def test_everything_works_after(dba, name):
    action, undo = HARMLESS[name]
    assert psql(dba, "postgres" if name in IN_POSTGRES else "shop", ";\n".join(action)).stderr == ""
    try:
        wait_until("pgdba's roles and database are usable", 60, lambda: dba.sql(
            "select count(*) from pg_roles, pg_database where datname = 'postgres' and datallowconn and rolcanlogin"
            " and rolname in ('postgres', 'replicator', 'rewinder', 'pgdba_pooler')")[0] == "4", every=0.5)
        everything_works(dba)
    finally:
        if undo:
            dba.sql(*undo)


@pytest.mark.parametrize("name", REPORTED)
def test_status_reports(dba, name):
    action, cause, undo = REPORTED[name]
    leader = dba.cluster.primary()
    dba.sql(*action)
    try:
        is_reported(dba, cause)
        assert dba.cluster.primary() is leader
    finally:
        dba.sql(*undo)
    dba.wait_ok()


@pytest.mark.parametrize("role", ("postgres", *OWN))
def test_everything_works_once_pgdba_has_a_changed_password(dba, role):
    password = f'new: "{role}" \\ #ü'
    dba.sql(f"alter role {role} password '{password}'")
    is_reported(dba, f"pgdba cluster set-password {role} --name {dba.cluster.name}")
    dba.set_password(role, password)
    dba.wait_ok()
    everything_works(dba)


def test_a_removed_superuser_password_is_reported(dba):
    stored = dba.sql("select rolpassword from pg_authid where rolname = 'postgres'")[0]
    dba.sql("alter role postgres password null")
    is_reported(dba, "role postgres has no password")
    dba.sql(f"alter role postgres password '{stored}'")
    dba.wait_ok()


def test_everything_works_after_importing_the_clusters_own_dump(dba):
    dump = subprocess.run(["pg_dumpall", "--globals-only", "-d", dba.cluster.endpoints.conninfo([dba.cluster.primary().port])],
                          capture_output=True, text=True, timeout=60, check=True).stdout
    assert "ALTER ROLE postgres WITH" in dump
    psql(dba, "postgres", dump)
    everything_works(dba)


@contextlib.contextmanager
def first_hba_rule(cluster, rule):
    paths = [os.path.join(node.folder, "patroni.yml") for node in cluster.nodes.values()]
    originals = {path: open(path).read() for path in paths}

    def load(texts):
        for path, text in texts.items():
            with open(path, "w") as file:
                file.write(text)
        cluster.run("cluster", "reload", "--yes", "--name", cluster.name)

    configs = {path: yaml.safe_load(text) for path, text in originals.items()}
    for config in configs.values():
        config["postgresql"]["pg_hba"].insert(0, rule)
    load({path: yaml.safe_dump(config) for path, config in configs.items()})
    try:
        yield
    finally:
        load(originals)


def test_everything_works_when_pg_hba_rejects_local_connections(dba):
    with first_hba_rule(dba.cluster, "local all all reject"):
        everything_works(dba)


@pytest.mark.parametrize("rule, role", [("host replication all all reject", "replicator"), ("host all rewinder all reject", "rewinder"),
                                        ("host all pgdba_pooler all reject", "pgdba_pooler")], ids=["replication", "rewind", "pooler"])
def test_status_reports_a_rejecting_pg_hba_rule(dba, rule, role):
    with first_hba_rule(dba.cluster, rule):
        assert "postgresql.pg_hba" in is_reported(dba, f"role {role} cannot")
        if role == "replicator":
            assert "pg_hba.conf rejects" in dba.switchover(code=None).err
    dba.wait_ok()
