"""The statements and round trips that the pooler adds to a transaction, with the session and recovery settings of a new cluster."""
import time

import psycopg
import pytest

from harness.lossy_cluster import lossy_cluster
from harness.server_traffic import PROTOCOLS, measure, requests_for, steady_traffic
from harness.waiting import wait_until
from harness.wire import SYNC, bind, execute, parse

TIMES = 10
SCHEMA = """
    create extension "uuid-ossp";
    create extension pgcrypto;
    create extension pg_trgm;
    create table items (n int primary key, amount int default 0 check (amount >= 0));
    insert into items values (1);
    create view stock as table items;
    create table audit (id serial, at timestamptz default now());
    create function audited() returns trigger language plpgsql as 'begin insert into audit default values; return new; end';
    create trigger audited before update on items for each row execute function audited();
    create function read_row(id int) returns int language plpgsql as 'begin return (select amount from items where n = id); end';
    create function read_stable(id int) returns int language sql stable as 'select amount from items where n = id';
    create function read_atomic(id int) returns int begin atomic select amount from items where n = id; end;
    create function read_nested(id int) returns int language plpgsql as 'begin return read_row(id) + (select count(*) from stock); end';
    create function read_with_message(id int) returns int language plpgsql as $$begin
        -- execute; listen
        if id < 0 then raise exception 'Load not found; set x = 1; update pg_temp or call pg_advisory_lock(1)'; end if;
        return id;
    end$$;
    create function set_locally() returns text language plpgsql as $$begin set local work_mem = '5MB'; return set_config('app.tenant', 'a', true); end$$;
    create function tenant() returns text language sql stable as $$select nullif(current_setting('app.tenant', true), '')$$;
    create function midnight() returns int language plpgsql as $$begin return extract(epoch from timestamptz '1970-01-01'); end$$;
    create view since_midnight as select midnight();
    create function update_row(id int) returns void language plpgsql as 'begin update items set amount = amount + 1 where n = id; end';
    create function set_parameter() returns text language plpgsql as $$begin return set_config('app.tenant', 'a', false); end$$;
    create function set_by_command() returns void language plpgsql as $$begin set work_mem = '5MB'; end$$;
    create function lock_briefly() returns void language plpgsql as 'begin perform pg_advisory_lock(1); perform pg_advisory_unlock(1); end';
    create function lock_for_transaction() returns void language plpgsql as 'begin perform pg_advisory_xact_lock(1); end'"""
DATABASES = {"postgres": "role=primary", **{tracking: f"dbname=postgres role=primary session_tracking={tracking}" for tracking in ("functions", "server")}}
UPDATE = "update items set amount = amount + 1 where n = 1"


def administer(lossy, sql):
    with psycopg.connect(lossy.cluster.endpoints.conninfo(read_write=True), autocommit=True) as connection:
        connection.execute(sql)


@pytest.fixture(scope="module")
def lossy(program):
    with lossy_cluster() as lossy:
        administer(lossy, SCHEMA)
        yield lossy


@pytest.fixture(scope="module")
def pooler(lossy):
    with lossy.pooler(DATABASES, transaction_recovery="retry", workers=1) as pooler:
        yield pooler


@pytest.fixture(params=PROTOCOLS)
def expect(request, lossy, pooler):
    """expect(statements, check) runs the statements TIMES times for each call of check(traffic)."""
    def run(statements, check, database="postgres", times=TIMES):
        with pooler.wire(database=database) as client:
            return steady_traffic(lossy.relay, client, requests_for(client, request.param, statements), times, check)

    return run


def adds_nothing(round_trips):
    def check(traffic):
        assert (traffic.round_trips, traffic.added) == (round_trips, []), traffic

    return check


NOTHING_ADDED = {
    "PL/pgSQL function": ["select read_row(1)"],
    "STABLE SQL function": ["select read_stable(1)"],
    "BEGIN ATOMIC": ["select read_atomic(1)"],
    "nested call and view": ["select public.read_nested(1)"],
    "commands in a message": ["select read_with_message(1)"],
    "SET LOCAL in a function": ["select set_locally()"],
    "uuid-ossp": ["select uuid_generate_v4()"],
    "pgcrypto and pg_trgm": ["select gen_random_bytes(4), digest('a', 'md5'), similarity('a', 'b')"],
    "plain query": ["select amount from items where n = 1"],
    "block": ["begin", "select amount from items where n = 1", "commit"],
    "block with a function": ["begin", "select read_row(1)", "commit"],
    "SET LOCAL": ["begin", "set local work_mem = '5MB'", "select amount from items", "commit"],
    "local set_config": ["begin", "select set_config('app.tenant', 'a', true)", "select amount from items", "commit"],
    "commands in a value": [r"select 'D:\', 'park; load the van', 'about pg_temp', 'set role x; listen y'"],
}


@pytest.mark.parametrize("name", NOTHING_ADDED)
def test_nothing_is_added(expect, name):
    expect(NOTHING_ADDED[name], adds_nothing(TIMES * len(NOTHING_ADDED[name])))


def set_from_json(name, value):
    return [parse("", "select set_config(el->>0, el->>1, true) from json_array_elements($1) el"), bind("", f'[["{name}", "{value}"]]'), execute()]


