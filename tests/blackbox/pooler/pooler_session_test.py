"""Two clients and one server in transaction mode: each finds what it has set itself, and nothing of the other's."""
import contextlib
import time

import psycopg
import pytest
from psycopg import errors

from harness.pooler import console, poolers_with_one_connection, running_postgres
from harness.timing import record_time
from harness.waiting import wait_until
from harness.wire import SYNC, Wire, fields_of, parse, query


@pytest.fixture(scope="module")
def postgres():
    with running_postgres("autovacuum=off") as server:
        server.sql("create role joe login superuser")
        server.sql("create role clerk; grant clerk to joe")
        server.sql("create database test")
        server.sql("create role ann login")
        yield server


@pytest.fixture
def pooler(postgres):
    with poolers_with_one_connection(postgres) as make:
        yield make


@contextlib.contextmanager
def two(made, **more):
    with made.connect(autocommit=True, **more) as a, made.connect(autocommit=True) as b:
        yield a, b


def value(connection, sql):
    return connection.execute(sql).fetchone()[0]


def shown(connection, name):
    return value(connection, f"select current_setting('{name}', true)")


def test_a_custom_setting_of_another_client_is_empty_and_not_null(pooler):
    """A limit that the manual names: PostgreSQL keeps the name for as long as the connection lasts."""
    with two(pooler()) as (a, b):
        assert shown(b, "app.x") is None
        a.execute("set app.x = 1")
        assert shown(b, "app.x") == ""


def test_a_name_that_is_computed_never_has_an_older_value(pooler):
    with two(pooler(default_pool_size=2, server_round_robin=1)) as (a, b):
        with a.transaction():
            b.execute("select 1")
        for each in ("old", "new"):
            a.execute("select set_config('app' || '.x', %s, false)", [each])
        assert "old" not in [shown(a, "app.x") for _ in range(3)]


def test_a_library_leaves_with_its_client(pooler):
    # It stayed for the next client when its own had gone before the server's answer to our question came.
    made = pooler()
    with Wire(made.port, "joe", "test") as leaves:
        leaves.sql("load 'auto_explain'; do $$ begin end $$")
        leaves.reset()
    assert made.value("select coalesce(current_setting('auto_explain.log_analyze', true), '')") == ""


def test_connect_query_counts_on_every_worker(pooler):
    # A worker that got its first server from another one took the settings for a client's, and reset them.
    made = pooler("connect_query='set work_mem = 1024'", workers=2)
    with contextlib.ExitStack() as stack:
        assert {shown(stack.enter_context(made.connect()), "work_mem") for _ in range(8)} == {"1MB"}


@pytest.mark.parametrize("workers", [1, 2])
def test_settings_stay_with_their_client(pooler, workers):
    # After a plain dump had been restored through the pooler, everybody's tables were gone.
    with two(pooler(workers=workers)) as (a, b):
        a.execute("select set_config('search_path', '', false)")
        a.execute("set statement_timeout = '7s'; set app.tenant = 'Zoë'")
        assert shown(b, "search_path") == '"$user", public'
        b.execute("""set search_path = "we ird,Schema", public""")
        for _ in range(3):
            assert [shown(a, name) for name in ("search_path", "statement_timeout", "app.tenant")] == ["", "7s", "Zoë"]
            assert [shown(b, name) for name in ("search_path", "statement_timeout", "app.tenant")] == ['"we ird,Schema", public', "0", ""]
        a.execute("reset all")
        assert [shown(a, name) for name in ("search_path", "statement_timeout")] == ['"$user", public', "0"]


