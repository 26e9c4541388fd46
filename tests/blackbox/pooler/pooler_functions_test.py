"""With session_tracking = catalog, the state that a function leaves stays with its client, however it is reached and also after DDL.

Each pool has one server connection, so that a second client receives the connection of the first. The first call of a function is always checked;
the tests concern the later ones.
"""
import contextlib
import itertools
import types

import psycopg
import pytest

from harness.pooler import Pooler, open_folder, running_postgres
from harness.postgres import HAS_ESCAPE_STRINGS
from harness.relay import Relay
from harness.server_traffic import measure, wait_unchecked
from harness.waiting import stays, wait_until
from harness.wire import SYNC, Failed, Wire, bind, execute, parse, query

# A PL/pgSQL statement that leaves state, and a condition that is true in the session that has it.
STATES = {
    "setting": ("perform set_config('work_mem', '5MB', false)", "current_setting('work_mem') = '5MB'"),
    "lock": ("perform pg_advisory_lock(pg_backend_pid())", "exists (select from pg_locks where locktype = 'advisory' and pid = pg_backend_pid())"),
    "set": ("set session lock_timeout = '5s'", "current_setting('lock_timeout') = '5s'"),
    "time_zone": ("set time zone 'Asia/Tokyo'", "current_setting('TimeZone') = 'Asia/Tokyo'"),
    "custom": ("perform set_config('app.tenant', 'a', false)", "current_setting('app.tenant', true) = 'a'"),
    "computed_name": ("perform set_config('work' || '_mem', '6MB', false)", "current_setting('work_mem') = '6MB'"),
    "computed_scope": ("perform set_config('work_mem', '7MB', true and false)", "current_setting('work_mem') = '7MB'"),
    "pg_settings": ("update pg_settings set setting = '8192' where name = 'work_mem'", "current_setting('work_mem') = '8MB'"),
    "role": ("set role clerk", "current_user = 'clerk'"),
    "shared_lock": ("perform pg_try_advisory_lock_shared(1, 2)", "exists (select from pg_locks where locktype = 'advisory' and pid = pg_backend_pid())"),
    "listen": ("listen news", "exists (select from pg_listening_channels())"),
    "temporary": ("create temp table scratch ()", "to_regclass('scratch') is not null"),
    "cursor": ("execute 'declare c cursor with hold for select 1'", "exists (select from pg_cursors where name = 'c')"),
    "prepare": ("prepare p as select 1", "exists (select from pg_prepared_statements where name = 'p')"),
}


def function(name, body, returns="int"):
    return f"create or replace function {name} returns {returns} language plpgsql as $f$begin {body}; return {'new' if returns == 'trigger' else 1}; end$f$;"


def entry(body):
    return function("enter_@()", body)


TABLE = "create table t_@ (n int primary key); insert into t_@ values (1);"
FIRE = function("fire_@()", "perform leave_@()", "trigger")
TRIGGER = FIRE + "create trigger t before update on t_@ for each row execute function fire_@();"
UPDATE = entry("update t_@ set n = 1")
POLICY = "alter table t_@ enable row level security; create policy p on t_@ using (leave_@() = 1);"
DOMAIN = "create domain d_@ as int check (leave_@() = 1);"
BINARY = function("binary_@(int, int)", "perform leave_@()")
CAST = """create type c_@ as (n int); create function convert_@(int) returns c_@ language sql as 'select row(leave_@())::c_@';
    create cast (int as c_@) with function convert_@(int)"""
EQUALITY = """create type c_@ as (n int); create function equal_@(c_@, c_@) returns bool language plpgsql as 'begin return true; end';
    create function unequal_@(c_@, c_@) returns bool language sql as 'select leave_@() = 1';
    create operator === (leftarg = c_@, rightarg = c_@, function = equal_@);"""
