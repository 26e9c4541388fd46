"""Two clients and one server in transaction mode: each finds what it has set itself, and nothing of the other's."""
import contextlib
import time

import psycopg
import pytest
from psycopg import errors

from harness.pooler import Pooler, console, open_folder, running_postgres
from harness.timing import record_time
from harness.waiting import wait_until
from harness.wire import SYNC, Wire, bind, execute, fields_of, message, parse, query, values_of


@pytest.fixture(scope="module")
def postgres():
    with running_postgres("autovacuum=off") as server:
        server.sql("create role joe login superuser")
        server.sql("create role clerk; grant clerk to joe")
        server.sql("create database test")
        server.sql("create role ann login; create sequence drawn; create table numbered (id serial); create table plain (id int);"
                   "create schema authorization clerk create table alike (a text); create table alike (a int, b int)", "test")
        server.sql("create table alike (other bool)")
        yield server


@pytest.fixture
def pooler(postgres):
    with open_folder() as directory:
        made = []

        def make(entry="", **settings):
            database = f"host=127.0.0.1 port={postgres.port} {entry}"
            made.append(Pooler(directory, {"*": database}, '"joe" ""\n"admin" ""\n"ann" ""\n', f"pooler-{len(made)}",
                               login={"user": "joe", "dbname": "test"},
                               **{"pool_mode": "transaction", "default_pool_size": 1, "server_tls_sslmode": "disable", **settings}))
            return made[-1].start()

        yield make
        with contextlib.ExitStack() as stack:
            for each in made:
                stack.callback(each.quit)


@contextlib.contextmanager
def two(made, **more):
    with made.connect(autocommit=True, **more) as a, made.connect(autocommit=True) as b:
        yield a, b


def value(connection, sql):
    return connection.execute(sql).fetchone()[0]


def shown(connection, name):
    return value(connection, f"select current_setting('{name}', true)")


def show(*names):
    """An application's own setting that has been reset is empty, where one that was never set is NULL."""
    return "select " + ", ".join(f"coalesce(current_setting('{name}', true), '')" for name in names)


def run(statement, *values):
    return [bind(statement, *values), execute(), SYNC]


def unsynced(sql):
    return [parse("", sql), bind(""), execute()]


def both(sql):
    return [("b", sql), ("a", sql), ("b", sql)]


def by(who, *statements):
    return [(who, each) for each in statements]


def story(*steps, a=(), b=(), **settings):
    """Each step is who speaks, and SQL or messages; `a` and `b` are for their startup packets."""
    return steps, {"a": dict(a), "b": dict(b)}, settings


