"""Reads on replicas are current, and pgdba.route_reads sends only harmless ones there."""
import collections
import contextlib

import pytest

from harness.pooler import Pooler, open_folder
from harness.replication import replay_paused
from harness.waiting import wait_until
from harness.wire import SYNC, Wire, bind, execute, parse, query

SCHEMA = """
    drop schema if exists shop cascade; create schema shop; set local search_path = shop;
    create table prices (id serial primary key, price int, changed timestamptz default now());
    insert into prices (price) values (1);
    create unlogged table scratch as select 1 as n;
    create table parts (n int) partition by list (n); create unlogged table part partition of parts default;
    create view cheap as select id, price from prices where price < 1000000;
    create view sessions as select count(*) from pg_stat_activity;
    create view ports as select inet_server_port();
    create view recent as select * from prices where changed > current_timestamp;
    create view locked as select * from prices for share;
    create view on_scratch as table scratch;
    create function doubled(n int) returns int language plpgsql as 'begin return n * 2; end';
    create function total() returns bigint language sql set search_path = shop as 'select sum(doubled(price)) from cheap';
    create function takes_lock() returns bool language sql stable as 'select pg_try_advisory_xact_lock(1)';
    create function hides_write() returns int language plpgsql
        as 'begin insert into shop.scratch values (1); return 1; exception when others then return 0; end';
    create function locks_table() returns int language plpgsql as 'begin lock shop.prices in access share mode; return 1; end';
    create function runs(text) returns int language plpgsql as 'begin execute $1; return 1; end'"""
HARMLESS = ["select 1", "table prices", "values (1)", "with a as (select * from cheap) select count(*) over (), total() from a join prices using (id);",
            "/* note */ (select doubled(price) from prices order by 1)", "select 'pg_class; now()'"]
ON_PRIMARY = {
    "not_a_query": ["show work_mem", "select 1; select 2", "update prices set price = price", "explain select 1"],
    "side_effects": ["select nextval('prices_id_seq')", "select * from prices for update", "select takes_lock()", "select hides_write()",
                     "with a as (delete from prices where false returning id) table a"],
    "server_dependent": ["table scratch", "table parts", "table on_scratch", "table prices_id_seq", "select count(*) from pg_class", "table sessions",
                         "table ports", "table recent", "table locked", "select now()", "select pg_is_in_recovery()", "select locks_table()",
                         "select current_setting('transaction_read_only')", "select set_config('shop.tenant', 'a', true)"],
    "unknown_code": ["select runs('select 1')"],
}
OPTIONS = "-c search_path=shop -c pgdba.route_reads=on"
PRICE = "select price from shop.prices"


class Shop:
    """A pooler of its own in front of the shared cluster."""

    def __init__(self, cluster, pooler):
        self.cluster, self.pooler, self.primary, self.replicas = cluster, pooler, cluster.primary(), cluster.replicas()
        self.price = 1

    def client(self, database="postgres", options=OPTIONS):
        return Wire(self.pooler.port, database=database, options=options)

    def raise_price(self):
        self.price += 1
        self.primary.sql(f"update shop.prices set price = {self.price}")
        return str(self.price)

    def counters(self):
        with Wire(self.pooler.port, database="pgbouncer") as console:
            counts = collections.Counter()
            for row in console.table("show reads"):
                on_replica = row["event"] == "read" and row["detail"] != self.primary.name
                counts["replica" if on_replica else row["detail"] or row["event"]] += int(row["count"])
            return counts

    def place_of(self, client, *requests):
        """Returns "replica", the primary's name, or the reason why the requests were not routed."""
        before = self.counters()
        client.rows(*requests)
        (place,) = set(self.counters() - before) - {"wait", "wait_us"}
        return place

    def wait_routed(self, client, *requests):
        wait_until(f"{requests} runs on a replica", 30, lambda: self.place_of(client, *requests) == "replica")

    @contextlib.contextmanager
    def busy_primary(self):
        with self.client() as other:
            other.sql("begin")
            yield

    @contextlib.contextmanager
    def stalled(self, replicas=None):
        with contextlib.ExitStack() as stack:
            for node in replicas or self.replicas:
                stack.enter_context(replay_paused(node))
            yield