INEQUALITY = "create operator !== (leftarg = c_@, rightarg = c_@, function = unequal_@, negator = ===);"
NEGATOR = EQUALITY + INEQUALITY
# How enter_@() reaches leave_@(). The pooler identifies functions by name, so each case has its own number in place of @.
PATHS = {
    "nested call": function("middle_@()", "perform public.leave_@()") + entry("perform middle_@()"),
    "comment in a call": entry("perform leave_@ /* comment */ ()"),
    "quoted name": function('"Middle ""@"()', "perform leave_@()") + entry('perform "Middle ""@"()'),
    "recursion": function("middle_@(n int)", "perform case when n = 0 then leave_@() else middle_@(n - 1) end") + entry("perform middle_@(2)"),
    "procedure": "create procedure p_@() language sql as 'select leave_@()';" + entry("call p_@()"),
    "STABLE function": "create function enter_@() returns int language sql stable as 'select leave_@()';",
    "BEGIN ATOMIC": "create function enter_@() returns int begin atomic select leave_@(); end;",
    "EXECUTE": entry("execute 'select lea' || 've_@()'"),
    "query in a built-in function": entry("perform query_to_xml('select lea' || 've_@()', true, true, '')"),
    "exception handler": entry("begin perform 1 / 0; exception when others then perform leave_@(); end"),
    "variable initializer": entry("declare n int := leave_@(); begin null; end"),
    "argument default": function("enter_@(n int default leave_@())", "null"),
    "attribute notation": TABLE + function("field_@(t_@)", "perform leave_@()") + entry("perform t.field_@ from t_@ t"),
    "attribute of a scalar": function("field_@(int)", "perform leave_@()") + entry("perform g.field_@ from generate_series(1, 1) g"),
    "overload in another schema": function("other.enter_@(n int default 0)", "perform leave_@()") + function("enter_@(text, text)", "null"),
    "row trigger": TABLE + TRIGGER + UPDATE,
    "deferred trigger": TABLE + FIRE + "create constraint trigger t after update on t_@ initially deferred for each row execute function fire_@();" + UPDATE,
    "trigger condition": TABLE + function("fire_@()", "null", "trigger")
    + "create trigger t before update on t_@ for each row when (leave_@() = 1) execute function fire_@();" + UPDATE,
    "view": "create view inner_@ as select leave_@() n; create view v_@ as table inner_@;" + entry("perform n from v_@"),
    "updatable view": TABLE + TRIGGER + "create view v_@ as table t_@;" + entry("update v_@ set n = 1"),
    "rule": TABLE + "create table log_@ (n int); create rule r as on update to t_@ do also insert into log_@ values (leave_@());" + UPDATE,
    "column default": "create table t_@ (n int default leave_@());" + entry("insert into t_@ default values"),
    "check constraint": TABLE + "alter table t_@ add check (leave_@() = 1) not valid;" + UPDATE,
    "index expression": "create function key_@(int) returns int language plpgsql immutable as 'begin return leave_@(); end';"
    "create table t_@ (n int); create index on t_@ (key_@(n));" + entry("insert into t_@ values (1)"),
    "policy": TABLE + POLICY + entry("perform from t_@"),
    "domain check": DOMAIN + entry("perform 1::d_@"),
    "domain of a column": DOMAIN + "create table t_@ (n d_@);" + entry("insert into t_@ values (1)"),
    "domain of a result": DOMAIN + function("enter_@()", "null", "d_@"),
    "domain default": "create domain d_@ as int default leave_@(); create table t_@ (n d_@);" + entry("insert into t_@ default values"),
    "array of a domain": DOMAIN + entry("perform ('{' || random()::int || '}')::_d_@"),
    "column definition list": DOMAIN + """create view v_@ as select count(*) from jsonb_to_record('{"a": 1}') r (a d_@);""" + entry("perform from v_@"),
    "partition key": "create function key_@(int) returns int language plpgsql immutable as 'begin return leave_@(); end';"
    "create table parent_@ (n int) partition by list (key_@(n)); create table t_@ partition of parent_@ for values in (1);"
    + entry("insert into t_@ values (1)"),
    "strings with escapes": r"""set local check_function_bodies = off; create function enter_@() returns int language plpgsql
        set standard_conforming_strings = off as $$begin perform 'it\'s'; perform leave_@(); perform 'it\'s'; return 1; end$$;""",
    "aggregate": BINARY + "create aggregate a_@ (int) (sfunc = binary_@, stype = int);" + entry("perform a_@(1)"),
    "partition": "create table parent_@ (n int) partition by list (n); create table t_@ partition of parent_@ default; insert into t_@ values (1);"
    + TRIGGER + entry("update parent_@ set n = 1"),
    "foreign key cascade": "create table parent_@ (n int primary key); create table t_@ (n int references parent_@ on update cascade);"
    "insert into parent_@ values (1); insert into t_@ values (1);" + TRIGGER + entry("update parent_@ set n = -n"),
    # These may affect the classification of every function, so they have a database of their own.
    "operator": "create schema s_@;" + BINARY + "create operator s_@.### (leftarg = int, rightarg = int, function = binary_@);"
    + entry("perform 1 operator(s_@.###) 2"),
    "operator with a built-in name": "create type e_@ as enum ('a');" + function("plus_@(e_@, int)", "perform leave_@()")
    + "create operator + (leftarg = e_@, rightarg = int, function = plus_@); create table t_@ as select 'a'::e_@ e;" + entry("perform e + 1 from t_@"),
    "function with a built-in name": TABLE + function("sign(t_@)", "perform leave_@()") + entry("perform sign(t) from t_@ t"),
    "keyword as a name": "create schema s_@;" + function("s_@.atomic()", "perform leave_@()")
    + "create function enter_@() returns int language sql as 'select s_@.atomic()';",
    "negator": NEGATOR + entry("perform not (row(1)::c_@ === row(1)::c_@)"),
    "negator in a view": NEGATOR + "create view v_@ as select not (row(1)::c_@ === row(1)::c_@) n;" + entry("perform n from v_@"),
    "operator in an assignment": function("unary_@(int)", "perform leave_@()") + "create schema s_@;"
    "create operator s_@.!! (rightarg = int, function = unary_@);"
    "create function enter_@() returns int language plpgsql set search_path = s_@, public as 'declare n int; begin n:=!!1; return n; end';",
    "attribute of a parameter": function("unary_@(int)", "perform leave_@()")
    + "create function middle_@(int) returns int language sql as 'select $1.unary_@';" + entry("perform middle_@(1)"),
    "column of a materialized view": DOMAIN + "create materialized view m_@ as select 1::d_@ n with no data;"
    + entry("declare x m_@.n%type; begin x := 2; end"),
    "cast": CAST + ";" + entry("perform 1::c_@"),
    "cast in an assignment": CAST + " as assignment; create table t_@ (c c_@);" + entry("insert into t_@ values (1)"),
}
if not HAS_ESCAPE_STRINGS:
    del PATHS["strings with escapes"]
