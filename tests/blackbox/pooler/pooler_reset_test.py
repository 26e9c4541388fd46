"""A server connection is reset before it serves another client, also if the pooler has not noticed what the last client left.

With session_tracking = text, the pooler does not analyze functions, so everything that run() does is hidden from it.
"""
import contextlib
import time

import pytest

from harness.pooler import console, poolers_with_one_connection, running_postgres
from harness.upgrades import programs
from harness.waiting import wait_until
from harness.wire import SYNC, Failed, Wire, bind, execute, fields_of, parse, query

SCHEMA = """
    create function run(command text) returns void language plpgsql as $$begin execute convert_from(decode(command, 'hex'), 'UTF8'); end$$;
    create function tenant() returns text language sql immutable as $$select current_setting('app.tenant')$$;
    create function midnight() returns int language plpgsql as $$begin return extract(epoch from timestamptz '1970-01-01'); end$$;
    create function initialize() returns text language sql as $$select set_config('app.site', 'north', false)$$;
    create table items (id serial, note text);
    grant all on items, items_id_seq to public"""
LEFTOVERS = ("set app.tenant = a", "set work_mem = '7MB'", "select pg_advisory_lock(1)", "create temp table scratch ()", "listen news",
             "declare kept cursor with hold for select 1", "select nextval('items_id_seq')", "set session authorization ann")
STATE = """select session_user, current_user, nullif(current_setting('app.tenant', true), ''), current_setting('work_mem'),
    (select count(*) from pg_locks where locktype = 'advisory' and pid = pg_backend_pid()), to_regclass('scratch'),
    (select count(*) from pg_listening_channels()), (select count(*) from pg_cursors where is_holdable)"""
CLEAN = [("joe", "joe", None, "4MB", "0", None, "0", "0")]


@pytest.fixture(scope="module")
def postgres():
    with running_postgres("autovacuum=off") as server:
        for sql in ("create role joe login superuser", "create role ann login", "create database test", "create database cached",
                    "create database restricted"):
            server.sql(sql)
        server.sql(SCHEMA, "test")
        server.sql("create sequence tickets cache 100", "cached")
        server.sql("revoke execute on function pg_advisory_unlock_all() from public;" + SCHEMA, "restricted")
        yield server


@pytest.fixture
def pooler(postgres):
    with poolers_with_one_connection(postgres) as make:
        yield make


@contextlib.contextmanager
def two(made, user="joe", database="test", **parameters):
    """The pool's first reset is waited for. Later ones, as in the tests, are sent together with the client's requests."""
    with Wire(made.port, user, database) as a, Wire(made.port, user, database, **parameters) as b:
        for client in (a, b, a, b):
            client.sql("select 1")
        yield a, b


def unnoticed(client, *commands):
    client.sql("select " + ",".join(f"run('{command.encode().hex()}')" for command in commands))


def extended(sql):
    return parse("", sql) + bind("") + execute() + SYNC


def sqlstate(client, sql):
    with pytest.raises(Failed) as failure:
        client.sql(sql)
    return failure.value.sqlstate


@pytest.mark.parametrize("protocol", [query, extended])
@pytest.mark.parametrize("first", ["select 1", "select 1/0", "no sql", "rollback", "vacuum items", "begin isolation level serializable"])
def test_nothing_reaches_the_next_client(pooler, protocol, first):
    with two(pooler(session_tracking="text")) as (a, b):
        pid = b.value("select pg_backend_pid()")
        unnoticed(a, *LEFTOVERS)
        assert a.sql(STATE) == [("ann", "ann", "a", "7MB", "1", "scratch", "1", "1")]
        b.send(protocol(first), query("rollback"))
        errors = [fields_of(body)["C"] for kind, body in b.until("Z") if kind == "E"]
        assert errors == {"select 1/0": ["22012"], "no sql": ["42601"]}.get(first, [])
        b.finish()
        assert b.sql(STATE) == CLEAN and b.value("select pg_backend_pid()") == pid
        assert sqlstate(b, "select lastval()") == "55000"


