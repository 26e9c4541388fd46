"""Through the pooler in transaction mode, an application receives PostgreSQL's answer or a clear error, never a different answer.

Most tests run a scenario on direct connections and through the pooler. PGDBA_POSTGRES_BIN selects the PostgreSQL version.
"""
import contextlib
import struct
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from harness import scenarios
from harness.pooler import running_postgres
from harness.postgres import HAS_ESCAPE_STRINGS
from harness.scenarios import MAX_CONNECTIONS, TENANTS, login_outcome, notifications, outcome, run, running_pooler, site
from harness.waiting import stays, wait_until
from harness.wire import SYNC, Failed, bind, execute, message, parse, query

postgres, same = scenarios.postgres, scenarios.same  # fixtures


# Prepared statements.

@pytest.mark.parametrize("old, new, value, stored", [
    ("int", "real", struct.pack("!i", 9), "9"),
    ("int", "bigint", struct.pack("!i", 9), "9"),
    ("timestamp", "timestamptz", struct.pack("!q", 0), "2000-01-01 00:00:00+09"),
], ids=["real", "bigint", "timestamptz"])
@pytest.mark.parametrize("cause", ["another client", "another server"])
def test_statement_keeps_its_parameter_types_after_a_migration(same, cause, old, new, value, stored):
    def scenario(at):
        at.administer(f"create table t (v {old}); grant all on t to public; alter database test set timezone = 'Asia/Tokyo'")
        first, prepare = at.connect(), parse("put", "insert into t values ($1)") + SYNC
        first.rows(prepare)
        at.administer(f"alter table t alter v type {new}")
        if cause == "another client":
            at.connect().rows(prepare)
        else:
            at.occupy_server()
        return outcome(first, run("put", value)), outcome(first, "table t")
    same(scenario, (None, stored))


PARSE_SETTINGS = {
    "TimeZone": ("select (timestamptz '2024-02-01 00:00' at time zone 'UTC')::text", {"Asia/Tokyo": "2024-01-31 15:00:00", "UTC": "2024-02-01 00:00:00"}),
    "DateStyle": ("select date '01/02/2024'", {"ISO, DMY": "2024-02-01", "ISO, MDY": "2024-01-02"}),
    "IntervalStyle": ("select extract(epoch from interval '-1 1:00:00')::int", {"sql_standard": "-90000", "postgres": "-82800"}),
    "timezone_abbreviations": ("select extract(hour from timestamptz '2024-02-01 12:00 EST' at time zone 'UTC')", {"Australia": "2", "Default": "17"}),
    "standard_conforming_strings": (r"select length('a\\b')", {"off": "3", "on": "4"}),
    "array_nulls": ("select ('{NULL}'::text[])[1] is null", {"off": "f", "on": "t"}),
    "transform_null_equals": ("select null::int = null", {"on": "t", "off": None}),
    "client_encoding": ("select length('é')", {"LATIN1": "2", "UTF8": "1"}),
}
if not HAS_ESCAPE_STRINGS:
    del PARSE_SETTINGS["standard_conforming_strings"]


@pytest.mark.parametrize("name", PARSE_SETTINGS)
def test_clients_with_different_settings_do_not_share_a_statement(same, name):
    sql, results = PARSE_SETTINGS[name]

    def scenario(at):
        clients = {value: at.connect(**{name: value}) for value in results}
        for client in clients.values():
            client.rows(parse("s", sql), run("s"))
        return {value: outcome(client, run("s")) for value, client in clients.items()}
    same(scenario, results)


def test_statement_keeps_the_settings_of_its_parse_on_another_server(same):
    def scenario(at):
        client = at.connect(TimeZone="Asia/Tokyo")
        client.rows(parse("s", PARSE_SETTINGS["TimeZone"][0]), SYNC)
        client.sql("set timezone = 'UTC'")
        at.occupy_server()
        return outcome(client, run("s")), outcome(client, "show timezone")
    same(scenario, ("2024-01-31 15:00:00", "UTC"))