OVERLOADING = list(PATHS)[list(PATHS).index("operator"):]
CASES = [(path, state) for path in PATHS for state in ("setting", "lock")] + [("nested call", state) for state in list(STATES)[2:]]
COMMON = """
    alter default privileges grant all on tables to public;
    alter default privileges grant all on schemas to public;
    create schema other;""" + function("harmless()", "null")
NUMBERS = itertools.count(len(CASES))


def definitions(sql, state, number):
    return (function("leave_@()", STATES[state][0]) + sql).replace("@", str(number))


def database_of(path):
    return "overloading" if path in OVERLOADING else "postgres"


@pytest.fixture(scope="module")
def postgres(program):
    with running_postgres("autovacuum=off", "search_path=public,other", "shared_preload_libraries=pg_stat_statements") as server:
        server.sql("create role clerk; create role joe login in role clerk; create role ann login; create extension pg_stat_statements")
        for database in ("overloading", "restricted"):
            server.sql(f"create database {database}")
        for database in ("postgres", "overloading", "restricted"):
            server.sql(COMMON, database)
            server.sql("".join(definitions(PATHS[path], state, number) for number, (path, state) in enumerate(CASES) if database_of(path) == database),
                       database)
        yield server


@pytest.fixture(scope="module")
def relay(postgres):
    with contextlib.closing(Relay([types.SimpleNamespace(name="postgres", port=postgres.port)])) as relay:
        yield relay


