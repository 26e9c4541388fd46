"""Console commands, limits and timeouts as they affect pinned clients, COPY and the parameters of extensions."""
import contextlib
import itertools
import os
import pathlib
import re
import select
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from harness.pooler import Pooler, console, open_folder, running_postgres
from harness.waiting import wait_until
from harness.wire import Failed, Wire

PINS = ["create temp table batch (n int)", "listen work", "select pg_advisory_lock_shared(1)"]
LOAD_LIBRARY = "select count(*) from postgres_fdw_get_connections()"
GENERATED = "; Written by `pgdba up`\n"


@pytest.fixture(scope="module")
def postgres():
    with running_postgres("wal_level=logical") as server:
        server.sql("create role joe login superuser; create role ann login superuser")
        for database in ("before", "after"):
            server.sql(f"create database {database}")
            server.sql("create table sales (note text); create extension postgres_fdw;"
                       "create function subscribe() returns void language plpgsql as 'begin listen work; end'", database)
        yield server


@pytest.fixture
def start(postgres):
    """Starts a pooler whose entries `store` and `other` lead to the database `before`."""
    with open_folder() as directory, contextlib.ExitStack() as stack:
        numbers = itertools.count()

        def make(entry="", header="", **settings):
            target = f"host=127.0.0.1 port={postgres.port} dbname=before {entry}"
            made = Pooler(directory, {"store": target, "other": target}, '"joe" ""\n"ann" ""\n"admin" ""\n', f"pooler-{next(numbers)}",
                          login={"user": "joe", "dbname": "store"},
                          **{"pool_mode": "transaction", "admin_users": "admin", "query_wait_timeout": 10, **settings})
            made.put(made.file, header + pathlib.Path(made.file).read_text())
            stack.callback(made.stop_and_check)
            return made.start()

        yield make


def move(pooler):
    pooler.databases["store"] = pooler.databases["store"].replace("dbname=before", "dbname=after")
    pooler.write()
    console(pooler, "RELOAD")


def pinned_clients(pooler):
    clients = [pooler.connect() for _ in PINS]
    for client, statement in zip(clients, PINS):
        client.execute(statement)
    wait_until("the clients are pinned", 10, lambda: len(console(pooler, "SHOW PINS")) == len(PINS))
    return clients


def sqlstate(client, statement):
    try:
        client.execute(statement)
        return None
    except psycopg.Error as error:
        return error.sqlstate or "disconnected"


def fatal_sqlstate(client):
    """Of the error that an idle client receives. psycopg would report only the closed connection."""
    assert select.select([client], [], [], 10)[0]
    return re.search(rb"\0C(\w{5})\0", os.read(client.fileno(), 4096))[1].decode()


@pytest.mark.parametrize("workers", [1, 3])
@pytest.mark.parametrize("command", ["PAUSE", "PAUSE store", "RECONNECT", "RELOAD", "SIGUSR1"])
def test_pinned_clients_leave_their_servers(start, command, workers):
    """PAUSE and WAIT_CLOSE never returned, and the clients continued to write to the old database."""
    pooler = start(workers=workers)
    clients = pinned_clients(pooler)
    if command == "RELOAD":
        move(pooler)
    elif command == "SIGUSR1":
        pooler.send(signal.SIGUSR1)
    else:
        console(pooler, command)
    wait_until("the servers are closed", 10, lambda: console(pooler, "SHOW SERVERS") == [])
    assert [fatal_sqlstate(client) for client in clients] == ["57P01"] * len(PINS)


def test_a_graceful_shutdown_does_not_wait_for_idle_pinned_clients(start):
    pooler = start()
    clients = pinned_clients(pooler)
    pooler.send(signal.SIGINT)
    assert pooler.ended() == 0 and all(fatal_sqlstate(client) == "57P01" for client in clients)


def test_pause_waits_for_the_transaction_that_pins_its_client(start, postgres):
    pooler = start()
    with pooler.connect() as client, ThreadPoolExecutor() as threads:
        client.execute("begin; listen work; insert into sales values ('finished')")
        pause = threads.submit(console, pooler, "PAUSE store")
        pytest.raises(TimeoutError, pause.result, 0.3)
        client.execute("commit")
        pause.result(20)
    assert postgres.sql("delete from sales returning note", "before") == [("finished",)]


def test_a_recoverable_pinned_session_follows_the_move(start):
    pooler = start(transaction_recovery="retry", restore_listen=1)
    with pooler.connect() as client:
        client.execute("listen work")
        client.execute("prepare here as select current_database()")
        console(pooler, "PAUSE store")
        move(pooler)
        console(pooler, "RESUME store")
        assert client.execute("execute here").fetchall() == [("after",)]
        assert client.execute("select pg_listening_channels()").fetchall() == [("work",)]


def test_other_changes_keep_pinned_clients(start):
    pooler = start()
    clients = pinned_clients(pooler)
    pooler.write(default_pool_size=7)
    for command in ("RELOAD", "PAUSE other", "RESUME other", "RECONNECT other"):
        console(pooler, command)
    assert [sqlstate(client, "select 1") for client in clients] == [None] * len(PINS)


