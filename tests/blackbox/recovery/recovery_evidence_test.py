"""A client whose server is lost during a commit receives the true outcome or 08007, also if the SQL text does not show that the statement writes.

Every write stores its client's application_name. A deferred trigger holds the commit while the test has a lock on the table `gate`.
"""
import contextlib
import subprocess

import psycopg
import pytest

from harness.lossy_cluster import lossy_cluster
from harness.pooler import BIN, console
from harness.proxy import TO_POOLER
from harness.server_traffic import wait_unchecked
from harness.waiting import wait_until
from harness.wire import SYNC, Failed, bind, execute, parse, query

# In a read-only transaction, store() and store_once() raise no error.
SCHEMA = """
    create table gate ();
    create table writes (key text);
    create function pass_gate() returns trigger language plpgsql as $$begin
        if current_setting('synchronous_commit') <> 'remote_apply' then perform from gate; end if;
        return null;
    end$$;
    create constraint trigger pass_gate after insert on writes initially deferred for each row execute function pass_gate();
    create function store() returns text language plpgsql as $$begin
        insert into writes values (current_setting('application_name'));
        return 'stored';
    exception when others then
        return 'failed';
    end$$;
    create function store_once() returns text language plpgsql as $$begin
        if exists (select from writes where key = current_setting('application_name')) then return 'taken'; end if;
        insert into writes values (current_setting('application_name'));
        return 'stored';
    end$$;
    create function store_with_message() returns text language plpgsql as $$begin
        if false then raise exception 'Load not found'; end if;
        return store();
    end$$;
    create view storing as select store();
    create view storing_once as select store_once();
    create view outer_view as table storing;
    create function stable_store() returns text language sql stable as 'select store()';
    create view stable_view as select stable_store();
    create function sign(text) returns text language sql as 'select store()';
    create function store_number(int) returns text language sql as 'select store()';
    create function store_parameter(int) returns text language sql as 'select $1.store_number';
    create view parameter_view as select store_parameter(1);
    create table protected as select 'stored' answer;
    alter table protected enable row level security;
    create policy storing on protected using (store() = 'stored');
    create function operate(int, int) returns text language sql as 'select store()';
    create operator ### (leftarg = int, rightarg = int, function = operate);
    create type answer as enum ('stored', 'failed');
    create function to_answer(int) returns answer language sql as 'select store()::answer';
    create cast (int as answer) with function to_answer(int);
    create domain checked as text check (store() = 'stored');
    create schema other;
    create table shadowed as select 'plain' answer;
    create view other.shadowed as select store();

    create table plain (id serial primary key, parent int references plain, note text default store() check (note <> ''), at timestamptz default now());
    insert into plain (note) values ('plain');
    create trigger pass_gate after insert or update on plain for each row execute function pass_gate();
    create table parts (id int, note text) partition by list (id);
    create table part partition of parts default;
    insert into parts values (1, 'plain');
    create view plain_view as select upper(note) from plain;
    create function read_plain() returns text language plpgsql as 'begin return (select note from plain); end';
    create table audit_log as select 'plain' login;
    create function audit_log() returns trigger language plpgsql as 'begin perform store(); return null; end';
    create function login(text, text) returns text language sql as 'select store()';
    create table notes (note text);
    create table live as select generate_series(1, 5) n;
    create table archive (n int);

    create role app login password 'secret';
    create role forged login password 'secret';
    alter role forged set pgdba.term = 999999;
    alter role forged set pgdba.starts = 'forged:3';
    grant usage on schema other to public;
    grant all on all tables in schema public, other to public"""
NAMED = {"function": "select store()", "conditional function": "select store_once()", "STABLE function": "select stable_store()"}
HIDDEN = {"view": "select * from storing", "conditional view": "table storing_once", "nested view": "select * from outer_view",
          "STABLE view": "select * from stable_view", "built-in name": "select sign('a'::text)", "policy": "select * from protected",
          "operator": "select 1 ### 2", "cast": "select 1::answer", "domain": "select 'stored'::checked",
          "array of a domain": "select ('{stored}'::_checked)[1]", "attribute": "select g.store_number from generate_series(1, 1) g",
          "other schema": "select * from other.shadowed", "attribute of a parameter": "table parameter_view"}