@contextlib.contextmanager
def running_pooler(relay, **settings):
    [proxy] = relay.proxies.values()
    server = f"host=127.0.0.1 port={proxy.port}"
    databases = {"*": server, "alias": f"{server} dbname=postgres", "sessions": f"{server} dbname=postgres pool_mode=session"}
    users = "".join(f'"{name}" ""\n' for name in ("postgres", "joe", "ann"))
    with open_folder() as directory:
        pooler = Pooler(directory, databases, users, **{"pool_mode": "transaction", "default_pool_size": 1, "server_tls_sslmode": "disable", **settings})
        try:
            yield pooler.start()
        finally:
            pooler.stop_and_check()


@pytest.fixture
def pooler(relay):
    with running_pooler(relay) as pooler:
        yield pooler


def has(client, state):
    return client.value(f"select {STATES[state][1]}") == "t"


def assert_state_stays(caller, others, call, state="setting"):
    caller.sql(call)
    assert not any(has(other, state) for other in others), "another client has the state"
    assert has(caller, state), "the caller has lost the state"


@pytest.fixture(scope="module")
def informed_pooler(relay):
    """A pooler that has seen a call of each function of CASES, and has read the catalog since."""
    with running_pooler(relay) as pooler:
        for database in ("overloading", "postgres"):
            with Wire(pooler.port, "joe", database) as client:
                calls = [f"enter_{number}()" for number, (path, _) in enumerate(CASES) if database_of(path) == database]
                for first in range(0, len(calls), 5):
                    client.sql(f"select {', '.join(calls[first:first + 5])} where false")
        yield pooler


@pytest.mark.parametrize("path, state", CASES)
def test_state_stays_with_the_caller(relay, informed_pooler, path, state):
    with Wire(informed_pooler.port, "joe") as client:
        wait_unchecked(relay, client, "select harmless()")
    for _ in range(2):
        with Wire(informed_pooler.port, "joe", database_of(path)) as caller, Wire(informed_pooler.port, "joe", database_of(path)) as other:
            assert_state_stays(caller, [other], f"select enter_{CASES.index((path, state))}()", state)


@pytest.mark.parametrize("state", STATES)
def test_state_ends_with_a_caller_that_leaves_during_the_check(postgres, pooler, state):
    """A custom parameter reached the next client if the caller left while the pooler read the function's definition."""
    for _ in range(5):
        number = next(NUMBERS)
        postgres.sql(definitions(entry("perform leave_@()"), state, number).replace("app.tenant", f"app.tenant_{number}"))
        with Wire(pooler.port, "joe") as other:
            with Wire(pooler.port, "joe") as caller:
                caller.sql(f"select enter_{number}()")
            assert other.value(f"select {STATES[state][1]}".replace("app.tenant", f"app.tenant_{number}")) != "t"


def create_objects(postgres, sql):
    number = next(NUMBERS)
    postgres.sql(definitions(sql, "setting", number))
    return number


@pytest.mark.parametrize("statements", [("select harmless()", "update t_@ set n = 1"), ("update t_@ set n = 1", "select harmless()"),
                                        ("select harmless()", "truncate parent_@ cascade")], ids=["after", "before", "cascade"])
def test_a_call_extends_the_check_to_the_triggers_of_its_transaction(postgres, relay, pooler, statements):
    number = create_objects(postgres, TABLE + TRIGGER + "create table parent_@ (n int primary key); create table child_@ (n int references parent_@);"
                            "create trigger t before truncate on child_@ execute function fire_@();")
    for _ in range(2):
        with Wire(pooler.port, "joe") as caller, Wire(pooler.port, "joe") as other:
            wait_unchecked(relay, caller, "select harmless()")
            for sql in ("begin", *statements):
                caller.sql(sql.replace("@", str(number)))
            assert_state_stays(caller, [other], "commit")


