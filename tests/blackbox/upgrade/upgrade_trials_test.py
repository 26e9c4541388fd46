"""What an upgrade tests before it holds the clients, and what may run during the conversion (docs/upgrade.md)."""
import contextlib
import os
import pathlib

import psycopg
import pytest

from harness import backups
from harness.commands import manage
from harness.pooler import running_postgres
from harness.tablespaces import as_the_released_version_made_it
from harness.upgrades import check_members, programs, script, to, upgrade, with_pg_upgrade, writers
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(600)


def files(directory):
    return {path: path.stat().st_mtime_ns for path in pathlib.Path(directory).rglob("*")}


def as_application(cluster, statements):
    with psycopg.connect(cluster.pooled().conninfo()) as connection:
        connection.execute(statements)


def test_the_trial_uses_the_real_settings_and_names_their_place(old):
    cluster = old(nodes=1)
    primary = cluster.primary()

    def check(*arguments, code):
        return upgrade(cluster, *to(18), "--without-backup", "--dry-run", *arguments, code=code).err

    assert "shared_buffers" in check("--set", "shared_buffers=7TB", code=3)
    assert "server.crt" in check("--set", "ssl=on", code=3)
    assert "not a valid parameter name" in check("--set", "work-mem=1MB", code=3)
    assert "--set session_preload_libraries=" in check("--set", "session_preload_libraries=absent", code=3)
    base = pathlib.Path(primary.data, "postgresql.base.conf")
    original = base.read_text()
    base.write_text(original + "old_snapshot_threshold = -1\n")
    assert f"change old_snapshot_threshold in {base}" in check(code=3)
    base.write_text(original)
    primary.sql("alter system set work_mem = '5MB'")
    assert "--set work_mem has no effect" in check("--set", "work_mem=6MB", code=0)
    memory = {line.split(":")[0]: int(line.split()[1]) for line in pathlib.Path("/proc/meminfo").read_text().splitlines()}
    # PostgreSQL adds a few percent to shared_buffers.
    size = memory["MemTotal"] * 95 // 100
    assert ("not checked on" in check("--set", f"shared_buffers={size}kB", code=0)) == (size > memory["MemAvailable"])


def test_an_access_rule_that_the_new_version_rejects(old):
    """The upgrade was committed to a version that could not start."""
    cluster = old(13, nodes=1)
    rule = "hostssl all all 192.0.2.0/24 md5 clientcert=1"
    # The running server does not read this file again.
    with open(cluster.primary().sql("show hba_file")[0], "a") as file:
        file.write(rule + "\n")
    assert f'in the pg_hba rule "{rule}"' in upgrade(cluster, *to(14), "--without-backup", code=3).err


def test_the_trial_leaves_the_archive_and_the_tablespaces_unchanged(old):
    cluster = old(14)
    as_the_released_version_made_it(cluster)
    cluster.down()
    cluster.up()
    cluster.wait_healthy()
    backups.enable(cluster)
    manage(cluster, "config", "set", "postgresql.parameters.archive_timeout=0", "postgresql.parameters.autovacuum=off")
    primary = cluster.wait_healthy()
    primary.sql('create database "odd ""name"" = x" tablespace fast', 60)
    primary.sql("checkpoint", 60)
    segment = primary.sql("select pg_walfile_name(pg_switch_wal())")[0]
    wait_until("the WAL is archived", 60, lambda: primary.sql("select last_archived_wal from pg_stat_archiver")[0] >= segment)
    location = primary.sql("select pg_tablespace_location(oid) from pg_tablespace where spcname = 'fast'")[0]

    def state():
        return files(backups.repository(cluster)), {path for path in files(location) if path.name != "pg_internal.init"}

    before = state()
    assert "restoring the schema" in upgrade(cluster, *to(15), "--dry-run").err
    assert state() == before


def test_warnings_of_pg_upgrade_are_shown(old):
    cluster = old(17, nodes=1)
    script(cluster.primary(), "create table words (word text collate pg_c_utf8); create index lowered on words (lower(word))")
    warnings = upgrade(cluster, *to(18), "--without-backup", "--dry-run", "-o", "json").json()["warnings"]
    assert any("Unicode" in warning and "public.lowered" in warning for warning in warnings), warnings


def test_a_write_during_the_conversion_aborts_it(old):
    cluster = old(nodes=1)
    primary = cluster.primary()
    write = f"echo 'create table intruder ()' | {programs(16)}/postgres --single -c synchronous_commit=off -D {primary.data} postgres >/dev/null"
    message = upgrade(cluster, "--pg-bin-dir", with_pg_upgrade(cluster, 18, f'{write}; "$real" "$@"'), "--without-backup", code=1).err
    assert "next transaction ID changed" in message
    assert cluster.wait_healthy().sql("select count(*) from intruder")[0] == "0"


def test_apply_workers_do_not_run_during_the_conversion(old):
    cluster = old(15, nodes=1)
    primary = cluster.primary()
    with running_postgres("wal_level=logical") as publisher:
        publisher.sql("create table feed (n serial primary key); create publication feed for table feed")
        script(primary, "create table feed (n int primary key); alter system set max_logical_replication_workers = 4;"
               f"create subscription feed connection 'host=127.0.0.1 port={publisher.port} user=postgres' publication feed")
        with contextlib.closing(psycopg.connect(host=publisher.folder, port=publisher.port, user="postgres", autocommit=True)) as connection:
            connection.pgconn.send_query(b"do $$ begin loop insert into feed default values; commit; perform pg_sleep(0.005); end loop; end $$")
            wait_until("rows arrive", 60, lambda: primary.sql("select count(*) > 10 from feed")[0] == "t")
            upgrade(cluster, *to(16), "--without-backup")
    assert primary.sql("select count(*) > 10, count(*) = max(n), bool_and(age(xmin) >= 0) from feed") == ("t", "t", "t")