def test_settings_that_postgresql_does_not_list(pooler, postgres):
    # A later RESET of something else lost them: pg_settings has no setting that is an application's own.
    with two(pooler()) as (a, b):
        a.execute("set app.tenant = 'a'; set work_mem = '1MB'")
        a.execute("reset work_mem; reset lock_timeout")
        assert [shown(b, "app.tenant"), shown(a, "app.tenant")] == ["", "a"]
        a.execute("select set_config(name, 'c', false) from (values ('app.tenant'), ('app.other')) them (name)")
        a.execute("reset work_mem")  # what nobody can name is still there
        assert [shown(b, "app.tenant"), shown(b, "app.other"), shown(a, "app.tenant")] == ["", "", "c"]
    postgres.sql("create function become(name text) returns void language sql as $$ select set_config('app.user', name, false) $$", "test")
    try:
        for more in ({}, {"track_extra_parameters": "app.user"}):
            with two(pooler(session_tracking="server", **more)) as (a, b):
                a.execute("select become('a')")
                assert shown(a, "app.user") == "a"
                assert not shown(b, "app.user")
                b.execute("select become('b')")
                assert shown(a, "app.user") == "a"
    finally:
        postgres.sql("drop function become(text)", "test")


def test_a_setting_is_what_the_transaction_leaves(pooler):
    with two(pooler()) as (a, b):
        a.execute("set work_mem = '1MB'")
        with contextlib.suppress(ZeroDivisionError), a.transaction():
            a.execute("set work_mem = '2MB'")
            raise ZeroDivisionError
        shown(b, "work_mem")
        assert shown(a, "work_mem") == "1MB"
        with a.transaction():
            a.execute("savepoint s; set work_mem = '3MB'; rollback to s; set local work_mem = '4MB'; set lock_timeout = 5")
            assert shown(a, "work_mem") == "4MB"
        shown(b, "work_mem")
        assert [shown(a, "work_mem"), shown(a, "lock_timeout")] == ["1MB", "5ms"]


def test_a_role_stays_with_its_client_and_is_refused_when_it_has_gone(pooler, postgres):
    with two(pooler()) as (a, b):
        a.execute("set role clerk")
        assert value(b, "select current_user") == "joe"
        assert value(a, "select current_user") == "clerk"
        b.execute("set session authorization clerk")
        assert [value(a, "select session_user"), value(b, "select session_user")] == ["joe", "clerk"]
        postgres.sql("alter role clerk rename to former")
        try:
            with pytest.raises(psycopg.Error, match='role "clerk" does not exist'):  # the class depends on psycopg's version
                a.execute("select 'with other rights'")
            assert a.closed
        finally:
            postgres.sql("alter role former rename to clerk")


def test_a_role_that_was_revoked_is_refused_before_the_statement_runs(pooler, postgres):
    postgres.sql("grant clerk to ann")
    postgres.sql("create table of_ann (id int); alter table of_ann owner to ann", "test")
    made = pooler()
    with made.connect(autocommit=True, user="ann") as a, made.connect(autocommit=True, user="ann") as b:
        a.execute("set role clerk")
        assert value(b, "select current_user") == "ann"
        postgres.sql("revoke clerk from ann")
        with pytest.raises(psycopg.Error, match='permission denied to set role "clerk"'):
            a.execute("insert into of_ann values (1)")
        assert a.closed
        assert value(b, "select count(*) from of_ann") == 0


@pytest.mark.parametrize("workers", [1, 2])
def test_what_cannot_move_keeps_its_server(pooler, workers):
    made = pooler(default_pool_size=3, workers=workers, admin_users="admin")
    things = {
        "create temp table mine as select 1 as a": ("table mine", "drop table mine"),
        "select pg_advisory_lock(7)": ("select 1 from pg_locks where locktype = 'advisory' and pid = pg_backend_pid()", "select pg_advisory_unlock_all()"),
        "declare c scroll cursor with hold for select 1": ("fetch relative 0 c", "close c"),
        "prepare p as select 1": ("execute p", "deallocate p"),
        "listen news": ("select 1 from pg_listening_channels()", "unlisten *"),
    }
    for begin, (look, end) in things.items():
        with two(made) as (a, b):
            a.execute(begin)
            if "cursor" in begin:
                a.execute("fetch c")
            kept = value(a, "select pg_backend_pid()")
            others = {value(b, "select pg_backend_pid()") for _ in range(5)}
            assert kept not in others and value(a, "select pg_backend_pid()") == kept, begin
            assert a.execute(look).fetchall() == [(1,)], begin
            assert console(made, "show pins"), begin
            a.execute(end)
            wait_until(f"{begin}: the server is released", 20, lambda: not console(made, "show pins"))
            a.execute(begin)  # and leaves with it
        with made.connect(autocommit=True) as later:
            wait_until(f"{begin}: nothing is left", 20, lambda: value(later, "select count(*) from pg_locks where locktype = 'advisory'") == 0)
            assert value(later, "select count(*) from pg_listening_channels()") == 0
            assert value(later, "select to_regclass('mine')") is None