def test_a_call_extends_the_check_to_the_event_triggers_of_its_transaction(postgres, relay, pooler):
    postgres.sql("create database events")
    postgres.sql(COMMON + definitions("""create function fire() returns event_trigger language plpgsql as 'begin perform leave_@(); end';
        create event trigger dropping on ddl_command_start when tag in ('DROP TABLE') execute function fire()""", "setting", 0), "events")
    for _ in range(2):
        with Wire(pooler.port, "joe", "events") as caller, Wire(pooler.port, "joe", "events") as other:
            wait_unchecked(relay, caller, "select harmless()")
            for sql in ("begin", "select harmless()", "drop table if exists missing"):
                caller.sql(sql)
            assert_state_stays(caller, [other], "commit")


def test_definitions_do_not_depend_on_the_strings_of_the_first_caller(postgres, relay, pooler):
    call = f"select enter_{create_objects(postgres, PATHS['view'])}()"
    with Wire(pooler.port, "joe") as first, Wire(pooler.port, "joe") as caller, Wire(pooler.port, "joe") as other:
        first.sql(f"set standard_conforming_strings = {not HAS_ESCAPE_STRINGS}")
        first.sql(f"{call} where false")
        wait_unchecked(relay, caller, "select harmless()")
        assert_state_stays(caller, [other], call)


def test_names_of_columns_pin_no_client(postgres, relay, pooler):
    number = create_objects(postgres, "create table t_@ (load int, cluster int, sample_@ int);" + function("sample_@()", "perform setseed(0)")
                            + entry("perform case when load > 0 then load else cluster end, sample_@ from t_@"))
    with Wire(pooler.port, "joe") as caller, Wire(pooler.port, "joe") as other:
        wait_unchecked(relay, caller, f"select enter_{number}()")
        assert caller.value("select pg_backend_pid()") == other.value("select pg_backend_pid()")


# Objects that reach leave_@(), and a statement that uses them without naming a function.
UNNAMED = {
    "trigger": (TABLE + TRIGGER, "update t_@ set n = 1"),
    "view": ("create view v_@ as select leave_@() n", "table v_@"),
    "policy": (TABLE + POLICY, "table t_@"),
    "default": ("create table t_@ (n int default leave_@())", "insert into t_@ default values"),
    "domain": (DOMAIN, "select 1::d_@"),
    "cast": (CAST, "select 1::c_@"),
    "operator": (BINARY + "create operator ### (leftarg = int, rightarg = int, function = binary_@)", "select 1 ### 2"),
    "built-in name": (TABLE + function("sign(t_@)", "perform leave_@()"), "select sign(t) from t_@ t"),
    "attribute": (TABLE + function("field_@(t_@)", "perform leave_@()"), "select t.field_@ from t_@ t"),
}


@pytest.fixture
def database(postgres):
    """One in which nothing leaves state."""
    name = f"empty_{next(NUMBERS)}"
    postgres.sql(f"create database {name}")
    postgres.sql(COMMON, name)
    return name


@pytest.mark.parametrize("path", UNNAMED)
def test_state_of_an_unnamed_call_stays_with_its_client(postgres, relay, pooler, database, path):
    """First directly after the DDL, and then with a catalog that is known."""
    objects, sql = (each.replace("@", "0") for each in UNNAMED[path])
    with Wire(pooler.port, "postgres", database) as owner, Wire(pooler.port, "joe", database) as other:
        for state in ("custom", "lock", "setting"):
            with Wire(pooler.port, "joe", database) as caller:
                wait_unchecked(relay, caller, "select 1")
                owner.sql(definitions(objects if state == "custom" else "", state, 0))
                if state != "custom":
                    wait_unchecked(relay, caller, "select 1")
                caller.sql(sql)
                if state == "lock":  # it keeps the only connection, so the pool opens another
                    assert has(caller, state) and not has(other, state)
                else:
                    assert not has(other, state) and has(caller, state)


