"""`pgdba import` from an older server, with a role that is not a superuser. import_faults_test.py interrupts it."""
import pathlib
import subprocess

import psycopg
import pytest

from harness.app_roles import app, query
from harness.imports import PASSWORD, Application, assert_equal_tables, cut_over, in_cluster, run_import, running_import
from harness.postgres import BIN, MAJOR
from harness.waiting import wait_until

SHOP = r'''
create schema "Odd ""name";
create type mood as enum ('sad', 'it''s ok');
create table orders (id bigint generated always as identity primary key, at timestamptz default now(), price float8 default random(), paid money default 1.5);
create table "Odd ""name"."a;b\" (k text, m mood, v bytea, twice int generated always as (length(k) * 2) stored, primary key (k, m));
insert into "Odd ""name"."a;b\" select 'ü''\' || g, 'it''s ok', '\x00ff' from generate_series(1, 45000) g;
create table events (id int, day date, primary key (id, day)) partition by range (day);
create table events_1 partition of events for values from ('2020-01-01') to ('2021-01-01');
create table events_2 partition of events default;
insert into events select g, date '2020-12-01' + g from generate_series(1, 100) g;
create table large (id serial primary key, filler text);
insert into large (filler) select repeat('x', 1000) || g from generate_series(1, 10000) g;
create index large_filler on large (right(filler, 5));
create table log (line text, n int); insert into log select 'a', g from generate_series(1, 30000) g;
create unlogged table cache (k int primary key, v json); insert into cache values (1, '{"a": null}'), (2, null);
create function count_order() returns trigger language plpgsql as $$begin insert into public.log values ('order', 0); return new; end$$;
create trigger counted after insert on orders for each row execute function count_order();
create sequence unused start 5; select setval('unused', 77, false);
create materialized view inner_view as select count(*) from events; create materialized view a_outer as table inner_view;
create extension citext; create table people (mail citext primary key); insert into people values ('A@b');
create domain positive as int; create table legacy (id int primary key, v int, p positive); insert into legacy values (1, -1, -1);
alter table legacy add constraint "V" check (v > 0) not valid; alter domain positive add constraint d check (value > 0) not valid;
comment on constraint "V" on legacy is 'it''s new';
grant select on orders to readers, rds_superuser;
alter database shop set search_path = "Odd ""name", public; alter role shop set work_mem = '7MB'
'''
TABLES = [r'"Odd ""name"."a;b\"', "public.events", "public.large", "public.cache", "public.a_outer", "public.people", "public.legacy"]


def test_an_application_moves_with_its_database(cluster, source, folder):
    source.sql("postgres", "create role readers; create role rds_superuser; create role \"an'alyst\" login password 'x:y' in role readers; "
               "alter role \"an'alyst\" set statement_timeout = '9s'")
    source.create("shop", SHOP, "locale 'C'")
    source.sql("shop", "grant pg_signal_backend to shop; create function public.privileged() returns int security definer language sql as 'select 1'")
    source.sql("shop", "create extension pgcrypto schema public; revoke execute on function public.gen_salt(text) from public")
    passwords = pathlib.Path(folder, "passwords")
    passwords.write_text("an'alyst:x:y\n")
    with Application(cluster, source, "shop", "insert into orders default values returning id") as application:
        run_import(cluster, "start", source.url("shop"), "--app", "shop", "--keyless", "full", "--role-passwords", passwords)
        status = run_import(cluster, "status", "--app", "shop", password="").json()
        assert (status["phase"], status["copied_tables"], status["tables"]) == ("replicating", 8, 8) and status["retained_wal_bytes"] > 0
        owner = {"url": app(cluster, "url", "shop")["url"], "password": PASSWORD}
        with pytest.raises(psycopg.errors.ReadOnlySqlTransaction):
            query(owner, "delete from large")
        application.wait_for_write(source.port)
        assert cut_over(cluster, "shop").json()["phase"] == "done"
        application.wait_for_write(cluster.pooler_port)
    assert application.ids() <= {row[0] for row in in_cluster(cluster, "shop", "select id from orders")}
    assert query(owner, "select count(*) - (select count(*) from orders) from log") == (30000,)
    assert_equal_tables(cluster, source, "shop", TABLES)
    assert query(owner, "select nextval('unused'), current_setting('search_path'), current_setting('work_mem'), to_regclass('large_filler') is not null, "
                 "(select datcollate from pg_database where datname = 'shop'), (select proowner::regrole::text from pg_proc where proname = 'privileged'), "
                 "to_regrole('rds_superuser'), (select relreplident from pg_class where relname = 'log'), "
                 "exists (select from pg_stats where tablename = 'events')") == (77, '"Odd ""name", public', "7MB", True, "C", "shop", None, "d", True)
    assert query(owner, "select count(*), max(obj_description(oid)) from pg_constraint where not convalidated") == (2, "it's new")
    assert query(owner, "select has_function_privilege('readers', 'gen_salt(text)', 'execute')") == (False,)
    assert query({**owner, "password": "x:y"}, "select count(*) > 0, current_setting('statement_timeout') from orders", user="an'alyst") == (True, "9s")
    assert (source.remains("shop"), source.is_writable("shop")) == ([], False)
    assert source.sql("shop", "select relreplident from pg_class where relname = 'log'") == [("d",)]
    assert in_cluster(cluster, "shop", "select count(*) from pg_subscription where subname ~ 'pgdba' and subdbid = "
                      "(select oid from pg_database where datname = 'shop')") == [(0,)]
    # The source's privileges are kept, and PostgreSQL 13 lets every role create objects in the schema public.
    assert app(cluster, "create", "shop", "--dry-run")["plan"] == "would run REVOKE CREATE ON SCHEMA public FROM PUBLIC"
    assert "is decided" in run_import(cluster, "abort", "--app", "shop", "--yes", code=3).json()["error"]


