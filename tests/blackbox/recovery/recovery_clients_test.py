"""Transaction recovery and the behavior of clients: those that ignore 40001, exit or read slowly, and those with role or database defaults."""
import contextlib
import signal
import subprocess
import time

import psycopg
import pytest

from harness.lossy_cluster import lossy_cluster
from harness.pooler import BIN, console
from harness.proxy import TO_POOLER, TO_SERVER
from harness.waiting import wait_until
from harness.wire import COPY_DONE, FLUSH, SYNC, Failed, bind, data, execute, parse, query

ROLES = ["app", "role_off", "role_replay", "role_listens", "forged"]
FORGED = {"pgdba.term": "999999", "pgdba.starts": "forged:3"}
SCHEMA = """
    create table writes (key text);
    grant all on writes to public;
    create function job(key text) returns text language sql as 'insert into writes values (key) returning key'"""
DEFAULTS = [
    "alter role role_off set pgdba.transaction_recovery = off",
    "alter role role_replay set pgdba.transaction_recovery = replay",
    "alter role role_listens set pgdba.restore_listen = on",
    "alter database database_off set pgdba.transaction_recovery = off",
    "alter role app in database database_off set pgdba.transaction_recovery = retry",
    "alter database database_listens set pgdba.restore_listen = on",
    *(f"alter {owner} set {name} = '{value}'" for owner in ("role forged", "database forged") for name, value in FORGED.items()),
]
OTHER_DATABASES = ["database_off", "database_listens", "forged"]
WRITE = "insert into writes values ('key')"


def connect_directly(lossy, database="postgres"):
    return psycopg.connect(lossy.cluster.endpoints.conninfo(read_write=True), dbname=database, autocommit=True)


@pytest.fixture(scope="module")
def lossy(program):
    with lossy_cluster() as lossy:
        with connect_directly(lossy, "template1") as direct:
            direct.execute(SCHEMA)
        with connect_directly(lossy) as direct:
            for sql in [SCHEMA, *(f"create role {role} login password 'secret'" for role in ROLES), *(f"create database {name}" for name in OTHER_DATABASES),
                        *DEFAULTS]:
                direct.execute(sql)
        yield lossy


@pytest.fixture
def direct(lossy):
    with contextlib.closing(connect_directly(lossy)) as direct:
        direct.execute("delete from writes")
        yield direct


@pytest.fixture
def pooler(request, lossy, direct):
    with lossy.pooler({"postgres": "role=primary", "*": "role=primary"}, getattr(request, "param", "relayed") == "relayed", ROLES,
                      transaction_recovery="retry", workers=1) as pooler:
        yield pooler


@pytest.fixture
def connect(pooler):
    with contextlib.ExitStack() as stack:
        yield lambda **parameters: stack.enter_context(pooler.wire(**parameters))


def extended(sql):
    return parse("", sql) + bind("") + execute() + SYNC


def answer_of(client, *requests):
    """Returns "success", the SQLSTATE of an error, or that of a fatal error with "and disconnected"."""
    client.send(*requests)
    client.status = ""
    try:
        client.finish()
    except Failed as error:
        if client.status:
            return error.sqlstate
        with pytest.raises(Failed):
            client.next()
        return f"{error.sqlstate} and disconnected"
    return "success"


def stored(direct):
    return [key for (key,) in direct.execute("select key from writes order by key collate \"C\"")]


def wait_for(lossy, condition, count):
    primary = lossy.cluster.primary()
    wait_until(f"{count} backends with {condition}", 60, lambda: primary.sql(f"select count(*) from pg_stat_activity where {condition}")[0] == str(count))


def begin_and_write(client):
    for sql in ("begin", "savepoint s", WRITE):
        client.sql(sql)
    return client


DISCONNECTED = "08006 and disconnected"
# What a client sends after it has received 40001 in a block, and the answers.
AFTER_THE_ERROR = {
    "COMMIT": [(query("commit"), DISCONNECTED)],
    "END in the extended protocol": [(extended("/* done */ end work"), DISCONNECTED)],
    "COMMIT AND CHAIN": [(query("commit and chain"), DISCONNECTED)],
    "COMMIT and a write": [(query(f"commit; {WRITE}"), DISCONNECTED)],
    "COMMIT and a write in a pipeline": [(extended("commit") + extended(WRITE), DISCONNECTED)],
    "COMMIT after another statement": [(query(WRITE), "25P02"), (query("commit"), DISCONNECTED)],
    "COMMIT after ROLLBACK TO": [(query("rollback to s"), "40001"), (query("commit"), DISCONNECTED)],
    "ROLLBACK": [(query("rollback"), "success"), (query("commit"), "success")],
    "ABORT in the extended protocol": [(extended("abort"), "success"), (query("select 1"), "success")],
    "COMMIT of a later failed transaction": [(query("rollback"), "success"), (query("begin; select 1 / 0"), "22012"), (query("commit"), "success")],
}