@pytest.mark.parametrize("workers", [1, 3])
@pytest.mark.parametrize("limit, third", [("max_db_connections", {"user": "ann"}), ("max_user_connections", {"dbname": "other"})])
def test_pins_leave_one_shared_connection(start, limit, third, workers):
    """Three listeners took all connections, and every other client ran into query_wait_timeout."""
    pooler = start(workers=workers, **{limit: 3})
    first, second, last = pooler.connect(), pooler.connect(), pooler.connect(**third)
    first.execute("listen work")
    second.execute("begin; listen work")  # not pinned before its commit
    assert sqlstate(last, "listen work") == "53300"
    second.execute("commit")
    assert sqlstate(last, "create temp table batch (n int)") == "53300" and sqlstate(last, "select 1") is None
    for release in (lambda: second.execute("unlisten *"), first.close):
        release()
        wait_until("a pin is possible", 10, lambda: sqlstate(last, "begin; listen work; rollback") is None or last.rollback())
        if not first.closed:
            wait_until("the rollback has freed it", 10, lambda: sqlstate(second, "listen work") is None)


def test_a_function_cannot_pin_the_last_shared_connection(start):
    pooler = start("max_db_connections=2")
    with pooler.connect() as first, pooler.connect() as second:
        first.execute("select subscribe()")
        first.execute("select 1")
        second.execute("select subscribe()")
        assert sqlstate(second, "select 1") in ("53300", "disconnected")
        pooler.wait_logged("max_db_connections would leave none to share")
        assert pooler.value() == 1 and sqlstate(first, "select 1") is None


@pytest.mark.parametrize("header, settings, expected", [
    (GENERATED, {}, "0.33333"),
    (GENERATED, {"pool_mode": "session"}, "0.33333"),
    (GENERATED, {"ignore_startup_parameters": "extra_float_digits"}, "0.33333"),  # as version 1.0.0 wrote it
    (GENERATED, {"ignore_startup_parameters": "extra_float_digits", "session_tracking": "off"}, str(1 / 3)),
    (GENERATED, {"session_tracking": "off"}, str(1 / 3)),
    ("", {"ignore_startup_parameters": "extra_float_digits"}, str(1 / 3)),
], ids=["generated", "session mode", "older file", "older file without tracking", "without tracking", "the operator's file"])
def test_extra_float_digits(start, header, settings, expected):
    """The generated configuration ignored it."""
    pooler = start(header=header, **settings)
    assert pooler.value("select (1 / 3::float8)::text", options="-c extra_float_digits=-10") == expected


def test_query_timeout_ends_only_a_copy_without_progress(start):
    with start(query_timeout=1).connect() as client:
        client.execute("create temp table batch (n int)")
        with client.cursor().copy("copy batch from stdin") as copy:
            for _ in range(8):
                copy.write("1\n" * 10000)
                time.sleep(0.2)
        with client.cursor().copy("copy (select repeat('x', 20000), pg_sleep(0.2) from generate_series(1, 8)) to stdout") as copy:
            assert len(list(copy)) == 8
        with pytest.raises(psycopg.OperationalError, match="query timeout"):
            with client.cursor().copy("copy (select pg_sleep(30)) to stdout") as copy:
                list(copy)


@pytest.mark.parametrize("name, load", [("postgres_fdw.newer_option", LOAD_LIBRARY), ("plpgsql.variable_conflict", "do 'begin end'")],
                         ids=["unknown name", "invalid value"])
def test_a_placeholder_that_a_library_rejects_is_dropped(start, name, load):
    """The client was disconnected when it moved to a server that had loaded the library."""
    pooler = start(default_pool_size=2)
    with pooler.connect() as client, pooler.connect() as loader, pooler.connect() as other:
        warnings = []
        client.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
        loader.execute(f"begin; {load}")
        client.execute(f"set {name} = 5; set app.tenant = 7")
        other.execute("begin")  # takes the client's server
        loader.execute("commit")
        assert client.execute("show app.tenant").fetchone() == ("7",)
        assert [name in warning for warning in warnings] == [True]


def test_a_placeholder_at_login_does_not_depend_on_earlier_clients(start):
    pooler = start(default_pool_size=1)
    pooler.value(LOAD_LIBRARY)
    assert pooler.value("show app.tenant", options="-c postgres_fdw.newer_option=5 -c app.tenant=7") == "7"
    with pytest.raises(psycopg.OperationalError, match="configuration parameter"):
        pooler.connect(options="-c app.1st=5")


def test_a_set_that_cannot_take_effect_fails(start, postgres):
    pooler = start()
    before = console(pooler, "SHOW CONFIG")
    for assignment, reason in [("listen_port = 1", "restart"), ("workers = 2", "restart"), ("sbuf_loopcnt = 9", "has no effect"),
                               ("auth_type = hba", "auth_hba_file"), (f"http_listen = 127.0.0.1:{postgres.port}", "http_listen"),
                               (f"logfile = {pooler.file}/log", "could not open")]:
        with pytest.raises(Failed, match=reason):
            pytest.fail(f"{assignment}: {console(pooler, f'SET {assignment}')}")
    assert console(pooler, "SHOW CONFIG") == before


@pytest.mark.parametrize("value, shown", [("database", "logical"), ("true", "physical"), ("false", "none")])
def test_the_console_shows_the_kind_of_replication(start, value, shown):
    pooler = start()
    with Wire(pooler.port, "joe", "store", replication=value):
        rows = console(pooler, "SHOW CLIENTS") + console(pooler, "SHOW SERVERS")
    assert [row["replication"] for row in rows if row["user"] == "joe"] == [shown, shown]