READS = {"select note from plain": "plain", "select p.note from plain p join parts using (id) where id + 1 = 2 and at <= now()": "plain",
         "select count(*)::text from plain": "1", "table plain_view": "PLAIN", "select read_plain()": "plain",
         "select a.login as execute from public.audit_log a, plain tablesample system (100)": "plain"}
TRACKING = ["catalog", "functions", "text", "server"]
DATABASES = {"postgres": "role=primary", **{tracking: f"dbname=postgres role=primary session_tracking={tracking}" for tracking in TRACKING[1:] + ["off"]}}


def entry_of(tracking):
    return "postgres" if tracking == "catalog" else tracking


def connect_directly(lossy, node=None):
    return psycopg.connect(lossy.cluster.endpoints.conninfo([(node or lossy.cluster.primary()).port]), autocommit=True)


@pytest.fixture(scope="module")
def lossy(program):
    with lossy_cluster() as lossy:
        with connect_directly(lossy) as direct:
            direct.execute(SCHEMA)
        yield lossy


@pytest.fixture
def direct(lossy):
    with contextlib.closing(connect_directly(lossy)) as direct:
        direct.execute("delete from writes")
        yield direct


@pytest.fixture
def pooler(lossy, direct):
    with lossy.pooler(DATABASES, roles=["app", "forged"], transaction_recovery="retry", default_pool_size=50, workers=1) as pooler:
        yield pooler


@pytest.fixture
def connect(pooler):
    with contextlib.ExitStack() as stack:
        yield lambda name, tracking="catalog", user="app", **more: stack.enter_context(
            pooler.wire(database=entry_of(tracking), user=user, application_name=name, seconds=90, **more))


def start(client, sql, form):
    """Sends everything up to the message that commits."""
    if form == "block":
        client.sql("begin")
        assert client.value(sql) == "stored"
    client.send({"simple": query(sql), "extended": parse("", sql) + bind("") + execute() + SYNC, "block": query("commit")}[form])
    return client


def answer_of(client):
    """The first value, "success" if there is none, or the SQLSTATE."""
    try:
        return (client.rows() or [("success",)])[0][0]
    except Failed as error:
        return error.sqlstate


def wait_for(node, event, count):
    waiting = f"select count(*) from pg_stat_activity where wait_event = '{event}'"
    wait_until(f"{count} backends wait for {event}", 60, lambda: node.sql(waiting)[0] == str(count))


def results_of(lossy, clients):
    """The answer of each client and the number of its rows."""
    answers = {name: answer_of(client) for name, client in clients.items()}
    with connect_directly(lossy) as direct:
        rows = dict(direct.execute("select key, count(*) from writes group by key").fetchall())
    return {name: (answer, rows.get(name, 0)) for name, answer in answers.items()}


def expected_result(has_id, form, committed):
    if not has_id:
        return "08007", int(committed)
    if form == "block":
        return ("success", 1) if committed else ("40001", 0)
    return "stored", 1


def assert_results(results, expected):
    wrong = [f"{name}: {result} instead of {expected[name]}" for name, result in results.items() if result != expected[name]]
    assert not wrong, "\n".join(wrong)


def lose_commits(lossy, direct, clients, committed):
    """Cuts the server connections while the commits wait at the gate. Then lets them finish, or aborts them."""
    primary = lossy.cluster.primary()
    wait_for(primary, "relation", len(clients))
    backends = [pid for (pid,) in direct.execute("select pid from pg_locks where not granted")]
    lossy.relay.disconnect()
    if committed:
        direct.execute("commit")
    else:
        direct.execute("select pg_terminate_backend(pid) from unnest(%s::int[]) pid", [backends])
    wait_until("the backends exit", 60, lambda: primary.sql(f"select count(*) from pg_stat_activity where pid = any(array{backends})")[0] == "0")
    if not committed:
        direct.execute("commit")