def test_a_local_setting_with_a_computed_name_leaves_no_plan_to_the_next_client(lossy):
    with lossy.pooler(DATABASES, workers=1, default_pool_size=1) as pooler, pooler.wire() as first, pooler.wire() as second:
        for statement in ("table since_midnight", "select midnight()"):
            results = [client.rows(*set_from_json(r"time\u007aone", zone), parse("", statement), bind(""), execute(), SYNC)[-1][0]
                       for client, zone in [(first, "UTC"), (second, "Asia/Tokyo")] * 5]
            assert results == ["0", "-32400"] * 5


def test_a_reset_adds_no_round_trip(lossy):
    with lossy.pooler(DATABASES, workers=1, default_pool_size=1) as pooler, pooler.wire() as first, pooler.wire() as second:
        def sends():
            recording = lossy.relay.arm(number=0)
            for client in (first, second) * TIMES:
                client.sql("select 1")
            lossy.relay.disarm()
            messages = [message for message in recording.passed if not message.catalog]
            assert sum(message.sql == b"RESET ALL" and message.kind == "B" for message in messages) == 2 * TIMES
            return sum(message.kind == "Z" for message in messages)

        wait_until("each statement has one ReadyForQuery", 60, lambda: sends() == 2 * TIMES, every=0.02)


def test_a_writing_block_needs_no_additional_round_trip(expect):
    def check(traffic):
        assert (traffic.round_trips, traffic.checks) == (3 * TIMES, []), traffic

    expect(["begin", UPDATE, "commit"], check)


def test_a_writing_function_costs_as_much_as_an_autocommit_write(expect):
    def check(traffic):
        assert (traffic.round_trips, traffic.checks) == (2 * TIMES, []), traffic

    assert len(expect(["select update_row(1)"], check).added) <= len(expect([UPDATE], check).added)


def test_a_transaction_level_lock_needs_no_check(expect):
    def check(traffic):
        assert not traffic.checks, traffic

    expect(["select lock_for_transaction()"], check)


def assert_small_and_prepared(traffic, reads_locks):
    assert not traffic.parsed, traffic
    for name, sql in traffic.checks:
        assert name and name.startswith("PGDBA_"), traffic
        assert ("pg_lock_status" in sql) == reads_locks and not any(word in sql for word in ("pg_show_all_settings", "pg_settings", "pg_proc")), traffic


@pytest.mark.parametrize("function", ["set_parameter", "set_by_command", "lock_briefly"])
def test_a_function_with_session_state_costs_one_prepared_query(expect, function):
    def check(traffic):
        assert (traffic.round_trips, len(traffic.checks)) == (2 * TIMES, TIMES), traffic
        assert_small_and_prepared(traffic, reads_locks=function == "lock_briefly")

    expect([f"select {function}()"], check)


def test_set_costs_at_most_one_prepared_query(expect):
    def check(traffic):
        assert traffic.round_trips <= 3 * TIMES and len(traffic.checks) <= TIMES, traffic
        assert_small_and_prepared(traffic, reads_locks=False)

    expect(["set search_path = public, pg_catalog", "select amount from items where n = 1"], check)


@pytest.mark.parametrize("tracking", ["functions", "server"])
def test_other_values_of_session_tracking_check_every_call(lossy, pooler, tracking):
    with pooler.wire(database=tracking) as client:
        requests = requests_for(client, "simple", ["select read_row(1)"])
        deadline = time.monotonic() + 0.7  # beyond one poll of the catalog
        while time.monotonic() < deadline:
            assert len(measure(lossy.relay, client, requests, TIMES).checks) >= TIMES


KEYWORDS = [
    "select n from items fetch first (1) rows only",
    "select n from items offset (0) fetch next (1) rows only",
    "select now() at time zone ('UTC')",
    "select n from items group by rollup (n)",
    "select n from items group by cube (n, amount)",
    "select n from items group by grouping sets ((n), ())",
    "with a (x) as (select 1), b (y) as materialized (select 2) select * from a, b",
    "select * from unnest(array[1]) with ordinality u (x, i)",
    "select n from items tablesample bernoulli (1) repeatable (1)",
    "select count(*) filter (where n > 0) over (order by (n)) from items",
    "merge into items using (select 1 x) s on n = x when not matched then insert (n) values (x)",
    "insert into items (n) values (1) on conflict (n) do update set (amount) = row (0)",
]


@pytest.mark.parametrize("database", ["postgres", "functions"])
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_keywords_are_not_function_calls(lossy, pooler, database, protocol):
    """Not even the first execution is checked."""
    with pooler.wire(database=database) as client:
        assert [sql for sql in KEYWORDS if measure(lossy.relay, client, requests_for(client, protocol, [sql])).checks] == []


def test_catalog_queries_depend_on_time_and_not_on_transactions(lossy, pooler):
    with pooler.wire() as client:
        requests = requests_for(client, "simple", ["select read_row(1)"])
        steady_traffic(lossy.relay, client, requests, TIMES, adds_nothing(TIMES))
        began = time.monotonic()
        traffic = measure(lossy.relay, client, requests, 500)
        assert traffic.catalog_queries <= 5 + 4 * (time.monotonic() - began)


def test_thousands_of_functions_add_nothing(lossy, pooler):
    administer(lossy, """do $$ begin for n in 0 .. 2999 loop
        execute format('create function many_%s() returns int language plpgsql as %L', n, 'begin return read_row(1); end');
    end loop; end $$""")
    statements = ["select " + ", ".join(f"many_{first + n}()" for n in range(5)) for first in range(0, 3000, 30)]
    with pooler.wire() as client:
        steady_traffic(lossy.relay, client, requests_for(client, "simple", statements), 1, adds_nothing(len(statements)))