@pytest.fixture
def shop(cluster):
    cluster.primary().sql(f"do $$ begin {SCHEMA}; end $$", 30)
    databases = {"postgres": "role=primary", "current": "dbname=postgres role=replica max_staleness=0", "older": "dbname=postgres role=replica",
                 "session": "dbname=postgres role=replica max_staleness=0 pool_mode=session", "recent": "role=replica max_staleness=0",
                 "reports": "dbname=postgres role=replica max_staleness=0 primary_fallback=off", "tolerant": "dbname=postgres role=replica"}
    with open(cluster.endpoints.passfile) as file, open_folder() as folder:
        password = next(line.split(":")[4].strip() for line in file if ":postgres:" in line)
        pooler = Pooler(folder, databases, f'"postgres" "{password}"\n', pool_mode="transaction", admin_users="postgres", workers=2, cluster_scope=cluster.name,
                        **cluster.etcd_pooler_settings())
        try:
            yield Shop(cluster, pooler.start())
        finally:
            pooler.quit()
    cluster.primary().sql("drop schema shop cascade")


def test_only_harmless_statements_leave_a_busy_primary(shop):
    with shop.client() as client:
        wait_until("an idle primary runs the read", 30, lambda: shop.place_of(client, query("table prices")) == shop.primary.name)
        with shop.busy_primary():
            for statement in HARMLESS:
                shop.wait_routed(client, query(statement))
            for reason, statements in ON_PRIMARY.items():
                for statement in statements:
                    known = wait_until("the catalog is known", 30, lambda: {shop.place_of(client, query(statement))} - {"catalog_not_current"})
                    assert known == {reason}, statement
            for setting in ("synchronous_commit = off", "default_transaction_isolation = serializable"):
                client.sql(f"set {setting}")
                assert shop.place_of(client, query("select 1")) == "session_settings"
                client.sql("reset all")
            shop.wait_routed(client, query("select 1"))
            assert client.parameters["in_hot_standby"] == "off"


def test_the_session_follows_a_routed_read_and_a_pipeline_returns_to_the_primary(shop):
    with shop.client() as client, shop.busy_primary():
        client.sql("set timezone = 'Asia/Tokyo'")
        client.rows(parse("read", "select price + $1, timestamptz '2020-01-01 00:00Z' from prices"), SYNC)
        read = bind("read", "0") + execute() + SYNC
        shop.wait_routed(client, read)
        for price in range(2, 200):
            assert client.rows(read, query(f"update prices set price = {price}"), read) == [(str(price - 1), "2020-01-01 09:00:00+09")]
            assert client.rows() == [] and client.rows()[0][0] == str(price)
        assert shop.counters()["replica"] > 1


@pytest.mark.parametrize("options, statement", [("-c default_transaction_read_only=on", "select"), ("", "set default_transaction_read_only = on")])
def test_a_session_stays_read_only_after_a_routed_read(shop, options, statement):
    with shop.client(options=f"{OPTIONS} {options}") as client, shop.busy_primary():
        client.sql(statement)
        shop.wait_routed(client, query("select price from prices"))
        assert client.sql("show transaction_read_only") == [("on",)]


def test_a_routed_read_has_the_current_defaults_of_its_database(shop):
    shop.primary.sql("create schema other create view prices as select 2 as price")
    read, routing = query("select price from prices"), "-c pgdba.route_reads=on"
    try:
        for schema, price in (("shop", "1"), ("other", "2"), ("shop", "1")):
            shop.primary.sql(f"alter database postgres set search_path = {schema}")
            with shop.client(options=routing) as client, shop.busy_primary():
                shop.wait_routed(client, read)
                assert [client.rows(read) for _ in range(20)] == [[(price,)]] * 20
    finally:
        shop.primary.sql("alter database postgres reset search_path")
        shop.primary.sql("drop schema other cascade")


def test_the_primary_decides_on_a_login_that_a_replica_refuses(shop):
    with shop.stalled():
        shop.primary.sql("create database recent", 30)
        with shop.client("recent", "") as client:
            assert client.value("select pg_is_in_recovery()") == "f"
    shop.primary.sql("drop database recent with (force)", 30)


