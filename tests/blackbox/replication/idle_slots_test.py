"""Copies of declared logical slots follow the primary while nothing is written (docs/slots.md)."""
import json
import time

import pytest

from harness.client import ask
from harness.servers import http
from harness.timing import record_time
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(500)

POSITION = "select max(confirmed_flush_lsn::text) from pg_replication_slots where slot_name = 'app'"
STANDBYS = ("m2", "m3", "m4")


def post(site, method, path, **body):
    code, text = http(f"http://127.0.0.1:{site.agents['m1'].rest}/{path}", method, json.dumps(body), seconds=90)
    assert code == 200, text


def wait_for_copies(site, measurement):
    began = time.monotonic()
    position = wait_until("the primary has the slot", 60, lambda: site.sql("m1", POSITION)[0])
    for name in STANDBYS:
        wait_until(f"the copy on {name} is at {position}", 90, lambda: site.sql(name, POSITION)[0] == position)
    record_time(measurement, time.monotonic() - began)


def consume(site):
    shop = site.conninfo("m1") + " dbname=shop"
    ask(shop, "insert into orders values (1)", 30)
    changes = ask(shop, "select string_agg(data, ' ') from pg_logical_slot_get_changes('app', null, null)", 30)
    assert "public.orders: INSERT" in changes[0]


def test_copies_reach_the_position_of_an_idle_primary(site):
    """A slot of another database than postgres never advanced. Others took up to 10 s, and their first copy 10 s more on each standby."""
    dcs = {"ttl": 30, "postgresql": {"parameters": {"wal_level": "logical"}}}
    site.agent("m1", dcs=dcs, bootstrap={"delay": 0})
    site.wait_leader("m1", 90)
    site.sql("m1", "create database shop")
    ask(site.conninfo("m1") + " dbname=shop", "create table orders (id int)", 30)
    site.agent("m2")
    site.agent("m3")
    site.agent("m4", top={"tags": {"replicatefrom": "m2"}})
    for name, source in zip(STANDBYS, ("m1", "m1", "m2")):
        site.wait_replica(name, source, 90)

    post(site, "PATCH", "config", slots={"app": {"type": "logical", "database": "shop", "plugin": "test_decoding"}})
    wait_for_copies(site, "slots.first_copy_on_three_standbys")
    site.wait_replica("m4", "m2", 90)
    for _ in range(2):
        consume(site)
        wait_for_copies(site, "slots.advance_of_copies")

    post(site, "POST", "restart")
    site.wait_leader("m1", 90)
    consume(site)
    wait_for_copies(site, "slots.advance_after_primary_restart")