def test_a_login_trigger_that_writes(old):
    """pg_upgrade waited for a synchronous standby, and doctor and top could not log in."""
    cluster = old(17, nodes=2)
    as_application(cluster, """create table public.logins (at timestamptz);
        create function public.note() returns event_trigger language plpgsql as
          'begin if not pg_is_in_recovery() then insert into public.logins values (now()); end if; end';
        create event trigger note on login execute function public.note()""")
    assert "read-only" not in cluster.run("doctor", "--name", cluster.name, code=None).out
    assert "read-only" not in str(cluster.run("top", "--name", cluster.name, "-o", "json"))
    with writers(cluster.pooled()):
        upgrade(cluster, *to(18), "--without-backup")
    check_members(cluster, 18)


def test_a_drained_logical_slot_is_kept(old):
    """The command's own write probe left WAL that the slot had not consumed."""
    cluster = old(17, nodes=1)
    manage(cluster, "config", "set", "postgresql.parameters.wal_level=logical", "postgresql.parameters.autovacuum=off")
    manage(cluster, "restart", "--pending")
    primary = cluster.wait_healthy()
    script(primary, "select pg_create_logical_replication_slot('feed', 'test_decoding'); create table t as select 1 n;"
           "select count(*) from pg_logical_slot_get_changes('feed', null, null)")
    assert upgrade(cluster, *to(18), "--without-backup", "-o", "json").json()["wait_seconds"] > 0
    assert primary.sql("select count(*) from pg_replication_slots where slot_name = 'feed'")[0] == "1"


def test_the_only_upgraded_standby_has_the_logical_slots(old):
    """It never restarts by itself to copy them, so a failover before --finish lost the consumers' changes."""
    cluster = old(17)
    manage(cluster, "config", "set", "postgresql.parameters.wal_level=logical", "postgresql.parameters.autovacuum=off")
    manage(cluster, "restart", "--pending")
    cluster.wait_healthy().sql("select pg_create_logical_replication_slot('feed', 'test_decoding')", 30)
    copied = "select count(*) from pg_replication_slots where slot_name = 'feed'"
    wait_until("both replicas have a copy", 120, lambda: all(node.sql(copied) == ("1",) for node in cluster.replicas()))
    cluster.wait_healthy().sql("select count(*) from pg_logical_slot_get_changes('feed', null, null)")
    result = upgrade(cluster, *to(18), "-o", "json").json()
    assert [node.sql(copied) for node in cluster.nodes.values() if node.name != result["kept"]] == [("1",), ("1",)]


def test_a_table_that_cannot_be_analyzed_does_not_prevent_the_backup(old):
    cluster = old(14, nodes=1)
    backups.enable(cluster)
    as_application(cluster, """create function trimmed(text) returns text language sql immutable as 'select trim($1)';
        create function sort_key(text) returns text language plpgsql immutable as 'begin return lower(trimmed($1)); end';
        create function fragile(int) returns int language plpgsql immutable as 'begin return $1; end';
        create table broken as select 1 n; create index on broken (fragile(n));
        create or replace function fragile(int) returns int language plpgsql immutable as 'begin return $1 / 0; end';
        create table words as select 'Word' word; create index on words (sort_key(word))""")
    warnings = upgrade(cluster, *to(15), "-o", "json").json()["warnings"]
    assert [warning.split(":")[0] for warning in warnings] == ["could not analyze table public.broken"]
    assert cluster.primary().sql("select count(*) from pg_stats where tablename = 'words'")[0] == "1"
    assert backups.listed(cluster)["postgres"] == "15" and backups.listed(cluster)["backups"]


def test_an_aborted_upgrade_removes_its_stanza(old):
    cluster = old(14, nodes=1)
    backups.enable(cluster)
    upgrade(cluster, "--pg-bin-dir", with_pg_upgrade(cluster, 15, "exit 1"), code=1)
    for directory in ("archive", "backup"):
        assert os.listdir(os.path.join(backups.repository(cluster), directory)) == [backups.listed(cluster)["stanza"]]


def test_the_trial_covers_the_log_directory_and_the_settings_of_roles_and_replicas(old):
    """Each of these passed the checks, and then kept a server or an application out. PostgreSQL 17 has no old_snapshot."""
    cluster = old(16, nodes=1)
    primary = cluster.primary()

    def check(*arguments, code):
        return upgrade(cluster, *to(18), "--without-backup", "--dry-run", *arguments, code=code).err

    assert "not a writable directory" in check("--set", "logging_collector=on", "--set", "log_directory=/nonexistent/18", code=3)
    script(primary, "create role app login; alter role app set session_preload_libraries = auto_explain, old_snapshot")
    assert "(session_preload_libraries of role app)" in check(code=3)
    primary.sql("alter role app set session_preload_libraries = auto_explain")
    manage(cluster, "config", "set", "postgresql.parameters_replica.shared_preload_libraries=old_snapshot")
    assert "settings of a replica" in check(code=3)
    manage(cluster, "config", "set", "postgresql.parameters_replica.shared_preload_libraries=auto_explain")
    primary.sql("select pg_replication_origin_create('mine')")
    primary.sql("alter role app set local_preload_libraries = absent, '/forbidden.so'")
    warnings = check(code=0)
    assert "replication origin mine will be lost" in warnings and "plugins/absent" in warnings and "forbidden" not in warnings