def test_a_refusal_names_every_problem_and_changes_nothing(cluster, source):
    source.create("unfit", "create table keyless (a json); create table hidden (id int primary key); select lo_create(0); "
                  "alter table hidden enable row level security, force row level security; alter role unfit set default_transaction_read_only = off")
    source.sql("unfit", "create table foreign_owner (id int primary key); create role stranger login; grant select on hidden to stranger; "
               "alter role unfit noreplication")
    source.sql("unfit", "create function one() returns int language sql as 'select 1'; create table indexed (id int primary key); "
               "create function key(int) returns int language plpgsql immutable as 'begin return $1 + one(); end'; insert into indexed values (1); "
               "create index on indexed (key(id), abs(id)); create materialized view m as select key(1)", user="unfit")
    source.sql("unfit", "begin; prepare transaction 'open'")
    start = ("start", source.url("unfit"), "--app", "unfit")
    plan = run_import(cluster, *start, "--dry-run", code=3).json()["plan"]
    assert {line[9:].split(":")[0] for line in plan.splitlines() if line.startswith("refused")} == {
        "keys", "row-level security", "large objects", "read-only mode", "table ownership", "read access", "prepared transactions",
        "terminating sessions", "replication privilege", "access from the members", "functions"}
    (functions,) = [line for line in plan.splitlines() if "depends on search_path" in line]
    assert "public.indexed" in functions and "public.m" in functions
    assert "type without equality such as json: public.keyless" in run_import(cluster, *start, "--keyless", "full", code=3).err
    source.sql("unfit", "rollback prepared 'open'")
    source.sql("unfit", "alter role unfit reset all")
    assert "PGDBA_SOURCE_PASSWORD" in run_import(cluster, *start, password="", code=1).json()["error"]
    assert "contains a password" in run_import(cluster, "start", "postgresql://a:secret@127.0.0.1/b", "--app", "unfit", code=2).json()["error"]
    (role,) = app(cluster, "create", "pooled")["roles"]
    assert "connection pooler" in run_import(cluster, "start", role["url"], "--app", "unfit", password=role["password"], code=3).json()["error"]
    assert source.remains("unfit") == []
    assert in_cluster(cluster, "postgres", "select to_regrole('unfit'), count(*) from pg_database where datname = 'unfit'") == [(None, 0)]


def test_ddl_and_differences_prevent_the_cutover_and_abort_removes_everything(cluster, source):
    source.create("changing", "create table t (id int primary key, v text); insert into t values (1, 'a'); create table keyless (a int)")
    run_import(cluster, "start", source.url("changing"), "--app", "changing", "--keyless", "full")
    source.sql("changing", "alter table t add column extra int")
    assert "table public.t was changed" in run_import(cluster, "status", "--app", "changing", code=1).json()["problems"][0]
    assert "table public.t was changed" in cut_over(cluster, "changing", code=3).json()["error"]
    for statement in ("alter table t drop column extra", "vacuum full t", "reindex table concurrently t", "truncate keyless", "analyze"):
        source.sql("changing", statement)
    in_cluster(cluster, "changing", "update t set v = 'b'")
    assert "the contents of public.t differ" in cut_over(cluster, "changing", code=1).json()["error"]
    run_import(cluster, "abort", "--app", "changing", "--yes")
    assert (source.remains("changing"), source.is_writable("changing")) == ([], True)
    assert source.sql("changing", "select relreplident from pg_class where relname = 'keyless'") == [("d",)]
    assert in_cluster(cluster, "postgres", "select to_regrole('changing'), count(*) from pg_database where datname = 'changing'") == [(None, 0)]


