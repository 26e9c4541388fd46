"""A timeout canceled the query that restores startup parameters. A committed write was reported as failed, and the parameters stayed reset."""
import contextlib
import socket
import struct
import threading

import psycopg
import pytest

from harness import wire
from harness.pooler import Pooler, open_folder, running_postgres
from harness.waiting import wait_until
from harness.wire import Failed, Wire

DELAY_SECONDS = 0.6


@pytest.fixture(scope="module")
def postgres(program):
    with running_postgres("autovacuum=off") as server:
        server.sql("create role low; create role other; create role ann login in role low, other; create table t (id int); grant all on t to public;"
                   "create function public.run(statement text) returns void language plpgsql as $$ begin execute statement; end $$")
        yield server


@pytest.fixture
def pooler(postgres):
    with open_folder() as directory:
        pooler = Pooler(directory, {"*": f"host=127.0.0.1 port={postgres.port}"}, '"ann" ""\n', default_pool_size=1, server_tls_sslmode="disable")
        try:
            yield pooler
        finally:
            pooler.stop_and_check()
            postgres.sql("alter role ann reset all; grant low to ann; truncate t")


@contextlib.contextmanager
def blocked_restore(postgres, warm_up=lambda: None):
    """Removes set_config() from the catalog caches, so that its next call waits for a lock."""
    with psycopg.connect(host=postgres.folder, port=postgres.port, user="postgres") as direct:
        direct.execute("alter function pg_catalog.set_config cost 1")
        direct.commit()
        warm_up()
        direct.execute("lock pg_proc")
        release = threading.Timer(DELAY_SECONDS, direct.commit)
        release.start()
        try:
            yield
        finally:
            release.join()


def show(client, *names):
    return [client.value(f"show {name}") for name in names]


@pytest.mark.parametrize("timeout", ["statement_timeout", "lock_timeout"])
@pytest.mark.parametrize("mode", ["transaction", "statement"])
def test_a_committed_write_is_not_reported_as_failed(postgres, pooler, mode, timeout):
    call = "select public.run('insert into public.t values (1)')"
    with Wire(pooler.start(pool_mode=mode).port, "ann", search_path="a", **{timeout: "10s"}) as client, Wire(pooler.port, "ann") as other:
        client.sql(f"set {timeout} = 200")
        client.sql(call)

        def warm_up():
            """The other client needs no restore, so it caches everything but set_config()."""
            other.sql(call)
            assert show(client, timeout) == ["200ms"]

        with blocked_restore(postgres, warm_up):
            client.sql(call)
        assert show(client, timeout, "search_path") == ["200ms", "a"]
        assert client.value("select count(*) from public.t") == "3"


@pytest.mark.parametrize("timeout", ["statement_timeout", "lock_timeout"])
@pytest.mark.parametrize("command", ["reset all", "discard all"])
def test_startup_parameters_return_despite_a_short_default_timeout(postgres, pooler, command, timeout):
    postgres.sql(f"alter role ann set {timeout} = 200")
    with Wire(pooler.start(pool_mode="session").port, "ann", search_path="a", role="low", **{timeout: "10s"}) as client:
        client.sql(command)
        with blocked_restore(postgres):
            client.sql(command)
        assert show(client, timeout, "search_path", "role") == ["10s", "a", "low"]


def extended(sql):
    return wire.parse("", sql) + wire.bind("") + wire.execute()


@pytest.mark.parametrize("form", [wire.query, lambda sql: extended(sql) + wire.SYNC], ids=["simple", "extended"])
def test_no_write_follows_a_failed_restore_after_discard_all(postgres, pooler, form):
    postgres.sql("alter role ann set lock_timeout = 400")
    with Wire(pooler.start(pool_mode="transaction").port, "ann", search_path="a,b", role="low") as client:
        client.rows(form("discard all"))
        with blocked_restore(postgres), pytest.raises(Failed, match="lock timeout") as error:
            client.rows(form("discard all"), form("insert into t values (1)"))
        assert error.value.sqlstate == "08007"
    with Wire(postgres.port) as direct:
        wait_until("the backend has exited", 20, lambda: direct.value("select count(*) from pg_stat_activity where usename = 'ann'") == "0")
        assert direct.value("select count(*) from public.t") == "0"


def test_another_error_after_discard_all_changes_no_setting(postgres, pooler):
    for port in (postgres.port, pooler.start(pool_mode="transaction").port):
        with Wire(port, "ann", role="low", **{"app.tenant": "42"}) as client:
            with pytest.raises(Failed, match="division by zero"):
                client.rows(*map(extended, ["discard all", "begin", "set app.tenant = ''", "set role none", "commit", "select 1/0"]), wire.SYNC)
            assert show(client, "app.tenant", "role") == ["", "none"]


@pytest.mark.parametrize("mode, command", [("session", "reset all"), ("transaction", "do $$ begin execute 'reset ' || 'all'; end $$")])
def test_the_next_request_waits_for_a_repeated_restore(postgres, pooler, mode, command):
    postgres.sql("alter role ann set statement_timeout = 400")
    with Wire(pooler.start(pool_mode=mode).port, "ann", search_path="a") as client, Wire(pooler.port, "ann") as other:
        client.sql(command)

        def warm_up():
            if mode == "transaction":
                other.sql(command)
                assert show(client, "search_path") == ["a"]

        with blocked_restore(postgres, warm_up):
            client.send(wire.query(command))
            client.until("C")
            client.send(wire.query("show search_path"))
            client.finish()
            assert client.rows() == [("a",)]


@pytest.mark.parametrize("mode", ["session", "transaction"])
def test_a_role_that_cannot_be_restored_ends_the_connection(postgres, pooler, mode):
    with Wire(pooler.start(pool_mode=mode).port, "ann", role="low") as client:
        assert show(client, "role") == ["low"]
        postgres.sql("revoke low from ann")
        with pytest.raises(Failed, match="permission denied to set role") as error:
            client.sql("discard all")
        assert error.value.sqlstate == "08007"


def test_a_blocked_restore_has_a_time_limit_and_keeps_no_cancel_request_waiting(postgres, pooler):
    postgres.sql("alter role ann set statement_timeout = 400")
    with Wire(pooler.start(pool_mode="session").port, "ann", seconds=30, search_path="a") as client:
        with psycopg.connect(host=postgres.folder, port=postgres.port, user="postgres") as direct:
            direct.execute("alter function pg_catalog.set_config cost 1")
            direct.commit()
            client.sql("show search_path")
            direct.execute("lock pg_proc")
            client.send(wire.query("reset all"))
            client.until("C")
            with socket.create_connection(("127.0.0.1", pooler.port), 5) as requester:
                requester.sendall(struct.pack("!ii", 16, wire.CANCEL) + client.key)
                assert requester.recv(1) == b""
            with pytest.raises(Failed, match="timeout") as error:
                client.finish()
            assert error.value.sqlstate == "08007"