def test_commit_after_40001_disconnects_and_rollback_does_not(lossy, direct, connect):
    clients = {name: begin_and_write(connect()) for name in AFTER_THE_ERROR}
    lossy.relay.disconnect()
    assert {answer_of(client, query(WRITE)) for client in clients.values()} == {"40001"}
    answers = {name: [answer_of(clients[name], request) for request, _ in steps] for name, steps in AFTER_THE_ERROR.items()}
    assert answers == {name: [answer for _, answer in steps] for name, steps in AFTER_THE_ERROR.items()}
    assert stored(direct) == []


def test_psql_and_pg_restore_are_disconnected_instead_of_receiving_40001(lossy, direct, connect):
    """Only the name in the startup packet counts."""
    clients, expected = [], []
    for startup, later, answer in [("psql", "psql", DISCONNECTED), ("pg_restore", "pg_restore", DISCONNECTED), ("psql", "report", DISCONNECTED),
                                   ("report", "psql", "40001")]:
        in_block, at_commit, in_autocommit = group = [connect(application_name=startup) for _ in range(3)]
        for client in group:
            client.sql(f"set application_name = {later}")
        in_autocommit.send(query("copy writes from stdin"))
        in_autocommit.until("G")
        clients += [(begin_and_write(in_block), query(WRITE)), (begin_and_write(at_commit), query("commit")), (in_autocommit, data(b"key\n") + COPY_DONE)]
        expected += [answer] * 3
    lossy.relay.disconnect()
    assert [answer_of(client, request) for client, request in clients] == expected
    assert stored(direct) == []


def test_psql_still_continues_where_there_is_no_error(lossy, direct, connect):
    idle, writing = connect(application_name="psql"), connect(application_name="psql")
    cut = lossy.relay.arm(TO_SERVER, when=lambda message: message.sql.upper() == b"COMMIT", all_connections=True)
    assert [answer_of(writing, query(WRITE)), answer_of(idle, query("select 1"))] == ["success", "success"]
    assert cut.fired and stored(direct) == ["key"]


def test_pg_restore_stops_at_the_lost_table(lossy, direct, pooler, tmp_path):
    direct.execute("create schema restored create table a (n int) create table b (n int); insert into restored.a values (1); insert into restored.b values (2)")
    subprocess.run([f"{BIN}/pg_dump", "-Fc", "-a", "-n", "restored", "-f", tmp_path / "dump", pooler.conninfo()], check=True)
    direct.execute("truncate restored.a, restored.b")
    cut = lossy.relay.arm(TO_SERVER, when=lambda message: message.kind == "d")
    restore = subprocess.run([f"{BIN}/pg_restore", "-d", pooler.conninfo(), tmp_path / "dump"], capture_output=True, text=True, timeout=60)
    assert cut.fired and restore.returncode == 1, restore.stderr
    assert direct.execute("table restored.a union all table restored.b").fetchall() == []


WRITES = {"insert": "insert into writes values ('{}')", "function": "select job('{}')",
          "with": "with w as (insert into writes values ('{}') returning key) table w"}
# The relay would hide from the backend that the pooler has closed its connection or stopped reading.
without_relay = pytest.mark.parametrize("pooler", ["direct"], indirect=True)


@without_relay
@pytest.mark.parametrize("how", ["close", "reset"])
def test_the_autocommit_write_of_a_killed_client_is_committed(lossy, direct, pooler, connect, how):
    """As on a direct connection, a write is committed if the client has sent the message that commits it."""
    committed = {f"{case}, {form.__name__}": form(sql.format(f"{case}, {form.__name__}")) for case, sql in WRITES.items() for form in (query, extended)}
    committed["set local"] = query("set local work_mem = '8MB'; insert into writes values ('set local')")
    uncommitted = [query(f"begin; {WRITE}"), parse("", WRITE) + bind("") + execute() + FLUSH, query(f"{WRITE}; select 1 / 0")]
    clients = [(connect(application_name="killed"), request) for request in [*committed.values(), *uncommitted]]
    direct.execute("begin; lock writes")
    for client, request in clients:
        client.send(request)
    wait_for(lossy, "wait_event = 'relation'", len(clients))
    for client, _ in clients:
        getattr(client, how)()
    wait_until("the pooler has closed the clients", 30, lambda: not any(row["application_name"] == "killed" for row in console(pooler, "show clients")))
    direct.execute("commit")
    wait_for(lossy, "application_name = 'killed' and state <> 'idle'", 0)
    assert stored(direct) == sorted(committed)


@without_relay
def test_the_first_write_of_a_client_that_leaves_at_once_is_committed(direct, connect):
    connect().sql("create table if not exists outdates_the_catalog ()")
    client = connect()
    client.send(query(WRITE), b"X\0\0\0\4")
    client.close()
    wait_until("the row is stored", 30, lambda: stored(direct) == ["key"])