def test_routed_reads_avoid_a_stalled_replica_and_return(shop):
    with shop.client() as client, shop.busy_primary():
        shop.wait_routed(client, query(PRICE))
        with shop.stalled():
            assert [shop.raise_price() == client.value(PRICE) for _ in range(5)] == [True] * 5
            assert shop.counters()["replica_behind"] > 0
        shop.wait_routed(client, query(PRICE))


@pytest.mark.parametrize("fault", ["conflict", "terminated"])
def test_a_read_that_a_replica_ends_is_repeated_on_the_primary(shop, fault):
    slow = "select price from prices, pg_sleep($1)"
    running = "from pg_stat_activity where wait_event = 'PgSleep'"
    with shop.client() as client, shop.busy_primary(), contextlib.ExitStack() as stack:
        for node in shop.replicas:
            node.sql("alter system set max_standby_streaming_delay = 0")
            node.sql("select pg_reload_conf()")
            stack.callback(node.sql, "select pg_reload_conf()")
            stack.callback(node.sql, "alter system reset max_standby_streaming_delay")
        shop.wait_routed(client, parse("", slow), bind("", "0"), execute(), SYNC)

        def start_on_replica():  # a replica can be too slow for one read
            client.send(parse("", slow), bind("", "2"), execute(), SYNC)
            (node,) = wait_until("the read runs", 30,
                                 lambda: [node for node in shop.cluster.nodes.values() if node.sql(f"select count(*) {running}") == ("1",)])
            return node if node in shop.replicas else not client.finish()

        replica = wait_until("a replica runs the read", 60, start_on_replica)
        if fault == "conflict":
            shop.primary.sql("alter table shop.prices alter price set default 0")
        else:
            replica.sql(f"select pg_terminate_backend(pid) {running}")
        assert "".join(kind for kind, _ in client.finish()) == "12DCZ"
        assert shop.counters()["replica_failed"] == 1 and client.value(PRICE) == "1"


def test_max_staleness_bounds_what_a_stalled_replica_serves(shop):
    where = "select pg_is_in_recovery(), price from shop.prices"
    # Each client has its own pool: a read that needs a new connection to a replica that is behind runs on the primary.
    with shop.client("current") as current, shop.client("older") as older, shop.client("tolerant", "-c pgdba.max_staleness=1h") as tolerant:
        for client in (current, older, tolerant):
            wait_until("the client reads from a replica", 30, lambda: client.sql(where) == [("t", "1")])
        with shop.stalled():
            price = shop.raise_price()
            assert current.sql(where) == [("f", price)]
            wait_until("the default limit moves the client", 30, lambda: older.sql(where) == [("f", price)])
            assert tolerant.sql(where) == [("t", "1")]
            tolerant.sql("set pgdba.max_staleness = 0")
            assert tolerant.sql(where) == [("f", price)]
        wait_until("the client returns to a replica", 30, lambda: current.sql(where) == [("t", price)])


@pytest.mark.parametrize("database", ["session", "reports"])
def test_a_client_that_cannot_use_the_primary_waits_for_its_replica(shop, database):
    where = "select pg_is_in_recovery(), price from shop.prices"

    def reader_of_replica():
        client = shop.client(database, "")
        return client if client.sql(where) == [("t", "1")] else client.close()

    with wait_until("a client reads from a replica", 30, reader_of_replica) as client, Wire(shop.pooler.port, database="pgbouncer") as console:
        with shop.stalled():
            price = shop.raise_price()
            client.send(query(where))
            wait_until("the read waits", 30, lambda: any(pool["cl_waiting"] == "1" for pool in console.table("show pools")))
        assert client.rows() == [("t", price)]


def test_app_create_turns_routing_on(shop):
    for flags in ([], ["--route-reads"]):
        shop.cluster.run("app", "create", "routed", *flags, "--name", shop.cluster.name)
    assert shop.primary.sql("select setconfig from pg_db_role_setting join pg_database d on d.oid = setdatabase where datname = 'routed'") == (
        "{pgdba.route_reads=on}",)
    assert "would change nothing" in shop.cluster.run("app", "create", "routed", "--route-reads", "--dry-run", "--name", shop.cluster.name).out