def test_names_of_parameters_are_found_in_views_and_trigger_arguments(postgres, pooler, database):
    postgres.sql(function("fire()", "perform set_config(tg_argv[1], 'a', false)", "trigger") + """create table t (n int);
        create trigger t before insert on t for each row execute function fire('x', 'app.by_trigger');
        create view v as select set_config('app.by_view', 'a', false)""", database)
    with Wire(pooler.port, "joe", database) as caller, Wire(pooler.port, "joe", database) as other:
        for sql, name in (("table v", "app.by_view"), ("insert into t values (1)", "app.by_trigger")):
            caller.sql(sql)
            assert [each.value(f"select coalesce(current_setting('{name}', true), '')") for each in (other, caller)] == ["", "a"]


def test_defining_a_function_pins_no_client(pooler, database):
    with Wire(pooler.port, "postgres", database) as owner, Wire(pooler.port, "postgres", database) as other:
        owner.sql(function("seed()", "perform setseed(0)"))
        assert owner.value("select pg_backend_pid()") == other.value("select pg_backend_pid()")


def test_a_harmless_trigger_needs_no_check(postgres, relay, pooler):
    number = create_objects(postgres, TABLE + function("fire_@()", "null", "trigger")
                            + "create trigger t before update on t_@ for each row execute function fire_@()")
    with Wire(pooler.port, "joe") as caller:
        wait_unchecked(relay, caller, f"update t_{number} set n = 1")


@pytest.mark.parametrize("form", ["select {}", "do $$begin perform {}; end$$", "select enter_@()", "table v_@"])
@pytest.mark.parametrize("call", ["pg_create_physical_replication_slot('slot_@', false, true)", "pg_replication_origin_session_setup('origin_@')"])
def test_a_resource_pins_its_client_and_ends_with_it(postgres, pooler, form, call):
    number = create_objects(postgres, f"select pg_replication_origin_create('origin_@'); create view v_@ as select {call}::text c;" + entry(f"perform {call}"))
    with Wire(pooler.port) as caller, Wire(pooler.port) as other:
        caller.sql(form.format(call).replace("@", str(number)))
        backend = caller.value("select pg_backend_pid()")
        assert other.value("select pg_backend_pid()") != backend
    wait_until("the backend exits", 30, lambda: not postgres.sql(f"select 1 from pg_stat_activity where pid = {backend}"))


def test_the_number_of_parameters_is_limited(pooler):
    with Wire(pooler.port, "joe") as caller, Wire(pooler.port, "joe") as other:
        caller.sql(";".join(f"set app.p{number} = {number}" for number in range(2000)))
        with pytest.raises(Failed, match="54000"):
            caller.sql("set app.one_more = 1")
        caller.sql("set app.p0 = changed; select harmless()")
        assert other.value("select coalesce(current_setting('app.p1999', true), '')") == ""
        assert caller.value("select current_setting('app.p0') || current_setting('app.p1999')") == "changed1999"


def test_one_new_table_causes_one_read_of_the_catalog(relay, database):
    with running_pooler(relay, workers=1, default_pool_size=5) as pooler, contextlib.ExitStack() as stack:
        owner, *clients = (stack.enter_context(Wire(pooler.port, "postgres", database)) for _ in range(5))
        wait_unchecked(relay, owner, "select harmless()")
        for client in clients:
            client.sql("begin; select harmless()")
        recording = relay.arm(number=0)
        owner.sql("create table one_more (n int)")
        for client in clients:
            client.send(query("commit"))
        for client in clients:
            client.rows()
        wait_until("the catalog is read", 30, lambda: any(b"WITH v AS" in message.sql for message in recording.passed))
        relay.disarm()
        assert sum(b"WITH v AS" in message.sql for message in recording.passed) == 1