@without_relay
def test_a_graceful_shutdown_waits_for_the_write_of_a_killed_client(lossy, direct, pooler, connect):
    client = connect(application_name="killed")
    direct.execute("begin; lock writes")
    client.send(query(WRITE))
    wait_for(lossy, "wait_event = 'relation'", 1)
    client.close()
    wait_until("the pooler has closed the client", 30, lambda: not any(row["application_name"] == "killed" for row in console(pooler, "show clients")))
    pooler.send(signal.SIGINT)
    time.sleep(1)  # it would have exited by now
    direct.execute("commit")
    assert pooler.ended() == 0
    wait_until("the row is stored", 30, lambda: stored(direct) == ["key"])


def test_reset_in_the_hidden_block_returns_all_results(connect):
    client = connect(application_name="resets", idle_in_transaction_session_timeout="60s")
    client.send(query("select job('key'); reset all"))
    assert [body for kind, body in client.finish() if kind == "C"] == [b"SELECT 1\0", b"RESET\0"]


@without_relay
@pytest.mark.parametrize("sql", ["copy (select repeat('x', 1000) from generate_series(1, 10000)) to stdout",
                                 "select repeat('x', 1000), (select job('key')) from generate_series(1, 10000)"], ids=["COPY", "function"])
def test_a_slow_reader_in_autocommit_is_not_idle_in_a_transaction(direct, connect, sql):
    """The client stops reading as soon as the backend has written the whole result into the sockets."""
    client = connect(room=16384, application_name="slow", idle_in_transaction_session_timeout="100ms")
    client.send(query(sql))
    client.more()
    while direct.execute("select from pg_stat_activity where application_name = 'slow' and state = 'active'").rowcount:
        client.more()
    time.sleep(0.4)
    assert sum(kind in "dD" for kind, _ in client.finish()) == 10000
    assert client.value("show idle_in_transaction_session_timeout") == "100ms"
    assert stored(direct) == ["key"] * ("job" in sql)


def test_idle_in_transaction_session_timeout_applies_only_to_the_blocks_of_the_client(lossy, direct, connect):
    """The round trip between the pooler and the server takes longer than the timeout."""
    client = connect(idle_in_transaction_session_timeout="50ms")
    lossy.relay.delay = 0.06
    try:
        assert [answer_of(client, form(WRITE)) for form in (query, extended)] == ["success", "success"]
    finally:
        lossy.relay.delay = 0
    assert len(stored(direct)) == 2
    assert client.value("show idle_in_transaction_session_timeout") == "50ms"
    client.sql(f"begin; {WRITE}")
    with pytest.raises(Failed, match="25P03"):
        client.until("Z")


def test_role_and_database_defaults_select_the_mode(lossy, connect):
    """Each client is idle in a block of which it has received a result."""
    cases = {("app", "postgres", None): "40001", ("role_off", "postgres", None): DISCONNECTED, ("role_replay", "postgres", None): "success",
             ("postgres", "database_off", None): DISCONNECTED, ("app", "database_off", None): "40001", ("role_replay", "database_off", None): "success",
             ("role_off", "postgres", "replay"): "success", ("role_replay", "postgres", "off"): DISCONNECTED}
    clients = {(user, database, mode): connect(user=user, database=database, mode=mode) for user, database, mode in cases}
    clients["SET"], clients["RESET"] = connect(user="role_off"), connect(user="role_off")
    for name in ("SET", "RESET"):
        clients[name].sql("set pgdba.transaction_recovery = replay")
    clients["RESET"].sql("reset pgdba.transaction_recovery")
    for client in clients.values():
        client.sql("begin")
        client.sql("select 1")
    lossy.relay.disconnect()
    assert {name: answer_of(client, query("select 2")) for name, client in clients.items()} == {**cases, "SET": "success", "RESET": DISCONNECTED}


def test_role_and_database_defaults_restore_listen(lossy, connect):
    clients = {"role": connect(user="role_listens"), "database": connect(database="database_listens"), "neither": connect(user="app"),
               "overridden": connect(user="role_listens", options="-c pgdba.restore_listen=off")}
    for client in clients.values():
        client.sql("listen news")
        client.sql("select 1")
    lossy.relay.disconnect()
    answers = {name: answer_of(client, query("select 1")) for name, client in clients.items()}
    assert answers == {"role": "success", "database": "success", "neither": DISCONNECTED, "overridden": DISCONNECTED}
    assert [clients[name].value("select pg_listening_channels()") for name in ("role", "database")] == ["news", "news"]


@pytest.mark.parametrize("source", ["role", "database", "startup", "SET"])
def test_client_values_of_the_cluster_parameters_have_no_effect(lossy, direct, connect, source):
    parameters = {"role": {"user": "forged"}, "database": {"database": "forged"}, "startup": FORGED, "SET": {}}[source]
    client = connect(**parameters)
    for name, value in FORGED.items():
        if source == "SET":
            client.sql(f"set {name} = '{value}'")
        assert client.value(f"show {name}") == value
    for direction in (TO_SERVER, TO_POOLER):
        cut = lossy.relay.arm(direction, when=lambda message: message.body.upper() == b"COMMIT\0")
        assert answer_of(client, query(WRITE)) == "success" and cut.fired
    assert client.value("select count(*) from writes") == "2"
