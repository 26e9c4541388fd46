"""Startup parameters that override a role's defaults behave as on a direct connection."""
import contextlib
import pathlib

import psycopg
import pytest

from harness.pooler import Pooler, open_folder, running_postgres
from harness.wire import Wire, bind, execute, parse, query

MODES = pytest.mark.parametrize("mode", ["session", "transaction"])
ROLES = "create role low; create role other; create role ann login in role low, other; create table t (id int)"


@pytest.fixture(scope="module")
def server(program):
    with running_postgres("autovacuum=off") as postgres:
        postgres.sql(ROLES)
        yield postgres


@pytest.fixture
def postgres(server):
    yield server
    server.sql("alter role ann reset all")


@contextlib.contextmanager
def direct_and_pooled_ports(postgres, mode):
    with open_folder() as directory:
        pooler = Pooler(directory, {"*": f"host=127.0.0.1 port={postgres.port}"}, '"ann" ""\n', default_pool_size=1, pool_mode=mode)
        try:
            yield postgres.port, pooler.start().port
        finally:
            pooler.stop_and_check()


@MODES
@pytest.mark.parametrize("command", ["discard all", "reset role"])
def test_a_reset_returns_to_the_startup_role(postgres, mode, command):
    postgres.sql("alter role ann set role = other")
    with direct_and_pooled_ports(postgres, mode) as ports:
        for port in ports:
            with Wire(port, "ann", role="low") as client:
                client.sql(command)
                assert client.value("select current_user") == "low"
                client.sql("set role none")
                client.sql("reset work_mem")
                assert client.value("select current_user") == "ann"


def test_a_function_can_select_the_default_role(postgres):
    postgres.sql("alter role ann set role = other")
    with direct_and_pooled_ports(postgres, "transaction") as ports:
        for port in ports:
            with Wire(port, "ann", role="low") as client:
                client.sql("do $$ begin execute 'set ro' || 'le other'; end $$")
                assert client.value("select current_user") == "other"


@MODES
@pytest.mark.parametrize("command", ["discard all", "reset all"])
def test_a_value_outside_the_client_encoding_is_restored(postgres, mode, command):
    values = "select encode(convert_to(current_setting('search_path') || current_setting('app.tenant'), 'UTF8'), 'hex')"
    with direct_and_pooled_ports(postgres, mode) as ports:
        for port in ports:
            with Wire(port, "ann", client_encoding="LATIN1", search_path="€,a", **{"app.tenant": "€"}) as client:
                client.sql(command)
                assert client.value(values) == "€,a€".encode().hex()


@MODES
def test_a_deferrable_default_delays_no_internal_query(postgres, mode):
    for default in ("isolation = serializable", "read_only = on", "deferrable = on"):
        postgres.sql(f"alter role ann set default_transaction_{default}")
    with direct_and_pooled_ports(postgres, mode) as ports, psycopg.connect(host=postgres.folder, port=postgres.port, user="postgres") as writer:
        writer.execute("set transaction isolation level serializable")
        writer.execute("insert into t values (1)")
        for port in ports:
            with Wire(port, "ann", search_path="a,b", default_transaction_isolation="read committed") as client:
                client.sql("discard all")
                assert client.value("select current_setting('transaction_isolation')") == "read committed"


def test_lastval_can_follow_an_unfinished_pipeline_under_a_serializable_default(postgres):
    postgres.sql("create sequence s; grant usage on s to ann; alter role ann set default_transaction_isolation = serializable")
    with direct_and_pooled_ports(postgres, "transaction") as ports:
        for port in ports:
            with Wire(port, "ann") as first, Wire(port, "ann") as second:
                first.sql("select nextval('s')")
                rows = second.rows(parse("", "select true"), bind(""), execute(), query("select nextval('s') = lastval()"))
                assert rows == [("t",), ("t",)]


@pytest.fixture(scope="module")
def standby(program):
    with running_postgres() as postgres:
        postgres.sql(f"{ROLES}; alter role ann set default_transaction_isolation = serializable")
        postgres.sql("create function public.day() returns text language plpgsql as $$ begin return date '01/02/2020' - date '2020-01-01'; end $$")
        postgres.sql("checkpoint")
        postgres.stop()
        pathlib.Path(postgres.data, "standby.signal").touch()
        yield postgres.start()


@MODES
def test_a_serializable_default_can_be_overridden_on_a_standby(standby, mode):
    with direct_and_pooled_ports(standby, mode) as ports:
        for port in ports:
            with Wire(port, "ann", search_path="a,b", default_transaction_isolation="repeatable read") as client:
                assert client.value("select pg_is_in_recovery()") == "t"
                client.sql("discard all")
                assert client.value("select current_setting('transaction_isolation')") == "repeatable read"


def test_clients_with_different_isolation_levels_share_a_standby_connection(standby):
    with direct_and_pooled_ports(standby, "transaction") as ports:
        for port in ports:
            with Wire(port, "ann") as plain, Wire(port, "ann", search_path="a,b", default_transaction_isolation="repeatable read") as other:
                for number in range(3):
                    plain.sql(f"begin isolation level repeatable read; do $$ begin execute 'set app.n = {number}'; end $$; commit")
                    assert other.value("select current_setting('search_path')") == "a,b"
                    assert plain.value("show app.n") == str(number)


def test_function_plans_are_discarded_on_a_standby(standby):
    with direct_and_pooled_ports(standby, "transaction") as ports:
        for port in ports:
            with Wire(port, "ann", DateStyle="ISO, MDY") as american, Wire(port, "ann", DateStyle="ISO, DMY") as european:
                for client, days in [(american, "1"), (european, "31")] * 2:
                    client.sql("begin isolation level repeatable read")
                    assert client.value("select public.day()") == days
                    client.sql("commit")