def test_nothing_is_reported_to_a_new_client(pooler):
    """libpq chooses a server by default_transaction_read_only."""
    made = pooler(session_tracking="text")
    with two(made) as (a, b):
        unnoticed(a, "set default_transaction_read_only = on", "set session authorization ann")
        with Wire(made.port, "joe", "test") as new:
            assert new.parameters == b.parameters


def test_frequent_login_checks_are_prepared(postgres, pooler):
    made = pooler(session_tracking="text")
    with two(made) as (a, _):
        for commands in ((), ("deallocate all",)):
            unnoticed(a, *commands, "select 1")
            for _ in range(40):
                Wire(made.port, "joe", "test").close()
            assert a.value("select count(*) from pg_prepared_statements where name ~ '^PGDBA_login'") == "1"
        try:
            postgres.sql("alter role joe nologin")
            with pytest.raises(Failed, match="is not permitted to log in"):
                Wire(made.port, "joe", "test")
        finally:
            postgres.sql("alter role joe login")


def test_the_write_of_a_client_that_hangs_up_during_a_session_check_runs(postgres, pooler):
    """It was dropped, although a direct connection runs it."""
    with two(pooler()) as (a, b), Wire(postgres.port, "joe", "test") as blocker:
        b.sql("truncate items")
        a.sql("begin; select run('73656c656374')")  # dynamic SQL causes the complete check, which reads pg_depend
        blocker.sql("begin; lock pg_depend")
        a.sql("commit")
        a.send(query("insert into items (note) values ('last')"))
        a.close()
        time.sleep(0.1)
        blocker.sql("rollback")
        wait_until("the write has run", 10, lambda: blocker.sql("select note from items") == [("last",)])


def test_without_the_reset_it_does(pooler):
    with two(pooler(session_tracking="text", session_reset=0)) as (a, b):
        unnoticed(a, "set work_mem = '7MB'")
        assert b.value("show work_mem") == "7MB"


@pytest.mark.parametrize("protocol", [query, extended])
def test_after_a_failed_reset_the_statements_run_once_on_another_connection(pooler, protocol):
    insert = protocol("insert into items (note) values (coalesce(nullif(current_setting('app.tenant', true), ''), 'nobody'))")
    with two(pooler(session_tracking="text")) as (a, b):
        a.sql("truncate items")
        unnoticed(a, "deallocate all", "set app.tenant = a")
        b.send(insert, SYNC, query("rollback"), insert)
        for _ in range(4):
            b.finish()
        assert b.sql("select note from items") == [("nobody",)] * 2


def test_a_function_may_deallocate_the_statements_of_the_reset(pooler):
    with two(pooler()) as (a, b):
        unnoticed(a, "deallocate all")
        assert b.sql(STATE) == CLEAN


def test_a_role_that_may_not_release_locks_is_reset_too(pooler):
    with two(pooler(session_tracking="text"), "ann", "restricted") as (a, b):
        pid = b.value("select pg_backend_pid()")
        unnoticed(a, "select pg_advisory_lock(1)")
        assert b.sql(STATE)[0][4] == "0" and b.value("select pg_backend_pid()") == pid


def test_a_pipeline_follows_the_reset(pooler):
    with two(pooler()) as (a, b):
        for client in (a, b):
            client.send(*(extended(f"select {n}") for n in range(3)), query("select 3"))
            assert [client.rows() for _ in range(4)] == [[(str(n),)] for n in range(4)]


def test_the_first_statement_can_be_canceled(postgres, pooler):
    with two(pooler()) as (a, _):
        a.send(query("select pg_sleep(60)"))
        postgres.wait_sleeping("select pg_sleep(60)")
        a.cancel()
        with pytest.raises(Failed, match="due to user request"):
            a.finish()


def test_prepared_statements_and_settings_stay(pooler):
    made = pooler("connect_query='set work_mem = 1024; select initialize()'")
    with two(made, application_name="b", options="-c app.tenant=b") as (a, b):
        b.rows(parse("s", "select current_setting('work_mem'), current_setting('app.site'), current_setting('app.tenant'),"
                          " current_setting('application_name'), (select prepare_time from pg_prepared_statements where statement like '%app.site%')"), SYNC)
        before = b.rows(bind("s"), execute(), SYNC)
        a.sql("select 1")
        b.send(bind("s"), execute(), SYNC)
        assert [kind for kind, _ in b.finish()] == ["2", "D", "C", "Z"]
        a.sql("select 1")
        assert before[0][:4] == ("1MB", "north", "b", "b") and b.rows(bind("s"), execute(), SYNC) == before