@pytest.mark.parametrize("sql, results", [
    ("execute answer", ("42", "42")),
    ("explain (costs off) execute answer", ("Result", "42")),
    ("create table copied as execute answer; table copied", ("42", "42")),
    ("select 1; deallocate answer", ("1", "error 26000")),
    ("prepare answer as select 1", ("error 42P05", "42")),
], ids=["execute", "explain", "create table", "deallocate", "prepare"])
def test_sql_can_name_a_statement_that_the_driver_prepared(same, sql, results):
    def scenario(at):
        client = at.connect()
        client.rows(parse("answer", "select 42"), SYNC)
        at.occupy_server()
        return outcome(client, sql), outcome(client, run("answer"))
    same(scenario, results)


def test_execute_of_a_drivers_statement_that_executes_another_one(same):
    def scenario(at):
        client = at.connect()
        client.rows(parse("second", "execute first") + SYNC)
        client.rows(parse("first", "insert into orders (v) values (7)") + SYNC)
        at.occupy_server()
        return outcome(client, "execute second"), outcome(client, "select v from orders")
    same(scenario, (None, "7"))


def test_duplicate_name_is_refused_if_the_new_statement_names_it(same):
    def scenario(at):
        client = at.connect()
        client.rows(parse("s", "select 1") + SYNC)
        return outcome(client, parse("s", "deallocate s") + SYNC), outcome(client, run("s"))
    same(scenario, ("error 42P05", "1"))


def test_pinned_client_runs_a_nontransactional_command_after_changing_its_encoding(same):
    def scenario(at):
        client = at.connect()
        for sql in ("create table t (v text)", "prepare p as select 1", "set client_encoding = 'GBK'"):
            client.sql(sql)
        return outcome(client, parse("", r"create index concurrently on t (v) where v <> e'\n'") + message(b"D", b"S\0") + run(""))
    same(scenario, None)


# A used server connection behaves like a new one.

def test_execute_under_other_settings_commits(same):
    """On PostgreSQL 18 the transaction stayed open."""
    def scenario(at):
        client = at.connect()
        client.rows(parse("s", "insert into orders (v) values ('1')"), SYNC)
        client.sql("set time zone 'Asia/Tokyo'")
        client.sql("execute s")
        return at.administer("select v from orders")
    same(scenario, [(1,)])


def test_statement_sees_a_temporary_table_on_a_used_server(same):
    def scenario(at):
        at.connect().sql("create temp table earlier on commit drop as select 1")
        client = at.connect()
        client.rows(parse("s", "select v from orders"), SYNC)
        client.sql("create temp table orders as select 7 as v")
        return outcome(client, run("s"))
    same(scenario, "7", default_pool_size=1)


def test_bind_fails_if_sql_has_named_a_statement_whose_columns_changed(same):
    """The driver would decode the new type as the old one."""
    def scenario(at):
        client = at.connect()
        client.rows(parse("s", "select v from orders"), SYNC)
        at.administer("alter table orders alter v type real")
        outcome(client, "execute s")
        return outcome(client, run("s"))
    same(scenario, "error 0A000")


@pytest.mark.parametrize("sql", ["deallocate s", "deallocate all", "discard all"])
def test_statement_is_gone_for_the_rest_of_the_pipeline(same, sql):
    def scenario(at):
        client = at.connect()
        client.rows(parse("s", "select 1"), SYNC)
        at.occupy_server()
        return outcome(client, parse("", sql), bind(""), execute(), run("s"))
    same(scenario, "error 26000")


def test_set_role_none_does_not_reach_the_next_client(same):
    def scenario(at):
        at.administer("alter role shop set role = reader")
        first = at.connect()
        first.sql("set role none")
        return [outcome(client, "select current_user") for client in (at.connect(), first)]
    same(scenario, ["reader", "shop"], default_pool_size=1)