DESCRIBE = message(b"D", b"S\0")
DRAW = ("a", "select nextval('drawn') > 0")
SERIALIZABLE = "set transaction isolation level serializable"
LOCKS = "select count(*) from pg_locks where locktype = 'advisory' and pid = pg_backend_pid()"
TENANT = {"options": "-c search_path=tenant,public -c app.tenant=7", "TimeZone": "asia/tokyo"}
OF_TENANT = show("search_path", "app.tenant", "TimeZone")
ALIKE = [parse("s", "select * from alike"), *run("s")]
KEYWORDS = [f"{word}.x" for word in ("session", "local", "transaction", "role", "schema", "names", "constraints")]
# In each of them one client found what the other had left, lost its own, or got an error for the other's sake.
STORIES = {
    "bound later": story(*by("a", [parse("", "select set_config('search_path', $1, false)"), DESCRIBE, SYNC], run("", "x")), *both(show("search_path"))),
    "locked later": story(*by("a", [parse("", "select pg_advisory_lock($1)"), DESCRIBE, SYNC], run("", 1)), *both(LOCKS), default_pool_size=2),
    "keywords in names": story(*by("a", *(f"set {name} = 1" for name in KEYWORDS)), *both(show(*KEYWORDS))),
    "session session": story(("a", "set session session authorization clerk"), *both("select session_user")),
    "lastval behind a select": story(DRAW, *by("b", "select 1", "select lastval()")),
    "lastval behind a begin": story(DRAW, ("b", [query("begin"), query("select lastval()")])),
    "lastval in a pipeline": story(DRAW, ("b", [parse("", "begin"), bind(""), execute(), parse("", "select lastval()"), *run("")])),
    "lastval before a pipeline's Sync": story(DRAW, ("b", [*unsynced("set work_mem = 77"), query("select 1/0, lastval()")]), ("b", show("work_mem"))),
    "lastval behind a commit without a Sync": story(
        DRAW, *by("b", "begin", [*unsynced("commit"), *unsynced("set work_mem = 77"), query("select 1/0, lastval()")], show("work_mem"))),
    "lastval behind a Parse without a Sync": story(DRAW, ("b", [parse("s", "select 1"), query("select lastval()")])),
    "lastval behind a Bind without a Sync": story(
        DRAW, ("b", [parse("", "select 7"), bind("", portal="p"), query("fetch p; select nextval('drawn') = lastval()")])),
    "lastval behind a SET in a block": story(DRAW, *by("b", "begin", "set local lock_timeout = 500; select lastval()", "end")),
    "lastval takes no early snapshot": story(DRAW, *by("b", "begin", f"{SERIALIZABLE}; select nextval('drawn') = lastval()", "end")),
    "a prepared SET takes no snapshot": story(
        *by("a", "begin", "set local timezone = 'CET'", [parse("s", "set local app.x = 'é'"), SYNC], run("s"), SERIALIZABLE, "end"),
        ("b", "deallocate all"), *by("a", "begin", "set local timezone = 'EST'", run("s"), SERIALIZABLE, "end")),
    **{f"a prepared SET keeps its text behind {change}": story(
        ("a", [parse("s", r"set local app.x = 'é\t'"), SYNC]), ("b", "deallocate all"),
        *by("a", [query(f"begin; {change}"), *run("s")], "reset client_encoding", show("app.x"), "end"))
       for change in ("set local client_encoding = latin1", "set local standard_conforming_strings = off",
                      "select set_config('client' || '_encoding', 'latin1', true)")},
    "a computed name changes no statement of another client": story(
        *((who, [parse("s", "select date '01/02/2020' - date '2020-01-01'"), SYNC]) for who in "ab"),
        *by("a", [parse("other", "select 1"), SYNC], [query("begin; select set_config('date' || 'style', 'ISO, DMY', true)"), *run("s")], "end"),
        ("b", run("s")), max_prepared_statements=1),
    "a prepared COMMIT ends a failed transaction": story(
        *by("a", "begin", "set local timezone = 'CET'", "select 1/0", [parse("s", "commit -- é"), SYNC], run("s"), "select 1")),
    "set names": story(*by("a", "set names", show("client_encoding")), a={"client_encoding": "latin1"}),
    "lastval in a failed transaction": story(DRAW, *by("b", "begin", "select 1/0", "select lastval()", "rollback", "select lastval()")),
    "lastval of who has asked before": story(("b", "select lastval()"), DRAW, *by("b", "insert into plain values (1)", "select lastval()")),
    "first lastval where another has asked": story(DRAW, ("a", "select lastval() > 0"), *by("b", "insert into plain values (1)", "select lastval()")),
    "first lastval where the server is asked": story(DRAW, *by("b", "insert into plain values (1)", "select lastval()"), session_tracking="server"),
    "lastval of one's own": story(DRAW, *by("b", "begin; insert into numbered default values", "select lastval() = max(id) from numbered")),
    "executed setting": story(*by("a", "prepare p as select set_config('work_mem', '1MB', false)", "execute p", "deallocate p"), *both(show("work_mem"))),
    "executed name": story(*by("a", "prepare p as select set_config($1, 'v', false)", "execute p('app.x')", "deallocate p"), *both(show("app.x"))),
    "executed lock": story(*by("a", "prepare p as select pg_advisory_lock(2)", "execute p", "deallocate p", "select 1"), *both(LOCKS), default_pool_size=2),
    "equal roles": story(("b", "set role clerk"), ("a", "set session_replication_role = replica; set role clerk"),
                         *both(show("session_replication_role", "role"))),
    "refused setting": story(*by("a", "set log_statement = 'all'", "set port = 1"), *both(show("log_statement")), a={"user": "ann"}, b={"user": "ann"}),
    "pg_settings": story(("a", "update pg_settings set setting = '1024' where name = 'work_mem'"), *both(show("work_mem"))),
    "capitals in a block": story(*by("a", "DO $$ BEGIN PERFORM PG_ADVISORY_LOCK(3); END $$", "select 1"), *both(LOCKS), default_pool_size=2),
    "setting in a block": story(("a", "do $$ begin set app.x = 1; perform set_config('app.y', '2', false); end $$"), *both(show("app.x", "app.y"))),
    "comments": story(*by("a", "select set_config/**/('app.x', '1', false)", "select set_config --\n('app.y', '2', false)"), *both(show("app.x", "app.y"))),
    **{f"pg_temp, {sql}": story(*by("a", "set search_path = pg_temp", sql, "select 1"), *both("select to_regclass('mine')"), default_pool_size=2)
       for sql in ("create table mine ()", "select 1 into mine")},
    "the transaction's": story(*by("a", "set seed = 0.5", "begin; set transaction_isolation = serializable; set transaction_read_only = on; commit"),
                               *both(show("transaction_isolation")), ("a", "set default_transaction_read_only = on"), *both(show("transaction_read_only"))),
    **{sql: story(*by("a", "set search_path = x; set app.tenant = 8; set timezone = 'CET'", sql), *both(OF_TENANT), a=TENANT)
       for sql in ("reset all", "discard all", "reset search_path", "set app.tenant to default", "set time zone local", "reset all; set timezone = 'UTC'")},
    "reset in a transaction": story(*by("a", "set search_path = x", "begin", "reset all", OF_TENANT, "rollback"), *both(OF_TENANT), a=TENANT),
    "reset in session mode": story(*by("a", "discard all", OF_TENANT), a=TENANT, pool_mode="session"),
    "reset of something else": story(*by("a", "set app.tenant = ''", "reset lock_timeout", OF_TENANT), a=TENANT),
    "reset of something else than the role": story(*by("a", "set role none", "reset lock_timeout", "select current_user"), a={"options": "-c role=clerk"}),
    "reset takes no snapshot": story(*by("a", "begin", "reset lock_timeout", "set transaction isolation level serializable", "commit"), a=TENANT),
    "set_config that only ends in true": story(("a", "select set_config('work_mem', '9MB', not true)"), *both(show("work_mem"))),
    "reset role": story(("a", "reset role"), *both("select current_user"), a={"options": "-c role=clerk"}),
    "unnamed of who keeps a server": story(*by("a", "listen x", [parse("", "select set_config('app.x', $1, false)"), DESCRIBE, SYNC], run("", 1), run("", 2))),
    "unnamed, replaced at once": story(*by("a", [parse("", "select 'the first one'"), SYNC], [*run(""), parse("", "select 'the other one'"), SYNC])),
    "a table made anew": story(("a", [parse("s", "table plain"), SYNC]), ("b", "drop table plain; create table plain (id int)"),
                               ("b", [parse("s", "table plain"), *run("s")]), ("a", run("s"))),
    "a role's own schema": story(("a", ALIKE), *by("b", "set role clerk", ALIKE), ("a", run("s"))),
    "another database": story(("a", ALIKE), ("b", ALIKE), *by("a", [parse("t", "select 1"), SYNC], run("s")), b={"database": "postgres"},
                              max_prepared_statements=1),
    **{f"bound name {name}": story(("a", [parse(name, "select set_config($1, $2, false)"), *run(name, "app.x", 1)]), *both(show("app.x")))
       for name in ("", "s")},
    "another reset query": story(*by("a", "set work_mem = '1MB'", show("work_mem")), server_reset_query="RESET ALL", server_reset_query_always=1),
    "tracked and not reported": story(*both(OF_TENANT), a=TENANT, track_extra_parameters="search_path, app.tenant"),
}


def told(port, steps, startups):
    """For each step its rows, errors and other answers, and the time zone that the client believes in."""
    with contextlib.ExitStack() as stack:
        clients = {who: stack.enter_context(Wire(port, **{"user": "joe", "database": "test", **more})) for who, more in startups.items()}
        for who, said in steps:
            messages = [query(said)] if isinstance(said, str) else said
            clients[who].send(*messages)
            answers = [answer for each in messages if each[:1] in b"QS" for answer in clients[who].until("Z")]
            heard = [values_of(body) if kind == "D" else fields_of(body)["M"] if kind == "E" else kind for kind, body in answers if kind != "S"]
            yield who, heard, clients[who].parameters["TimeZone"].lower()


@pytest.mark.parametrize("name", STORIES)
def test_two_clients_hear_what_they_hear_directly(pooler, postgres, name):
    steps, startups, settings = STORIES[name]
    direct = list(told(postgres.port, steps, startups))
    assert list(told(pooler(**settings).port, steps, startups)) == direct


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
    assert made.value(show("auto_explain.log_analyze")) == ""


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
            assert shown(b, "work_mem") == "5MB"  # the limit that the manual names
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
    made = pooler(default_pool_size=2, admin_users="admin")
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
