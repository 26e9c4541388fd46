"""Makes a pooler route reads to replicas, and counts them."""
import collections
import contextlib
import functools
import threading
import time

import psycopg
from psycopg.rows import dict_row

from .client import Session, Unreachable
from .journal import CheckedThread

ROUTING = "options='-c pgdba.route_reads=on'"


@contextlib.contextmanager
def repeating(*steps):
    """Calls each function again and again, in a thread of its own, until the block is left."""
    over = threading.Event()

    def repeat(step):
        while not over.is_set():
            step()

    threads = [CheckedThread(repeat, step) for step in steps]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        over.set()
        for thread in threads:
            thread.join()


class Reconnecting:
    """A client that connects again after it has lost its connection. Every wait is limited to `seconds`."""

    def __init__(self, conninfo, seconds=5):
        self.conninfo, self.seconds = conninfo, seconds
        self.errors = collections.Counter()
        self._session = None

    def row(self, sql, *parameters):
        """The first row, or None if the statement has not succeeded."""
        try:
            self._session = self._session or Session(self.conninfo, self.seconds)
            answer = self._session.query(sql, self.seconds, parameters)
            if answer.outcome == "ok":
                return answer.row
            self.errors[answer.text] += 1
        except Unreachable as error:
            self.errors[str(error)] += 1
        self.close()
        time.sleep(0.05)
        return None

    def close(self):
        if self._session:
            self._session.close()
        self._session = None


@contextlib.contextmanager
def busy_primary(*conninfos):
    """One client for each connection string keeps a statement running on the primary. A pooler routes no read away from an idle primary."""
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(contextlib.closing(Reconnecting(conninfo))) for conninfo in conninfos]
        with repeating(*(functools.partial(client.row, "select pg_sleep(0.1)") for client in clients)):
            yield


def read_counts(console, event="read"):
    """The counts of an event in SHOW READS, by its detail: the member for `read`, and the reason for `not_routed`."""
    counts = collections.Counter()
    with psycopg.connect(console, autocommit=True, connect_timeout=30, row_factory=dict_row) as connection:
        for row in connection.execute("show reads"):
            if row["event"] == event:
                counts[row["detail"]] += int(row["count"])
    return counts