@pytest.mark.parametrize("first, second, shown", [("German", "YMD", "ISO, YMD"), ("DMY", "SQL", "SQL, MDY")])
def test_partial_datestyle_is_not_completed_by_the_previous_client(same, first, second, shown):
    def scenario(at):
        at.connect(DateStyle=first).sql("select 1")
        return outcome(at.connect(DateStyle=second), "show datestyle")
    same(scenario, shown, default_pool_size=1)


def test_temp_buffers_can_be_set_after_another_client_used_a_temporary_table(same):
    def scenario(at):
        at.connect().sql("begin; create temp table t on commit drop as select 1; commit")
        return outcome(at.connect(), "set temp_buffers = '2MB'; show temp_buffers")
    same(scenario, "2MB")


def test_seed_stays_with_its_client(same):
    def scenario(at):
        seeded = at.administer("select random()::text from setseed(0.5)")[0][0]
        first = at.connect()
        first.sql("select setseed(0.5)")
        return [outcome(client, "select random()") == seeded for client in (at.connect(), first)]
    same(scenario, [False, True])


@pytest.mark.parametrize("before, change, sql, result", [
    ("", "alter role shop set work_mem = '9MB'", "show work_mem", "9MB"),
    ("", "alter database test set timezone = 'Asia/Tokyo'", "show timezone", "Asia/Tokyo"),
    ("", "alter role shop set app.tenant = 'b'", "table notes", "b"),
    ("alter role shop set role = reader", "alter role shop reset role", "select current_user", "shop"),
    ("alter role shop superuser", "alter role shop nosuperuser", "show is_superuser", "off"),
    ("", "drop role shop; create role shop login", "select current_user", "shop"),
], ids=["role setting", "database setting", "custom setting", "role", "superuser", "role created again"])
def test_new_client_sees_a_changed_role(same, before, change, sql, result):
    def scenario(at):
        at.administer(before)
        with at.connect() as first:
            first.sql("select 1")
        at.administer(change)
        return outcome(at.connect(), sql)
    same(scenario, result)


@pytest.mark.parametrize("block, allow, sqlstate", [
    ("revoke connect on database test from public", "grant connect on database test to public", "42501"),
    ("alter role shop connection limit 0", "alter role shop connection limit -1", "53300"),
    ("alter database test connection limit 0", "alter database test connection limit -1", "53300"),
    ("alter role shop nologin", "alter role shop login", "28000"),
    ("drop role shop", "create role shop login", "28000"),
], ids=["revoke connect", "role limit", "database limit", "nologin", "drop role"])
def test_blocked_role_cannot_log_in_until_it_is_allowed_again(same, block, allow, sqlstate):
    def scenario(at):
        with at.connect() as first:
            first.sql("select 1")
        at.administer(block)
        blocked = login_outcome(at)
        at.administer(allow)
        return blocked, login_outcome(at)
    same(scenario, (f"error {sqlstate}", "logged in"))


# State that a function sets.

CALLS = {
    "select": query("select enter('a')"),
    "from": query("select * from public.\"enter\" /* comment */ ('a')"),
    "call": query("call enter_procedure('a')"),
    "do": query("do $$begin perform enter('a'); end$$"),
    "transaction": query("begin; select enter('a'); commit"),
    "prepared": parse("s", "select enter($1)") + bind("s", "a") + execute() + SYNC,
    "long text": query(f"select /* {'x' * 300000} */ enter('a')"),
}


@pytest.mark.parametrize("call", CALLS)
def test_tenant_set_by_a_function_does_not_reach_the_next_client(same, call):
    def scenario(at):
        at.connect().rows(CALLS[call])
        return outcome(at.connect(), "select count(*) from notes")
    same(scenario, "0")