@pytest.mark.parametrize("committed", [True, False], ids=["committed", "aborted"])
@pytest.mark.parametrize("tracking", TRACKING)
def test_lost_commit(lossy, direct, connect, tracking, committed):
    """Each statement takes one of the forms, a different one under the next value of session_tracking."""
    direct.execute("begin; lock gate")
    clients, expected = {}, {}
    for number, (case, sql) in enumerate({**NAMED, **HIDDEN}.items(), TRACKING.index(tracking)):
        forms = ["simple", "extended", "block"]
        for form in forms if tracking == "catalog" else [forms[number % 3]]:
            name = f"{case}, {form}"
            clients[name] = start(connect(name, tracking), sql, form)
            expected[name] = expected_result(case in NAMED and tracking != "text", form, committed)
    lose_commits(lossy, direct, clients, committed)
    assert_results(results_of(lossy, clients), expected)


def test_nothing_is_repeated_without_session_tracking(lossy, direct, connect):
    direct.execute("begin; lock gate")
    clients = {"off": start(connect("off", "off"), "select * from storing", "simple")}
    lose_commits(lossy, direct, clients, committed=True)
    assert results_of(lossy, clients) == {"off": ("08007", 1)}


def test_reads_are_retried(lossy, direct, connect):
    """The triggers, defaults and constraints of a table do not run in a read."""
    clients = {(tracking, sql, form): connect("reader", tracking) for tracking in TRACKING for sql, form in zip(READS, ["simple", "extended"] * 3)}
    direct.execute("begin; lock plain")
    for (_, sql, form), client in clients.items():
        start(client, sql, form)
    lose_commits(lossy, direct, clients, committed=True)
    assert_results({key: answer_of(client) for key, client in clients.items()}, {key: READS[key[1]] for key in clients})


def test_the_commit_of_a_reading_block_succeeds(lossy, connect):
    client = connect("reader")
    for sql in ("begin", "select note from plain"):
        client.sql(sql)
    cut = lossy.relay.arm(TO_POOLER, when=lambda message: message.body == b"COMMIT\0")
    assert client.sql("commit") == [] and cut.fired


def test_words_in_data_are_not_session_state(lossy, direct, pooler, connect):
    idle = connect("idle")
    idle.sql(r"insert into notes values ('D:\'), ('park; load the van')")
    idle.sql("select 1")
    assert console(pooler, "show pins") == []
    direct.execute("begin; lock notes, writes")
    statements = [f"insert into notes values ('{note}') returning 'stored'" for note in ("about pg_temp", "C:;D:\\", "pg_advisory_lock(1)", "; listen x")]
    clients = {sql: start(connect("writer"), sql, "simple") for sql in [*statements, "select store_with_message()"]}
    lose_commits(lossy, direct, clients, committed=False)
    assert_results({sql: answer_of(client) for sql, client in clients.items()}, dict.fromkeys(clients, "stored"))
    assert idle.value("select count(*) from notes") == "6"


def cut_response(lossy, sql, kind="T", **options):
    """Cuts in place of a response to this query. PostgreSQL sends the first one only after an autocommit query has committed."""
    links = set()

    def is_response(message):
        if message.sql == sql.encode():
            links.add(message.link)
        return message.link in links and (message.direction, message.kind) == (TO_POOLER, kind)

    return lossy.relay.arm(when=is_response, **options)


@pytest.mark.parametrize("kind", ["D", "C"])
def test_a_hidden_write_that_is_partly_answered_is_not_reported_as_failed(lossy, connect, kind):
    client = connect("partly")
    cut = cut_response(lossy, "table storing", kind)
    assert results_of(lossy, {"partly": start(client, "table storing", "simple")}) == {"partly": ("08007", 1)} and cut.fired