def test_a_table_whose_copy_fails_is_named(cluster, source):
    source.create("failing", "create table t (id int primary key check (current_user = 'failing')); insert into t values (1)")
    started = run_import(cluster, "start", source.url("failing"), "--app", "failing", "--timeout", 12, code=4)
    assert "the copy of public.t has failed" in started.err
    run_import(cluster, "abort", "--app", "failing", "--yes")
    assert source.remains("failing") == []


def test_a_write_after_the_cutover_is_reported(cluster, source):
    source.create("late", "create table t (id int primary key); create table u (id int primary key); create table keyless (a json); "
                  "insert into keyless values ('[1]')")
    run_import(cluster, "start", source.url("late"), "--app", "late", "--keyless", "copy")
    with running_import(cluster, source, "cutover", "--app", "late", "--yes"):
        wait_until("the new database is open", 60, lambda: run_import(cluster, "status", "--app", "late").json()["phase"] == "opened")
    assert_equal_tables(cluster, source, "late", ["keyless"])
    source.sql("late", "begin read write; insert into t values (1); truncate u; delete from keyless; commit", user="late")
    assert "public.t, public.u, a table that was copied during the pause" in cut_over(cluster, "late", code=6).json()["error"]
    assert source.remains("late") == [] and "public.t" in run_import(cluster, "status", "--app", "late", code=1).json()["problems"][0]


def test_offline_import_with_another_owner_and_large_objects(cluster, source):
    source.create("old", "create table t (a json); insert into t values ('{}'); select lo_from_bytea(4711, 'abc')",
                  "encoding 'LATIN1' locale 'C'", owner="boss")
    source.sql("old", "alter role boss noreplication")
    assert run_import(cluster, "start", source.url("old", "boss"), "--app", "renamed", "--offline", "--yes").json()["phase"] == "done"
    (owner,) = app(cluster, "rotate", "renamed", "--yes")["roles"]
    assert query(owner, "insert into t select * from t returning encode(lo_get(4711), 'escape'), getdatabaseencoding()::text, "
                 "(select tableowner::text from pg_tables where tablename = 't')") == ("abc", "LATIN1", "boss")
    assert not source.is_writable("old")


def test_a_dump_is_loaded(cluster, source, folder):
    source.create("dumped", "create table t (id serial primary key); insert into t default values; create view v as table t; "
                  "create type pair as (a int); create aggregate n(*) (sfunc = int8inc, stype = int8, initcond = 0); "
                  "alter database dumped set search_path = 'a;b', public", "locale 'C'")
    for kind in ("custom", "plain"):
        subprocess.run([f"{BIN}/pg_dump", "-F", kind, "-f", f"{folder}/{kind}", source.url("dumped")], env={"PGPASSWORD": PASSWORD}, check=True)
    pathlib.Path(folder).chmod(0o755)
    assert "psql" in run_import(cluster, f"{folder}/plain", "--app", "loaded", code=3).json()["next"]
    pathlib.Path(folder, "cut").write_bytes(pathlib.Path(folder, "custom").read_bytes()[:-12])
    assert "pg_restore" in run_import(cluster, f"{folder}/cut", "--app", "loaded", code=1).json()["error"]
    assert "app rotate loaded" in run_import(cluster, f"{folder}/custom", "--app", "loaded").json()["next"]
    (owner,) = app(cluster, "rotate", "loaded", "--yes")["roles"]
    assert query(owner, "insert into v default values returning id, current_setting('search_path'), "
                 "(select datcollate from pg_database where datname = 'loaded')") == (2, '"a;b", public', "C")
    query(owner, "drop type pair; drop aggregate n(*); create table more ()")


def test_app_create_takes_a_locale_and_a_password(cluster, folder):
    path = pathlib.Path(folder, "password")
    path.write_text(PASSWORD + "\n")
    assert "not installed on" in app(cluster, "create", "sorted", "--locale", "xx_XX.UTF-8", code=3)["error"]
    assert "does not support" in app(cluster, "create", "sorted", "--icu-locale", "nonsense", code=3)["error"]
    (role,) = app(cluster, "create", "sorted", "--locale", "C", "--createdb", "--password-file", path)["roles"]
    assert role["password"] is None
    assert query({**role, "password": PASSWORD}, "select datcollate, rolcreatedb from pg_database, pg_roles "
                 "where datname = user and rolname = user") == ("C", True)
    assert "another locale" in app(cluster, "create", "sorted", "--locale", "C.UTF-8", code=3)["error"]
    if MAJOR >= 15:
        (role,) = app(cluster, "create", "german", "--icu-locale", "de-DE")["roles"]
        assert query(role, "select 'ä' < 'B'") == (True,)