@pytest.mark.parametrize("command, sql, own, foreign", [
    ("set work_mem = 9000", "show work_mem", "9000kB", "4MB"),
    ("set role reader", "select current_user", "reader", "shop"),
    ("create temp table mine as select 1", "table mine", "1", "error 42P01"),
    ("listen news", "select pg_listening_channels()", "news", None),
], ids=["setting", "role", "temporary table", "listen"])
def test_state_set_by_a_function_stays_with_its_client(same, command, sql, own, foreign):
    def scenario(at):
        at.administer(f"create function change() returns void language sql as $$select run('{command}')$$")
        client = at.connect()
        client.sql("select change()")
        seen_by_another = outcome(at.connect(), sql)
        at.occupy_server()
        return outcome(client, sql), seen_by_another
    same(scenario, (own, foreign))


def test_lock_taken_by_a_function_is_granted_once(same):
    same(lambda at: [outcome(at.connect(), "select take(7)") for _ in range(2)], ["t", "f"])


def test_seed_of_a_function_does_not_reach_the_next_client(same):
    def scenario(at):
        at.administer("create function reseed() returns void language sql as 'select setseed(0.5)'")
        values = set()
        for _ in range(2):
            at.connect().sql("select reseed()")
            values.add(outcome(at.connect(), "select random()"))
        return len(values)
    same(scenario, 2, default_pool_size=1)


def test_function_does_not_keep_constants_in_another_clients_time_zone(same):
    def scenario(at):
        at.administer("create function midnight() returns int language plpgsql as $$begin return extract(epoch from timestamptz '1970-01-01'); end$$")
        clients = [at.connect(TimeZone=zone) for zone in ("UTC", "Asia/Tokyo")]
        return [outcome(client, "select midnight()") for client in clients * 2]
    same(scenario, ["0", "-32400"] * 2, default_pool_size=1)


@pytest.mark.parametrize("change", ["do $$begin set local time zone 'Asia/Tokyo'; end$$", "select to_tokyo()",
                                    "do $$begin execute format('set local timezone = %L', 'Asia/Tokyo'); end$$"])
def test_function_does_not_keep_constants_of_a_time_zone_that_was_set_indirectly(same, change):
    def scenario(at):
        at.administer("create function midnight() returns int language plpgsql as $$begin return extract(epoch from timestamptz '1970-01-01'); end$$;"
                      "create function to_tokyo() returns void language plpgsql as $$begin set local timezone = 'Asia/Tokyo'; end$$")
        first, second = at.connect(TimeZone="UTC"), at.connect(TimeZone="UTC")
        for sql in ("begin", change, "select midnight()", "commit"):
            first.sql(sql)
        return outcome(second, "select midnight()")
    same(scenario, "0", default_pool_size=1)


def test_function_never_returns_another_clients_sequence_value(postgres, program):
    with site(postgres, pooled=True, default_pool_size=1) as at:
        at.administer("create function last_id() returns bigint language sql as 'select lastval()'")
        first, second = at.connect(), at.connect()
        for _ in range(2):
            for client in (first, second):
                client.sql("insert into orders default values returning id")
            assert outcome(first, "select last_id()") == "error 55000"


def test_unknown_statement_in_a_failed_transaction_does_not_exist(same):
    """The error was that of the pooler's DISCARD SEQUENCES in front of the Bind."""
    def scenario(at):
        client = at.connect()
        at.connect().sql("insert into orders default values")
        for sql in ("begin", "selec", "do $$begin perform set_config('work_mem', '9MB', false); end$$"):
            outcome(client, sql)
        return outcome(client, run("")), outcome(client, run("unknown"))
    same(scenario, ("error 26000",) * 2, default_pool_size=1)


def test_dblink_connection_stays_with_its_client(same):
    def scenario(at):
        at.administer("create extension dblink")
        first, second = at.connect("postgres"), at.connect("postgres")
        first.sql(f"select dblink_connect('host=127.0.0.1 port={at.postgres.port} user=postgres dbname=test')")
        return [outcome(client, "select * from dblink('select 1') remote(n int)") for client in (second, first)]
    same(scenario, ["error 08003", "1"], default_pool_size=1)