def test_notifications_arrive(pooler):
    made = pooler(default_pool_size=2)
    with two(made) as (a, b):
        a.execute("listen news")
        b.execute("notify news, 'hello'")
        assert next(a.notifies()).payload == "hello"


def test_kept_servers_have_a_limit_and_may_be_refused(pooler):
    made = pooler(default_pool_size=2, max_pinned_servers=1, admin_users="admin")
    with two(made) as (a, b):
        a.execute("create temp table t (a int)")
        a.execute("select 1")
        assert [(row["user"], row["database"], row["why"]) for row in console(made, "show pins")] == [("joe", "test", "temporary tables")]
        with pytest.raises(psycopg.OperationalError, match="max_pinned_servers"):
            b.execute("create temp table t (a int)")
        assert value(b, "select to_regclass('t')") is None
        assert a.execute("table t").fetchall() == []
    with two(pooler(session_pinning="refuse")) as (a, b):
        with pytest.raises(errors.FeatureNotSupported, match="session_pinning"):
            a.execute("listen x")
        assert value(b, "select count(*) from pg_listening_channels()") == 0


def test_what_a_function_does_is_seen_where_the_server_is_asked(pooler, postgres):
    postgres.sql("create function hidden() returns void language sql as $$ select set_config('work_mem', '5MB', false) $$", "test")
    try:
        with two(pooler(session_tracking="text")) as (a, b):
            a.execute("select hidden()")
            assert [shown(b, "work_mem"), shown(a, "work_mem")] == ["4MB", "4MB"]  # the reset has removed it
        for tracking in ("catalog", "functions", "server"):
            with two(pooler(session_tracking=tracking)) as (a, b):
                a.execute("select hidden()")
                assert [shown(b, "work_mem"), shown(a, "work_mem")] == ["4MB", "5MB"]
    finally:
        postgres.sql("drop function hidden()", "test")


def test_settings_of_the_startup_packet(pooler):
    made = pooler()
    with two(made, options="-c statement_timeout=3s -c search_path=a,b -c intervalstyle=iso_8601") as (a, b):
        assert [shown(a, "statement_timeout"), shown(a, "search_path"), value(a, "select '1 day'::interval::text")] == ["3s", "a,b", "P1D"]
        assert [shown(b, "statement_timeout"), value(b, "select '1 day'::interval::text")] == ["0", "1 day"]
    with pytest.raises(psycopg.OperationalError, match='unrecognized configuration parameter "nonsense"'), \
            made.connect(options="-c nonsense=1") as wrong:
        wrong.execute("select 1")


def test_statements_after_a_migration(pooler, postgres):
    # Every client that prepared the same "select *" failed from then on, new ones too.
    made = pooler(default_pool_size=2)
    postgres.sql("create table people (id int); insert into people values (1)", "test")
    with two(made) as (old, other):
        def ask(connection):
            return connection.execute("select * from people", prepare=True).fetchall()
        assert ask(old) == ask(other) == [(1,)]
        other.execute("begin")
        assert ask(other) == ask(old) == [(1,)]  # both servers have it
        other.execute("commit")
        postgres.sql("alter table people add column name text", "test")
        for _ in range(3):
            with made.connect(autocommit=True) as new:
                assert ask(new) == [(1, None)]
        with pytest.raises(errors.FeatureNotSupported, match="cached plan must not change result type"):
            ask(old)  # as on a connection of its own


