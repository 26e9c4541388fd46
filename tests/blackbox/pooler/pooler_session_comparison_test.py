"""Two clients that share one server connection in transaction mode receive the same answers as on direct connections."""
import contextlib

import pytest

from harness.pooler import poolers_with_one_connection, running_postgres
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
    with poolers_with_one_connection(postgres) as make:
        yield make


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
SHARED_DATE = [(who, [parse("s", "select date '01/02/2020' - date '2020-01-01'"), SYNC]) for who in "ab"]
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
        *SHARED_DATE,
        *by("a", [parse("other", "select 1"), SYNC], [query("begin; select set_config('date' || 'style', 'ISO, DMY', true)"), *run("s")], "end"),
        ("b", run("s")), max_prepared_statements=1),
    "an update of pg_settings changes no statement of another client": story(
        *SHARED_DATE,
        *by("a", [parse("other", "select 1"), SYNC], [query("begin; update pg_settings set setting = 'DMY' where name = 'DateStyle'"), *run("s")], "abort"),
        ("b", run("s")), max_prepared_statements=1),
    "an executed name changes no statement of another client": story(
        *SHARED_DATE, *by("a", [parse("other", "select 1"), SYNC], "prepare p as select set_config($1, $2, true)",
                          [*unsynced("execute p('datestyle', 'DMY')"), *run("s")], "deallocate p"),
        ("b", run("s")), max_prepared_statements=1),
    "a name in a large Bind changes no statement of another client": story(
        *SHARED_DATE,
        ("a", [parse("other", "select set_config($1, $2, true), length($3)"), bind("other", "datestyle", "DMY", "x" * 300_000), execute(), *run("s")]),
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