# A definition of enter_@() that leaves no state, and the DDL after which it does.
CHANGES = {
    "function": (entry("null"), entry("perform leave_@()")),
    "called function": (function("middle_@()", "null") + entry("perform middle_@()"), function("middle_@()", "perform leave_@()")),
    "new overload": (function("other.enter_@()", "null"), entry("perform leave_@()")),
    "renamed function": (function("other.middle_@()", "null") + entry("perform middle_@()"),
                         "drop function other.middle_@(); alter function leave_@ rename to middle_@"),
    "new trigger": (TABLE + FIRE + UPDATE, "create trigger t before update on t_@ for each row execute function fire_@()"),
    "view": ("create view v_@ as select 1 n;" + entry("perform n from v_@"), "create or replace view v_@ as select leave_@() n"),
    "column default": ("create table t_@ (n int);" + entry("insert into t_@ default values"), "alter table t_@ alter n set default leave_@()"),
    "new policy": (TABLE + entry("perform from t_@"), POLICY),
    "new partition": (TABLE + TRIGGER + "create table parent_@ (n int not null) partition by list (n);" + entry("update parent_@ set n = 1"),
                      "alter table parent_@ attach partition t_@ default"),
    "new negator": (EQUALITY + "create view v_@ as select not (row(1)::c_@ === row(1)::c_@) n;" + entry("perform n from v_@"), INEQUALITY),
}


def prepare_change(postgres, change="function", state="setting"):
    """Creates the first definition. Returns the call and the DDL."""
    number = next(NUMBERS)
    postgres.sql(definitions(CHANGES[change][0], state, number))
    return f"select enter_{number}()", CHANGES[change][1].replace("@", str(number))


def in_block(client, ddl):
    for sql in ("begin", ddl, "commit"):
        client.sql(sql)


# The entry and the way in which the DDL is sent. Its user, and therefore its pool, is never that of the callers.
ROUTES = {
    "simple query": ("postgres", Wire.sql),
    "extended protocol": ("postgres", lambda client, ddl: client.rows(parse("", ddl), bind(""), execute(), SYNC)),
    "block": ("postgres", in_block),
    "DO": ("postgres", lambda client, ddl: client.sql(f"do $do$ begin execute $ddl${ddl}$ddl$; end $do$")),
    "another entry": ("alias", Wire.sql),
    "session mode": ("sessions", Wire.sql),
    "block in session mode": ("sessions", in_block),
}


@pytest.mark.parametrize("change, route", [("function", route) for route in ROUTES] + [("new trigger", "simple query"), ("view", "simple query")])
def test_ddl_through_the_pooler_takes_effect_at_once(postgres, relay, change, route):
    call, ddl = prepare_change(postgres, change)
    database, send = ROUTES[route]
    with running_pooler(relay, workers=2, default_pool_size=2) as pooler, contextlib.ExitStack() as stack:
        clients = [stack.enter_context(Wire(pooler.port, "joe")) for _ in range(4)]  # on both workers
        administrator = stack.enter_context(Wire(pooler.port, "postgres", database))
        for client in clients:
            wait_unchecked(relay, client, call)
        send(administrator, ddl)
        for number, caller in enumerate(clients):
            assert_state_stays(caller, clients[number + 1:], call)


def test_a_redefinition_that_is_rolled_back_can_leave_a_lock(postgres, relay, pooler):
    call, ddl = prepare_change(postgres, state="lock")
    with Wire(pooler.port) as caller, Wire(pooler.port) as other:
        wait_unchecked(relay, caller, call)
        for sql in ("begin", ddl, call):
            caller.sql(sql)
        assert_state_stays(caller, [other], "rollback", "lock")


def test_a_harmless_definition_that_is_rolled_back_is_not_remembered(postgres, relay, pooler):
    call, ddl = prepare_change(postgres)
    postgres.sql(ddl)
    with Wire(pooler.port) as caller, Wire(pooler.port) as other:
        for sql in ("begin", function(call.removeprefix("select "), "null"), call, call, "rollback"):
            caller.sql(sql)
        wait_unchecked(relay, caller, "select harmless()")
        assert_state_stays(caller, [other], call)