def test_a_migration_costs_who_only_binds_an_error_and_no_connection(pooler, postgres):
    postgres.sql("create table things (id int); insert into things values (1)", "test")
    with two(pooler(default_pool_size=2)) as (old, other):
        old.pgconn.prepare(b"s", b"select * from things")
        assert old.pgconn.exec_prepared(b"s", None).get_value(0, 0) == b"1"
        postgres.sql("alter table things add column name text", "test")
        for _ in range(2):
            with other.transaction():  # takes the server that has the statement; the other one would prepare it with two columns
                other.execute("select 1")
                answer = old.pgconn.exec_prepared(b"s", None)
                assert answer.error_field(psycopg.pq.DiagnosticField.SQLSTATE) == b"0A000", answer.error_message
        old.pgconn.prepare(b"anew", b"select * from things")
        assert old.pgconn.exec_prepared(b"anew", None).nfields == 2


def test_an_outdated_statement_in_a_failed_transaction_gets_the_answer_that_it_gets_directly(pooler, postgres):
    postgres.sql("create table wares (id int)", "test")
    made = pooler()
    direct = psycopg.connect(host="127.0.0.1", port=postgres.port, user="joe", dbname="test", autocommit=True)
    with direct, two(made) as (old, other):
        for each in (direct, old):
            each.pgconn.prepare(b"s", b"select * from wares")
            assert each.pgconn.exec_prepared(b"s", None).nfields == 1
        postgres.sql("alter table wares add column name text", "test")
        other.pgconn.prepare(b"s", b"select * from wares")
        assert other.pgconn.exec_prepared(b"s", None).nfields == 2
        for each in (direct, old):
            each.pgconn.exec_(b"begin; savepoint p; select 1 / 0")
            assert each.pgconn.exec_prepared(b"s", None).error_field(psycopg.pq.DiagnosticField.SQLSTATE) == b"25P02"
            each.pgconn.exec_(b"rollback to p")
            assert each.pgconn.exec_prepared(b"s", None).error_field(psycopg.pq.DiagnosticField.SQLSTATE) == b"0A000"
            each.pgconn.exec_(b"rollback")


def test_a_prepared_fetch_follows_its_cursor(pooler, postgres):
    """The pooler reported a changed result type when it prepared the statement on a server that had the cursor."""
    direct = psycopg.connect(host="127.0.0.1", port=postgres.port, user="joe", dbname="test", autocommit=True)
    with direct, two(pooler(default_pool_size=2)) as (pooled, other):
        for each in (direct, pooled):
            each.pgconn.prepare(b"s", b"/* next */ FETCH 2 from held")
        other.execute("begin")
        for each in (direct, pooled):
            each.execute("declare held cursor with hold for select generate_series(1, 9)")
            assert each.pgconn.exec_prepared(b"s", None).ntuples == 2


@pytest.mark.parametrize("before, pipeline", [([], ["begin", "select 1 / 0", "select 2", "execute s", "rollback", "execute s"]),
                                              (["begin", "select 1 / 0"], ["rollback", "execute s"])], ids=["fails", "recovers"])
def test_execute_in_a_pipeline_that_changes_the_transaction_state(pooler, postgres, before, pipeline):
    """The pooler prepared the statement behind a query that failed, and the client received no answer."""
    def answers(port):
        with Wire(port, "joe", "test") as client:
            for request in (parse("s", "select 1") + SYNC, *map(query, before)):
                client.send(request)
                client.until("Z")
            client.send(*map(query, pipeline))
            return [[fields_of(body)["C"] if kind == "E" else kind for kind, body in client.until("Z")] for _ in pipeline]

    assert answers(pooler().port) == answers(postgres.port)


def test_more_statements_than_the_driver_keeps(pooler):
    # psycopg frees the oldest by DEALLOCATE: "prepared statement "_pg3_0" does not exist".
    with two(pooler(max_prepared_statements=20)) as (a, b):
        for connection in (a, b):
            connection.prepare_threshold = 0
        for number in range(120):
            assert value(a, f"select {number} + 0") == value(b, f"select {number} + 0") == number
        with a.transaction():
            for number in range(120):
                assert value(a, f"select {number} + 1") == number + 1