FUNCTION = "create function changing() returns text language sql as 'select store()'; create view changed as select changing();"
# The objects, a statement that writes through them, and the DDL after which it no longer does.
CHANGES = {
    "function replaced": (FUNCTION, "table changed", "create or replace function changing() returns text language sql as $$select 'harmless'$$"),
    "view replaced": (FUNCTION, "table changed", "create or replace view changed as select 'harmless'::text changing"),
    "table in place of a view": (FUNCTION, "table changed", "drop view changed; create table changed as select 'harmless'"),
    "older table renamed": (FUNCTION + "create table older as select 'harmless'", "table changed", "drop view changed; alter table older rename to changed"),
    "view dropped that hid a table": ("create view plain as select store()", "select * from plain", "drop view plain"),
    "policy dropped": ("create table changed as select 'stored'; alter table changed enable row level security;"
                       "create policy p on changed using (true); create policy q on changed as restrictive using (store() = 'stored')",
                       "table changed", "drop policy q on changed"),
    "function with a built-in name dropped": ("create function abs(text) returns text language sql as 'select store()'", "select abs('1')",
                                              "drop function abs(text)"),
    "operator dropped": ("create operator ^ (leftarg = int, rightarg = int, function = operate)", "select 1 ^ 2", "drop operator ^ (int, int)"),
}


@pytest.mark.parametrize("change", CHANGES)
def test_a_definition_that_changed_after_the_transaction_is_no_evidence(lossy, direct, request, change):
    objects, sql, ddl = CHANGES[change]
    direct.execute(f"create schema changes; set search_path = changes, public; {objects};"
                   "grant usage on schema changes to public; grant all on all tables in schema changes to public")
    request.addfinalizer(lambda: direct.execute("drop schema changes cascade"))
    client = request.getfixturevalue("connect")("changed", search_path="changes,public")
    cut = cut_response(lossy, sql, before_close=lambda: direct.execute(f"{ddl}; grant all on all tables in schema changes to public"))
    assert results_of(lossy, {"changed": start(client, sql, "simple")}) == {"changed": ("08007", 1)}
    cut.wait()


def test_versions_that_lack_ddl_through_the_pooler_are_no_evidence(lossy, direct, request):
    """The policy exists only between two catalog queries, because its transaction is followed at once by the statement."""
    sql = "table unread"
    direct.execute("create table unread as select 'stored' answer; alter table unread enable row level security; alter table unread owner to app;"
                   "alter table unread force row level security")
    request.addfinalizer(lambda: direct.execute("drop table unread"))
    client = request.getfixturevalue("connect")("unread")
    cut = cut_response(lossy, sql, before_close=lambda: direct.execute("drop policy storing on unread"))
    client.sql("create policy storing on unread using (store() = 'stored')")
    assert results_of(lossy, {"unread": start(client, sql, "simple")}) == {"unread": ("08007", 1)}
    cut.wait()


@pytest.mark.parametrize("kind", ["T", "C"])
@pytest.mark.parametrize("form", ["simple", "extended"])
def test_a_repeated_read_never_commits_a_write(lossy, direct, request, form, kind):
    """The view begins to write after the pooler has gathered its evidence. A gap in the evidence would have the same effect."""
    sql = "table turning"
    direct.execute("create view turning as select 'stored'::text answer; grant select on turning to public")
    request.addfinalizer(lambda: direct.execute("drop view turning"))
    client = request.getfixturevalue("connect")("turning")
    if kind == "C":  # the client has received rows by then
        client.sql("set pgdba.transaction_recovery = replay")
    sent = []

    def redefines_before_repetition(message):
        if sql.encode() in message.body and message.direction != TO_POOLER:
            sent.append(message)
            if len(sent) == 2:
                direct.execute("create or replace view turning as select store() answer")
        return len(sent) == 1 and (message.direction, message.kind) == (TO_POOLER, {"simple": kind, "extended": kind.replace("T", "1")}[form])

    cut = lossy.relay.arm(when=redefines_before_repetition, before_close=lambda: lossy.relay.arm(when=redefines_before_repetition, number=0))
    assert results_of(lossy, {"turning": start(client, sql, form)}) == {"turning": ("08007", 0)} and cut.fired and len(sent) == 2
    lossy.relay.disarm()