@pytest.mark.parametrize("change", CHANGES)
def test_direct_ddl_is_noticed(postgres, relay, pooler, change):
    call, ddl = prepare_change(postgres, change)
    with Wire(pooler.port, "joe") as caller, Wire(pooler.port, "joe") as other:
        wait_unchecked(relay, caller, call)
        postgres.sql(ddl)
        wait_until("calls are checked again", 30, lambda: measure(relay, caller, {call: query(call)}).checks)
        wait_unchecked(relay, other, "select harmless()")
        assert_state_stays(caller, [other], call)


def test_unrelated_ddl_closes_no_connection(postgres, relay, pooler):
    call, _ = prepare_change(postgres, "new trigger")
    with Wire(pooler.port, "joe") as caller, psycopg.connect(host=postgres.folder, port=postgres.port, user="postgres", autocommit=True) as direct:
        wait_unchecked(relay, caller, call)
        backend = caller.value("select pg_backend_pid()")
        direct.execute("create temp table scratch (n serial primary key); create temp view scratch_view as table scratch; analyze")
        direct.execute("create table unrelated (n int default 1 check (n > 0));" + function("unrelated()", "set work_mem = '9MB'"))
        polls = []
        wait_until("three catalog queries", 30, lambda: polls.append(measure(relay, caller, {call: query(call)}, 20).catalog_queries) or sum(polls) >= 3,
                   every=0)
        wait_unchecked(relay, caller, call)
        assert caller.value("select pg_backend_pid()") == backend


@pytest.mark.parametrize("catalog", ["pg_trigger", "pg_rewrite", "pg_proc"])
def test_calls_are_checked_while_the_catalog_is_unreadable(postgres, pooler, catalog):
    number = next(NUMBERS)
    postgres.sql(definitions(PATHS["updatable view"], "setting", number) + f"revoke select on {catalog} from public", "restricted")
    try:
        with Wire(pooler.port, "joe", "restricted") as other:
            def call_and_compare():
                with Wire(pooler.port, "joe", "restricted") as caller:
                    assert_state_stays(caller, [other], f"select enter_{number}()")
                return True

            stays("the state stays with the caller", 0.7, call_and_compare)
        assert "is not PostgreSQL" not in pooler.logged()
    finally:
        postgres.sql(f"grant select on {catalog} to public", "restricted")


def despite_timeout(client, sql):
    """The client's own statement may exceed its statement_timeout of 1 ms. Any other error is raised."""
    for _ in range(1000):
        try:
            return client.sql(sql)
        except Failed as error:
            if error.sqlstate != "57014" or client.status != "I":
                raise
    raise AssertionError(f"{sql} always times out")


@pytest.mark.parametrize("source", ["SET", "startup", "role"])
@pytest.mark.parametrize("name, value, shown", [("statement_timeout", "1", "1ms"), ("jit_above_cost", "0", "0"), ("enable_seqscan", "off", "off")])
def test_internal_queries_do_not_depend_on_client_settings(postgres, relay, pooler, source, name, value, shown):
    call = f"select enter_{CASES.index(('view', 'setting'))}()"
    postgres.sql("alter role ann reset all; select pg_stat_statements_reset()")
    if source == "role":
        postgres.sql(f"alter role ann set {name} = {value}")
    with Wire(pooler.port, "ann", **({name: value} if source == "startup" else {})) as caller, Wire(pooler.port, "ann") as other:
        default = despite_timeout(other, f"show {name}")
        assert (default == [(shown,)]) == (source == "role")
        if source == "SET":
            caller.sql(f"set {name} = {value}")
        for _ in range(3):
            despite_timeout(caller, call)
            assert [despite_timeout(other, f"show {each}") for each in ("work_mem", name)] == [[("4MB",)], default]
            assert [despite_timeout(caller, f"show {each}") for each in ("work_mem", name)] == [[("5MB",)], [(shown,)]]
        if name == "statement_timeout":
            with pytest.raises(Failed, match="57014"):
                caller.sql("select pg_sleep(60)")
        else:
            wait_unchecked(relay, caller, "select harmless()")
    compiled = "select query from pg_stat_statements where userid = 'ann'::regrole and jit_functions > 0 and strpos(query, 'pg_catalog.') > 0"
    assert postgres.sql(compiled) == []