def test_active_clients_keep_their_connections(pooler):
    made = pooler(default_pool_size=3, workers=1)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(Wire(made.port, "joe", "test")) for _ in range(3)]

        def backends():
            return [client.value("select pg_backend_pid()") for client in clients]

        wait_until("each has its own connection twice in a row", 30, lambda: len(set(first := backends())) == 3 and backends() == first)


def test_plans_with_constants_are_discarded(pooler):
    with two(pooler(session_tracking="text"), TimeZone="Asia/Tokyo") as (a, b):
        a.sql("set timezone = 'UTC'")
        assert [client.value("select midnight()") for client in (a, b, a, b)] == ["0", "-32400"] * 2


def test_plans_with_the_result_of_an_immutable_function_are_discarded(pooler):
    with two(pooler()) as (a, b):
        for client, tenant in ((a, "a"), (b, "b")):
            client.sql(f"set app.tenant = {tenant}")
            client.rows(parse("s", "select tenant()"), SYNC)
        assert [client.rows(bind("s"), execute(), SYNC) for client in (a, b) * 8] == [[("a",)], [("b",)]] * 8


def test_preallocated_sequence_values_are_kept(pooler):
    with two(pooler(), database="cached") as (a, b):
        def draws():
            return [int(client.value("select nextval('tickets')")) for client in (a, b, a)]

        wait_until("the values are consecutive", 30, lambda: (drawn := draws())[2] - drawn[0] == 2)
        assert sqlstate(b, "select currval('tickets')") == "55000"


@pytest.mark.parametrize("sql", [r"select 'a\'; reset work_mem; --'", r"select 'a\', 1; set work_mem to default"])
def test_a_reset_in_doubtful_quoting_is_refused(pooler, sql):
    with two(pooler(), options="-c work_mem=8MB") as (a, b):
        assert sqlstate(b, sql) == "0A000"
        assert b.sql(r"reset work_mem; select current_setting('work_mem'), 'a\'") == [("8MB", "a\\")]
        a.sql(sql)  # it has no such startup parameter


def test_a_refusal_names_its_reason_with_exit_on_error(pooler):
    with two(pooler(), options="-c work_mem=8MB -c exit_on_error=on") as (_, b):
        assert sqlstate(b, r"select 'a\'; reset work_mem; --'") == "0A000"


def test_a_write_that_postgresql_18_does_not_commit_is_not_acknowledged():
    with running_postgres(binaries=programs(18)) as server, poolers_with_one_connection(server) as make:
        server.sql("create role joe login superuser")
        server.sql("create table items (n int)")
        made = make()
        with two(made, database="postgres") as (a, b):
            a.send(parse("", "select 1"), bind(""), execute(), query("insert into items values (1)"), SYNC)
            try:
                acknowledged = bool(a.finish() and a.finish())
            except Failed as failure:
                acknowledged = False
                assert failure.sqlstate == "0A000"
            assert b.value("select count(*) from items") == str(int(acknowledged))


def test_a_client_that_waits_for_a_reset_keeps_that_server_with_round_robin(pooler):
    """With temp_buffers, the reset is not sent together with the request."""
    def assignments():
        return sum(int(row["total_server_assignment_count"]) for row in console(made, "show stats"))

    made = pooler(default_pool_size=2, server_round_robin=1, admin_users="admin")
    with two(made) as (a, b), Wire(made.port, "joe", "test", seconds=10) as waiting:
        for statement in ("begin", "commit"):
            a.sql(statement)
            b.sql(statement)
        waiting.sql("set temp_buffers = '2MB'")
        before = assignments()
        assert [waiting.value("show temp_buffers") for _ in range(4)] == ["2MB"] * 4
        assert assignments() - before == 4