def test_a_database_can_be_dropped_renamed_and_copied_after_a_visit(pooler):
    made = pooler(workers=2)
    with made.connect("postgres") as admin:
        admin.execute("create database shop")
        orders = {"alter database shop rename to store": "shop", "create database shop template store": "store",
                  "drop database shop": "shop", "drop database store": "store"}
        for order, visited in orders.items():
            for _ in range(4):  # on both workers
                with made.connect(visited) as guest:
                    guest.execute("select 1")
            began = time.monotonic()
            admin.execute(order)  # PostgreSQL raises an error if a pooled connection is still open after 5 s
            record_time("pooler.database_command_after_visit", time.monotonic() - began)


@pytest.mark.parametrize("workers", [1, 2])
def test_a_login_finds_a_database_as_soon_as_it_is_made_and_not_after_it_has_gone(pooler, workers):
    made = pooler(workers=workers)
    with made.connect("postgres") as admin:
        for order, there, gone in (("create database first", "first", "second"), ("alter database first rename to second", "second", "first"),
                                   ("drop database second", "test", "second")):
            for _ in range(4):  # on both workers
                with contextlib.suppress(psycopg.OperationalError):
                    made.connect(there).close()
            admin.execute(order)
            for _ in range(4):
                with made.connect(there) as guest:
                    assert value(guest, "select current_database()") == there
                with pytest.raises(psycopg.OperationalError, match=f'database "{gone}" does not exist'):
                    made.connect(gone)


@pytest.mark.parametrize("gives_way", [0, 1])
def test_giving_way_has_a_switch(pooler, gives_way):
    made = pooler(server_give_way=gives_way)
    before = made.value("select pg_backend_pid()")
    with made.connect("postgres") as admin, pytest.raises(errors.DuplicateDatabase):  # fails at once, where a DROP would wait for 5 s
        admin.execute("alter database test rename to postgres")
    assert (made.value("select pg_backend_pid()") != before) == gives_way


def test_the_last_value_of_a_sequence_is_never_somebody_elses(pooler, postgres):
    postgres.sql("create sequence numbers", "test")
    with two(pooler()) as (a, b):
        mine = value(a, "select nextval('numbers')")
        assert value(a, "select lastval()") == mine
        value(b, "select nextval('numbers')")
        for prepare in (False, True):
            with a.transaction():  # its own, on a server that was somebody else's
                mine = a.execute("select nextval('numbers')", prepare=prepare).fetchone()[0]
                assert value(a, "select lastval()") == mine
            value(b, "select nextval('numbers')")
        with pytest.raises(errors.ObjectNotInPrerequisiteState, match="lastval is not yet defined"), a.transaction():
            a.execute("select lastval()")
        with pytest.raises(errors.ObjectNotInPrerequisiteState, match="lastval is not yet defined"):
            a.execute("select lastval()")


@pytest.mark.parametrize("order", ["set pool_mode = session", "reload"])
def test_a_new_pool_mode_counts_at_once(pooler, order):
    # After a RELOAD to session mode clients went on sharing a server as long as one of them stayed.
    made = pooler(default_pool_size=2, admin_users="admin", session_reset=0)
    with two(made) as (a, b):
        assert value(a, "select pg_backend_pid()") == value(b, "select pg_backend_pid()")
        made.write(pool_mode="session")
        console(made, order)
        assert value(a, "select pg_backend_pid()") != value(b, "select pg_backend_pid()")
        a.execute("set work_mem = '9MB'")
        assert [shown(a, "work_mem"), shown(b, "work_mem")] == ["9MB", "4MB"]


def test_as_pgbouncer(pooler):
    with two(pooler(session_tracking="off")) as (a, b):
        when = "select prepare_time from pg_prepared_statements"
        assert a.execute(when, prepare=True).fetchall() == b.execute(when, prepare=True).fetchall()
        a.execute("set work_mem = '6MB'")
        assert shown(b, "work_mem") == "6MB"
        with pytest.raises(psycopg.OperationalError, match="unsupported startup parameter in options: work_mem"):
            pooler(session_tracking="off").connect(options="-c work_mem=1MB")
