"""Each command that `pgdba doctor` suggests works in the state for which it is printed."""
import contextlib
import subprocess

import psycopg
import pytest

from harness.doctor import doctor, finds, run_remedy
from harness.postgres import MAJOR
from harness.waiting import wait_until

# conda-forge's PostgreSQL 13 lacks ICU. Written with a slash, the one locale that every system has gets the version of glibc.
VERSIONED = "provider = icu, locale = 'sv-SE'" if MAJOR >= 15 else "provider = libc, locale = '/C.utf8'"


def session(cluster, database="postgres", node=None, **options):
    port = (node or cluster.primary()).port
    return contextlib.closing(psycopg.connect(cluster.endpoints.conninfo([port]), dbname=database, autocommit=True, **options))


def findings(cluster, check):
    return [each for each in cluster.run("doctor", "--json", "--timeout", 20, code=None).json()["findings"] if each["check"] == check]


def repair(cluster, finding):
    run_remedy(cluster, finding, " --yes" if "config set" in finding["command"] else "")


def wait_until_fine(cluster):
    wait_until("doctor finds nothing", 60, lambda: (found := doctor(cluster, "--timeout", 20)) and set(found[0]) == {"no backup"} and not found[1], every=0.5)


def test_a_changed_collation_is_refreshed_only_after_a_successful_reindex(cluster):
    """Doctor found nothing wrong while PostgreSQL warned at every use."""
    name = "it's=odd"
    cluster.primary().sql(f'''create database "{name}" template template0 encoding 'UTF8' ''', 60)
    with session(cluster, name) as client:
        client.execute(f"""create schema "S"; create collation "S".sv ({VERSIONED});
                          create collation unused ({VERSIONED});
                          create table t (name text); create unique index t_name on t ((name collate "S".sv));
                          update pg_collation set collversion = '1.2' where collname in ('sv', 'unused');
                          update pg_index set indisunique = false where indexrelid = 't_name'::regclass""")
        client.execute("insert into t values ('a'), ('a'); update pg_index set indisunique = true where indexrelid = 't_name'::regclass")
        (finding,) = wait_until("one finding", 30, lambda: (found := findings(cluster, "collation")) and len(found) == 1 and found)
        assert (finding["urgency"], finding["member"]) == ("now", cluster.primary().name)
        assert '"S".sv instead of 1.2' in finding["text"] and "unused" not in finding["text"]
        failed = subprocess.run(finding["command"], shell=True, capture_output=True, text=True, timeout=60, env=cluster.environment())
        assert failed.returncode != 0 and "duplicated" in failed.stderr and findings(cluster, "collation") == [finding]
        client.execute("delete from t")
        run_remedy(cluster, finding)
    wait_until_fine(cluster)


@pytest.mark.skipif(MAJOR < 15, reason="needs PostgreSQL 15 for the collation version of a database")
@pytest.mark.parametrize("provider", ["locale_provider icu icu_locale 'sv-SE'", "locale '/C.utf8'", "locale 'C'"],
                         ids=["icu", "libc", "unversioned"])
def test_the_default_collation_of_every_database_is_checked(cluster, provider):
    databases = {"ledger": "", "mold": "is_template true", "closed": "allow_connections false"}
    with session(cluster) as client:
        for name, option in databases.items():
            client.execute(f"create database {name} template template0 encoding 'UTF8' {provider} {option}")
        client.execute("update pg_database set datcollversion = '1.2' where datname = any(%s)", [list(databases)])
        client.execute("alter database ledger set default_transaction_read_only = on; alter database ledger set statement_timeout = 1")
        try:
            found = wait_until("three findings", 30, lambda: (found := findings(cluster, "collation")) and len(found) == 3 and found)
            for finding in found:
                run_remedy(cluster, finding)
            wait_until_fine(cluster)
            assert client.execute("select datallowconn from pg_database where datname = 'closed'").fetchone() == (False,)
        finally:
            client.execute("alter database mold is_template false")
            for name in databases:
                client.execute(f"drop database {name} with (force)")


def test_a_replica_with_another_collation_version_is_named(cluster):
    """The paused replica keeps the version that the primary has replaced."""
    replica = cluster.replicas()[0]
    with session(cluster) as client:
        client.execute(f"create collation differs ({VERSIONED}); create table sorted (name text collate differs);"
                       "update pg_collation set collversion = '1.2' where collname = 'differs'")
        wait_until("the replica has it", 30, lambda: replica.sql("select collversion from pg_collation where collname = 'differs'")[0] == "1.2")
        replica.sql("select pg_wal_replay_pause()")
        try:
            client.execute("alter collation differs refresh version")
            (finding,) = wait_until("one finding", 30, lambda: (found := findings(cluster, "collation")) and len(found) == 1 and found)
            assert (finding["member"], finding["command"]) == (replica.name, None) and "same libc and ICU" in finding["text"]
        finally:
            replica.sql("select pg_wal_replay_resume()")
    wait_until_fine(cluster)


@pytest.mark.parametrize("setting", ["session_preload_libraries", "local_preload_libraries"])
@pytest.mark.parametrize("source", ["role postgres", "role all", "database postgres", "role loader in database postgres", "system", "replica", "cluster"])
def test_a_missing_session_library_can_be_removed(cluster, source, setting):
    """The remedy for ALTER SYSTEM needed a login, and the settings of roles and databases had none."""
    node = cluster.replicas()[0] if source == "replica" else cluster.primary()
    with session(cluster, node=node) as client:
        if source == "cluster":
            cluster.run("cluster", "config", "set", f"postgresql.parameters.{setting}=not_installed", "--yes", "--force")
        else:
            if "loader" in source:
                client.execute("drop role if exists loader; create role loader")
            client.execute(f"alter {source.replace('replica', 'system')} set {setting} = not_installed")
            client.execute("select pg_reload_conf()")
    if source in ("system", "replica", "cluster"):
        finding = finds(cluster, "failure", "not_installed")
    else:
        finding = finds(cluster, "library", "not_installed")
    assert finding["urgency"] == "now"
    repair(cluster, finding)
    wait_until_fine(cluster)


def test_an_installed_session_library_is_not_reported(cluster):
    cluster.primary().sql("alter role postgres set session_preload_libraries = auto_explain, '$libdir/auto_explain'")
    try:
        found, unknown = doctor(cluster, "--timeout", 20)
        assert set(found) == {"no backup"} and unknown == []
    finally:
        cluster.primary().sql("alter role postgres reset session_preload_libraries")


def test_remedies_work_with_any_session_defaults(cluster):
    """They failed in a read-only transaction, without privileges, or as serializable on a standby."""
    replica = cluster.replicas()[0]
    with session(cluster) as client:
        client.execute("set synchronous_commit = remote_apply; create role weak; alter role weak set synchronous_commit = off")
        with session(cluster, node=replica) as standby:
            client.execute("alter database postgres set role = weak; alter role postgres set default_transaction_read_only = on;"
                           "alter role postgres set default_transaction_isolation = serializable")
            try:
                wait_until("the replica has the defaults", 30, lambda: standby.execute("select from pg_roles where rolconfig::text ~ 'serializable'").rowcount)
                standby.execute("select pg_wal_replay_pause()")
                run_remedy(cluster, finds(cluster, "replay", replica.name))
                run_remedy(cluster, finds(cluster, "commit override", "role weak"))
            finally:
                standby.execute("select pg_wal_replay_resume()")
                client.execute("alter database postgres reset all; alter role postgres reset all")
    wait_until_fine(cluster)