@pytest.mark.parametrize("sql", ["""select set_config(key, value, false) from json_each_text('{"app.tenant": "a"}')""",
                                 "select set_config(name, 'a', false) from unnest('{app.user,app.tenant}'::text[]) name",
                                 r"""set U&"\0061pp".tenant = a""", r"select set_config(E'\141pp.tenant', 'a', false)"])
def test_custom_parameter_with_an_indirect_name_stays_with_its_client(same, sql):
    def scenario(at):
        first, second = at.connect(), at.connect()
        first.sql(sql)
        return [outcome(client, "select * from notes") for client in (second, first)]
    same(scenario, [None, "a"], default_pool_size=1)


def test_transactions_without_function_calls_cause_no_extra_query(postgres, program):
    statements = ["select count(*), now(), lower('A') from orders", "update orders set v = coalesce(v, 0) + 1 where id in (1, 2)"] * 3
    with site(postgres, pooled=True, default_pool_size=1, session_reset=0) as at:
        at.administer("alter role shop set log_statement = 'all'")
        clients = [at.connect(), at.connect()]
        for client in clients:
            client.sql("select 1")
        with open(postgres.log) as log:
            log.read()
            for number, sql in enumerate(statements):
                clients[number % 2].sql(sql)
            assert [line.partition("LOG:  ")[2].strip() for line in log] == [f"statement: {sql}" for sql in statements]


# Pinned clients.

def test_twelve_listeners_work_by_default(same):
    def scenario(at):
        listeners = [at.connect() for _ in range(12)]
        for listener in listeners:
            listener.sql("listen jobs")
        locks = [outcome(at.connect(), "select pg_try_advisory_lock(7)") for _ in range(2)]
        at.connect().sql("notify jobs")
        return locks, [len(notifications(listener)) for listener in listeners]
    same(scenario, (["t", "f"], [1] * 12))


@pytest.mark.parametrize("settings, error", [({"max_pinned_servers": 1}, "53300"), ({"session_pinning": "refuse"}, "0A000")], ids=["limit", "refuse"])
def test_lock_that_cannot_be_kept_is_refused(postgres, program, settings, error):
    with site(postgres, pooled=True, **settings) as at:
        if "max_pinned_servers" in settings:
            at.connect().sql("listen jobs")
        assert outcome(at.connect(), "select pg_try_advisory_lock(7)") == f"error {error}"


@pytest.mark.parametrize("settings", [{"max_pinned_servers": 1}, {"session_pinning": "refuse"}], ids=["limit", "refuse"])
def test_granted_lock_is_not_taken_away(postgres, program, settings):
    with site(postgres, pooled=True, **settings) as at:
        if "max_pinned_servers" in settings:
            at.connect().sql("listen jobs")
        assert outcome(at.connect(), "select take(7)") == "t"
        stays("the granted lock is held", 1, lambda: at.administer("select count(*) from pg_locks where locktype = 'advisory'") == [(1,)])


# Errors that a direct connection would not give.