def test_no_repeated_read_of_a_pipeline_commits_a_write(lossy, direct, request):
    """Only the first transaction was checked."""
    direct.execute("create view second as select 'stored'::text answer; grant select on second to public")
    request.addfinalizer(lambda: direct.execute("drop view second"))
    client = request.getfixturevalue("connect")("second")
    sent = []

    def redefines_before_repetition(message):
        if b"table second" in message.body and message.direction != TO_POOLER:
            sent.append(message)
            if len(sent) == 2:
                direct.execute("create or replace view second as select store() answer")
        return len(sent) == 1 and message.direction == TO_POOLER

    cut = lossy.relay.arm(when=redefines_before_repetition, before_close=lambda: lossy.relay.arm(when=redefines_before_repetition, number=0))
    client.send(query("select 'first'") + query("table second"))
    assert answer_of(client) == "first"
    assert results_of(lossy, {"second": client}) == {"second": ("08007", 0)} and cut.fired and len(sent) == 2
    lossy.relay.disarm()


@pytest.mark.parametrize("form", ["simple", "extended"])
def test_a_write_that_follows_repeated_reads_succeeds(lossy, connect, form):
    """The call, which the pooler was still holding, was counted against the reads."""
    client = connect("follows")
    cut = cut_response(lossy, "select 'first'", {"simple": "T", "extended": "1"}[form])
    batches = (query(sql) if form == "simple" else parse("", sql) + bind("") + execute() + SYNC for sql in ("select 'first'", "select 2", "select store()"))
    client.send(b"".join(batches))
    assert [answer_of(client), answer_of(client)] == ["first", "2"]
    assert results_of(lossy, {"follows": client}) == {"follows": ("stored", 1)} and cut.fired


def test_a_function_that_locks_rows_is_retried(lossy, direct, request):
    direct.execute("create function locks() returns text language plpgsql as $$begin perform from locked for key share; return 'locked'; end$$;"
                   "create table locked as select 1; grant all on locked to public")
    request.addfinalizer(lambda: direct.execute("drop function locks; drop table locked"))
    client = request.getfixturevalue("connect")("locks")
    cut = cut_response(lossy, "select locks()")
    assert answer_of(start(client, "select locks()", "simple")) == "locked" and cut.fired


def test_a_foreign_table_below_a_child_table_is_no_evidence(lossy, direct, request):
    direct.execute("""create schema family; create foreign data wrapper elsewhere; create server elsewhere foreign data wrapper elsewhere;
        create table family.parent (n int); create table family.child () inherits (family.parent);
        create foreign table family.grandchild () inherits (family.child) server elsewhere;
        grant usage on schema family to public; grant select on family.parent to public""")
    request.addfinalizer(lambda: direct.execute("drop schema family cascade; drop foreign data wrapper elsewhere cascade"))
    client, sql = request.getfixturevalue("connect")("family"), "select * from only family.parent"
    cut = cut_response(lossy, sql)
    assert answer_of(start(client, sql, "simple")) == "08007" and cut.fired


def test_an_effect_outside_the_transaction_is_not_repeated(lossy, direct, request):
    direct.execute("""create schema outside; set search_path = outside; create extension dblink;
        create function send() returns text language plpgsql as $$begin
            if false then perform outside.dblink_exec('select'); end if; return 'sent'; end$$;
        create function computed() returns text language plpgsql as $$begin execute 'select outside.se' || 'nd()'; return 'sent'; end$$;
        create function fire() returns trigger language plpgsql as 'begin perform outside.send(); return new; end';
        create table sending (n int); create trigger t before insert on sending for each row execute function fire();
        create view sent as select send(); create table local (n int);
        grant usage on schema outside to public; grant all on all tables in schema outside to public; reset search_path""")
    request.addfinalizer(lambda: direct.execute("drop schema outside cascade"))
    expected = {**dict.fromkeys(("select send()", "select computed()", "table sent", "insert into sending values (1)"), "08007"),
                "insert into local values (1)": "success"}
    answers = {}
    for sql in expected:
        client = request.getfixturevalue("connect")("outside", search_path="outside")
        client.sql("begin")
        cut = lossy.relay.arm(when=lambda message, sql=sql: message.sql == sql.encode())
        answers[sql] = answer_of(start(client, sql, "simple"))
        cut.wait()
    assert answers == expected


