"""Counts the statements and round trips that a pooler sends to its servers through a Relay."""
import dataclasses
import itertools
import re

from .proxy import TO_SERVER
from .waiting import wait_until
from .wire import SYNC, bind, execute, parse, query

SESSION_CHECK = re.compile(r"pg_catalog\.(current_setting|pg_show_all_settings|pg_settings|pg_lock_status|pg_listening_channels|pg_cursor|pg_my_temp_schema)")
FIRST, LAST = "select 'first marker'", "select 'last marker'"
PROTOCOLS = ["simple", "prepared"]
_numbers = itertools.count(1)


@dataclasses.dataclass
class Traffic:
    """The catalog queries are counted only in `catalog_queries`."""

    round_trips: int = 0
    added: list = dataclasses.field(default_factory=list)  # the pooler's own statements, as pairs of a prepared statement's name (or None) and the text
    parsed: list = dataclasses.field(default_factory=list)
    catalog_queries: int = 0

    @property
    def checks(self):
        return [(name, sql) for name, sql in self.added if SESSION_CHECK.search(sql)]

    def __repr__(self):
        return f"{self.round_trips} round trips, {len(self.added)} added statements: {list(dict.fromkeys(self.added))}, {len(self.parsed)} Parse messages"


def requests_for(client, protocol, statements):
    """The messages that run each statement. The prepared protocol prepares them first, as pgbench does."""
    if protocol == "simple":
        return {sql: query(sql) for sql in statements}
    requests = {}
    for sql in statements:
        name = f"s{next(_numbers)}"
        client.rows(parse(name, sql), SYNC)
        requests[sql] = bind(name) + execute() + SYNC
    return requests


def measure(relay, client, requests, times=1):
    """Runs the requests between two markers. The last marker waits for the session check of the statement before it."""
    recording = relay.arm(number=0)
    client.sql(FIRST)
    for request in list(requests.values()) * times:
        client.rows(request)
    client.sql(LAST)
    relay.disarm()
    texts = [message.sql.decode() for message in recording.passed]
    traffic, directions = Traffic(), {}
    for message in recording.passed[texts.index(FIRST) + 1:texts.index(LAST)]:
        sql, begins = message.sql.decode(), message.direction == TO_SERVER and directions.get(message.link) != TO_SERVER
        directions[message.link] = message.direction
        if message.catalog:
            traffic.catalog_queries += begins
            continue
        traffic.round_trips += begins
        if sql and message.kind == "P":
            traffic.parsed.append(sql)
        elif sql and sql not in requests:
            traffic.added.append((message.body.split(b"\0")[1].decode() if message.kind == "B" else None, sql))
    return traffic


def steady_traffic(relay, client, requests, times, check):
    """Repeats the measurement until check() raises nothing: calls are checked while the pooler has not read the catalog recently."""
    def attempt():
        traffic = measure(relay, client, requests, times)
        check(traffic)
        return traffic

    return wait_until("the traffic is steady", 90, attempt, every=0.02)


def wait_unchecked(relay, client, sql):
    """Runs the statement until no session check follows it."""
    def check(traffic):
        assert not traffic.checks, traffic

    steady_traffic(relay, client, {sql: query(sql)}, 1, check)