def test_idle_servers_of_other_pools_give_way(same):
    def scenario(at):
        served = []
        for name in TENANTS:
            clients = [at.connect(name) for _ in range(MAX_CONNECTIONS // 3)]
            served.append(sum(outcome(client, "begin; select 1") == "1" for client in clients))
            for client in clients:
                client.sql("commit")
                client.close()
        return served
    same(scenario, [MAX_CONNECTIONS // 3] * len(TENANTS))


def test_connected_client_continues_or_fails_at_once_after_a_password_change(program):
    with running_postgres() as server, contextlib.ExitStack() as stack:
        server.sql("create role shop login password 'first'; alter role postgres password 'secret'")
        server.rules("host all all 127.0.0.1/32 scram-sha-256")
        threads = stack.enter_context(ThreadPoolExecutor())
        pooler = stack.enter_context(running_pooler(server.port, '"postgres" "secret"\n', auth_type="scram-sha-256", auth_user="postgres"))
        busy, waiting = (pooler.connect(user="shop", password="first") for _ in range(2))
        busy.execute("begin; select 1")
        server.sql("alter role shop password 'second'")
        answer = threads.submit(lambda: waiting.execute("select 1").fetchone())
        wait_until("an answer long before query_wait_timeout", 20, answer.done)
        if error := answer.exception():
            assert isinstance(error, psycopg.Error) and "password" in str(error)
        else:
            assert answer.result() == (1,)
        busy.execute("commit")
        assert pooler.value(user="shop", password="second") == 1


@pytest.mark.parametrize("parameters, name, value", [
    ({"options": "-c datestyle=iso"}, "DateStyle", "ISO, MDY"),
    ({"datestyle": "german"}, "DateStyle", "German, DMY"),
    ({"options": "-c timezone=asia/tokyo"}, "TimeZone", "Asia/Tokyo"),
    ({"client_encoding": "unicode"}, "client_encoding", "UTF8"),
    ({"client_encoding": "utf-8"}, "client_encoding", "UTF8"),
    ({"options": "--intervalstyle=ISO_8601"}, "IntervalStyle", "iso_8601"),
    ({"standard_conforming_strings": "no" if HAS_ESCAPE_STRINGS else "yes"}, "standard_conforming_strings", "off" if HAS_ESCAPE_STRINGS else "on"),
], ids=["iso", "german", "timezone", "unicode", "utf-8", "intervalstyle", "boolean"])
def test_startup_settings_are_reported_in_postgresqls_spelling(same, parameters, name, value):
    def scenario(at):
        at.connect().sql("select 1")
        return at.connect(**parameters).parameters[name]
    same(scenario, value)


@pytest.mark.parametrize("sql", ["select lastval()", "select currval('orders_id_seq')"], ids=["lastval", "currval"])
def test_sequence_value_is_the_clients_own(same, sql):
    def scenario(at):
        clients = [at.connect() for _ in range(4)]
        for client in clients:
            client.sql("insert into orders default values")
        return [outcome(client, sql) for client in (*clients, at.connect())]
    same(scenario, ["1", "2", "3", "4", "error 55000"])


@pytest.mark.parametrize("privilege", [
    "execute on function set_config", "execute on function current_setting(text), current_setting(text, bool)", "select on pg_settings",
    "execute on function pg_show_all_settings", "select on pg_locks", "execute on function pg_lock_status",
    "select on pg_prepared_statements, pg_cursors", "execute on function pg_listening_channels", "select on pg_class, pg_namespace, pg_proc",
    "select on pg_roles, pg_database, pg_db_role_setting, pg_stat_activity", "execute on function pg_advisory_unlock_all",
    "usage on language plpgsql",
])
def test_pooler_needs_no_privilege_that_administrators_revoke(postgres, same, privilege):
    def scenario(at):
        first, second = at.connect(options="-c work_mem=9MB"), at.connect()
        for sql in ("set search_path = public, extra", "set role reader", "select run('set lock_timeout = 7000')", "select pg_try_advisory_lock(7)",
                    "select pg_advisory_unlock(7)", "create temp table t ()", "drop table t", "listen news", "unlisten news"):
            first.sql(sql)
        names = ("work_mem", "search_path", "role", "lock_timeout")
        shown = [[outcome(client, f"show {name}") for name in names] for client in (second, first)]
        first.sql("reset all")
        return shown, outcome(first, "show work_mem")
    postgres.sql(f"revoke {privilege} from public", "test")
    try:
        same(scenario, ([["4MB", '"$user", public', "none", "0"], ["9MB", "public, extra", "reader", "7s"]], "9MB"))
    finally:
        postgres.sql(f"grant {privilege} to public", "test")


# Messages.

def test_unknown_user_under_trust_is_named_as_in_pgbouncer(postgres, program):
    """PgBouncer answers "no such user" when auth_query finds no row. Without auth_user it answers that trust authentication failed."""
    with site(postgres, pooled=True, auth_user="postgres") as at, pytest.raises(Failed, match="no such user"):
        at.connect("stranger")
