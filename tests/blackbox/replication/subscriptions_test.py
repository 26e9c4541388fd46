"""A subscription into the cluster loses no rows in a failover (docs/slots.md)."""
import time

import pytest

from harness.commands import configure, log, pgdba
from harness.logical import codes, fail_over, replication_stalled
from harness.pooler import running_postgres
from harness.postgres import MAJOR
from harness.timing import record_time
from harness.waiting import stays, wait_until

pytestmark = pytest.mark.timeout(300)

NAME = '"it\'s ""meters"""'
COMMIT_LEVEL = "select subsynccommit from pg_subscription"


@pytest.fixture
def publisher(cluster):
    with running_postgres("wal_level=logical") as server:
        server.sql("create table readings (id int primary key); create publication readings for table readings")
        cluster.primary().sql("create table readings (id int primary key)", 30)
        yield server
        cluster.primary().sql(f"drop subscription {NAME}", 60)
        cluster.primary().sql("drop table readings", 30)


def subscribe(node, publisher):
    node.sql(f"create subscription {NAME} connection 'host=127.0.0.1 port={publisher.port} user=postgres dbname=postgres' "
             "publication readings with (slot_name = meters)", 30)


def replicate(publisher, node, number):
    publisher.sql(f"insert into readings values ({number})")
    wait_until(f"row {number} has arrived", 120, lambda: node.sql(f"select count(*) from readings where id = {number}") == ("1",))


def test_a_failover_loses_no_published_row(cluster, publisher):
    """The subscription confirmed rows that only the failed primary had, and the publisher never sent them again. It also did so
    with synchronous_commit = on if the postmaster was killed before the apply worker."""
    old = cluster.primary()
    subscribe(old, publisher)
    began = time.monotonic()
    wait_until("the subscription is synchronous", 30, lambda: old.sql(COMMIT_LEVEL) == ("on",))
    record_time("slots.subscription_becomes_synchronous", time.monotonic() - began)
    assert "setting synchronous_commit = on" in log(cluster, old.name)
    replicate(publisher, old, 0)
    wait_until("the initial copy has finished", 30, lambda: old.sql("select srsubstate from pg_subscription_rel") == ("r",))
    with replication_stalled(old):
        for number in range(1, 101):
            publisher.sql(f"insert into readings select {number} from pg_sleep(0.02)")
        new = fail_over(cluster, old)
    replicate(publisher, new, -1)
    assert new.sql("select count(*) from readings where id > 0") == ("100",)
    cluster.act("start", old.name)
    cluster.wait_healthy(120)


def test_status_shows_a_failing_subscription_and_a_setting_keeps_its_commit_level(cluster, publisher):
    primary = cluster.primary()
    configure(cluster, "synchronous_subscriptions=false")
    subscribe(primary, publisher)
    replicate(publisher, primary, 0)
    stays("synchronous_commit is unchanged", 3, lambda: primary.sql(COMMIT_LEVEL) == ("off",), every=0.5)
    [shown] = cluster.status()["subscriptions"]
    assert (shown["name"], shown["running"], shown["synchronous"]) == ('it\'s "meters"', True, False) and shown["lag_ms"] >= 0
    assert 'subscription it\'s "meters" in postgres: running' in pgdba(cluster, "status").out

    primary.sql("insert into readings values (1)", 30)
    publisher.sql("insert into readings values (1)")
    wait_until("status reports the failure", 60, lambda: "subscription_down" in codes(cluster))
    assert MAJOR < 15 or cluster.status()["subscriptions"][0]["errors"] > 0
    configure(cluster, "synchronous_subscriptions=null")
    wait_until("the subscription is synchronous", 30, lambda: primary.sql(COMMIT_LEVEL) == ("on",))
