"""Runs a scenario on direct connections and through the pooler. PGDBA_POSTGRES_BIN selects the PostgreSQL version."""
import contextlib
import struct

import pytest

from differential.program import Bind

from .pooler import Pooler, open_folder, running_postgres
from .waiting import wait_until
from .wire import SYNC, Failed, Wire, execute, query

MAX_CONNECTIONS = 30
TENANTS = [f"tenant{number}" for number in range(5)]
USERS = "".join(f'"{name}" ""\n' for name in ("postgres", "shop", "other", *TENANTS))
OTHER_SESSIONS = "from pg_stat_activity where backend_type = 'client backend' and pid <> pg_backend_pid()"
RESET = """
drop schema if exists public cascade; create schema public; grant all on schema public to public;
delete from pg_db_role_setting;
drop role if exists shop, other, reader;
create role reader; create role shop login in role reader; create role other login;
grant connect on database test to public; alter database test connection limit -1;
create table orders (id serial, v int); grant all on orders, orders_id_seq to public;
create table notes as select unnest(array['a', 'b']) as tenant; grant select on notes to public;
alter table notes enable row level security;
create policy own on notes using (tenant = current_setting('app.tenant', true));
create function enter(tenant text) returns text language sql as $$select set_config('app.tenant', tenant, false)$$;
create procedure enter_procedure(tenant text) language sql as $$select set_config('app.tenant', tenant, false)$$;
create function run(command text) returns void language plpgsql as $$begin execute command; end$$;
create function take(key int) returns bool language sql as $$select pg_try_advisory_lock(key)$$;
"""


class Site:
    """Opens clients on one port, and closes them at the end of a scenario."""

    def __init__(self, postgres, port, stack):
        self.postgres, self.port, self.stack = postgres, port, stack

    def connect(self, user="shop", **parameters):
        return self.stack.enter_context(Wire(self.port, user, "test", seconds=20, **parameters))

    def administer(self, sql):
        return self.postgres.sql(sql, "test")

    def occupy_server(self):
        """Starts a transaction on the server connection that was used last, so that the next statement needs another one."""
        client = self.connect()
        client.sql("begin; select 1")
        return client


@pytest.fixture(scope="module")
def postgres():
    with running_postgres("autovacuum=off", f"max_connections={MAX_CONNECTIONS}") as server:
        server.sql("create database test")
        server.sql("".join(f"create role {name} login;" for name in TENANTS))
        yield server


@contextlib.contextmanager
def site(postgres, pooled, **settings):
    wait_until("earlier sessions have ended", 30, lambda: postgres.sql(f"select count(pg_terminate_backend(pid)) {OTHER_SESSIONS}") == [(0,)])
    postgres.sql(RESET, "test")
    with contextlib.ExitStack() as stack:
        port = stack.enter_context(running_pooler(postgres.port, **settings)).port if pooled else postgres.port
        yield Site(postgres, port, stack)


@contextlib.contextmanager
def running_pooler(server_port, users=USERS, **settings):
    with open_folder() as directory:
        pooler = Pooler(directory, {"*": f"host=127.0.0.1 port={server_port}"}, users, pool_mode="transaction", **settings)
        try:
            yield pooler.start()
        finally:
            print(pooler.tail(30))
            pooler.stop_and_check()


@pytest.fixture
def same(postgres, program):
    """same(scenario, expected): both runs return `expected`. Checking the direct run shows that the scenario does what it claims."""
    def check(scenario, expected, **settings):
        with site(postgres, pooled=False) as direct:
            assert scenario(direct) == expected, "the scenario is wrong: this is PostgreSQL's own answer"
        with site(postgres, pooled=True, **settings) as pooled:
            assert scenario(pooled) == expected
    return check


def outcome(client, *messages):
    """The first value of the last row, None without rows, or the SQLSTATE. A string is sent as a simple query."""
    try:
        rows = client.rows(*(query(each) if isinstance(each, str) else each for each in messages))
    except Failed as error:
        return f"error {error.sqlstate}"
    return rows[-1][0] if rows else None


def login_outcome(at, user="shop", **parameters):
    try:
        at.connect(user, **parameters)
    except Failed as error:
        return f"error {error.sqlstate}"
    return "logged in"


def run(name, *values):
    return Bind(name, values).encode("utf-8") + execute() + SYNC


def notifications(client):
    """The senders of the notifications that arrive before the answer to one more query."""
    client.send(query("select 1"))
    return [struct.unpack_from("!i", body)[0] for kind, body in client.finish() if kind == "A"]