def test_the_cache_of_definitions_decides_no_outcome(lossy, direct, connect):
    """The pooler may have noticed the new definition. It then knows the transaction ID and reports the success, so the test tries again."""
    def call_after_ddl():
        direct.execute("delete from writes; create or replace function cached() returns text language sql as $$select 'harmless'$$")
        client = connect("cached")
        wait_unchecked(lossy.relay, client, "select cached()")
        direct.execute("create or replace function cached() returns text language sql as 'select store()'")
        cut = cut_response(lossy, "select cached()")
        result = results_of(lossy, {"cached": start(client, "select cached()", "simple")})["cached"]
        cut.wait()
        return result

    assert next((result for result in (call_after_ddl() for _ in range(10)) if result != ("stored", 1)), None) == ("08007", 1)


def test_crash(lossy, direct, pooler, connect):
    """Some commits have reached the replicas, which do not apply them yet. Others wait at the gate, and are lost with the primary."""
    cluster, primary, replicas = lossy.cluster, lossy.cluster.primary(), lossy.cluster.replicas()
    cases = [("function", "catalog", "app"), ("function", "catalog", "forged"), ("function", "text", "app"), ("conditional function", "text", "app"),
             ("view", "catalog", "app"), ("conditional view", "catalog", "app"), ("built-in name", "catalog", "app")]
    clients, expected = {}, {}

    def start_all(committed, **parameters):
        for case, tracking, user in cases:
            for form in ("simple", "block"):
                name = f"{case}, {tracking}, {user}, {form}, {committed}"
                clients[name] = start(connect(name, tracking, user, **parameters), {**NAMED, **HIDDEN}[case], form)
                expected[name] = expected_result(case in NAMED and tracking != "text", form, committed)

    for replica in replicas:
        replica.sql("select pg_wal_replay_pause()")
        wait_until("replay is paused", 30, lambda: replica.sql("select pg_get_wal_replay_pause_state()")[0] == "paused")
    start_all(True, synchronous_commit="remote_apply")
    wait_for(primary, "SyncRep", len(clients))
    position = primary.sql("select pg_current_wal_lsn()")[0]
    wait_until("the replicas have the commits", 30, lambda: primary.sql(f"select bool_and(flush_lsn >= '{position}') from pg_stat_replication")[0] == "t")
    direct.execute("begin; lock gate, plain")
    start_all(False)
    readers = {sql: start(connect("reader"), sql, "simple") for sql in READS}
    with subprocess.Popen([f"{BIN}/psql", "-X", "-q", "-f", "-", pooler.conninfo()], stdin=subprocess.PIPE, stderr=subprocess.DEVNULL) as psql:
        psql.stdin.write(b"begin;\ninsert into archive table live;\nselect from gate;\ncommit;\ntruncate live;\n")
        psql.stdin.close()
        wait_for(primary, "relation", 2 * len(cases) + len(readers) + 1)
        cluster.act("kill", primary.name)
        for replica in replicas:
            resume = "select case when pg_is_in_recovery() then pg_wal_replay_resume() end"  # a promotion also ends the pause
            wait_until("replay is resumed", 90, lambda: replica.sql(resume) is not None)
        results = results_of(lossy, clients) | {sql: answer_of(client) for sql, client in readers.items()}
    results["psql"] = (psql.returncode, cluster.primary().sql("select count(*) from live")[0])
    cluster.act("start", primary.name)
    cluster.wait_healthy()
    assert_results(results, {**expected, **READS, "psql": (2, "5")})
