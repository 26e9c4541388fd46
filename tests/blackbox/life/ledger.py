"""The journal, and which of its writes a restore, a rollback or a forced promotion may or must discard."""
import contextlib
import dataclasses
import itertools
import threading
import time

from psycopg import OperationalError

from harness.client import Session, ask_all
from harness.journal import CheckedThread, Journal, second_primary
from harness.waiting import wait_until

from .plan import require

LOGIN = "user=clerk password=clerk dbname=books gssencmode=disable target_session_attrs=read-write"


@dataclasses.dataclass(frozen=True)
class Loss:
    """The history was cut at some time in `cut`, and continued at some time in `resumed`. Both are pairs of time.monotonic()."""

    cut: tuple
    resumed: tuple

    def may_discard(self, write):
        return write.answered >= self.cut[0] and write.sent <= self.resumed[1]

    def must_discard(self, write):
        return write.sent > self.cut[1] and write.answered < self.resumed[0]


def compare(writes, losses, present):
    """Returns the IDs of the writes that are missing, and of those that should not be there."""
    missing = [write.id for write in writes if write.outcome == "ok" and write.id not in present and not any(loss.may_discard(write) for loss in losses)]
    unexpected = [write.id for write in writes if write.id in present and (write.outcome == "failed" or any(loss.must_discard(write) for loss in losses))]
    return missing, unexpected


class Poolers:
    """Takes the place of journal.Endpoints. Each connection goes to the next of the poolers that exist at that time."""

    ports = (6432,)

    def __init__(self, environment, direct):
        self.environment, self.turns, self.has_direct = environment, itertools.count(), direct

    @property
    def direct(self):
        """The address with which libpq finds the primary without a pooler."""
        members = self.environment.members
        return [f"host={','.join(member.host for member in members)} port={','.join(str(member.port) for member in members)}"] if self.has_direct else []

    def conninfo(self, ports=None, read_write=True):
        poolers = self.environment.poolers + [site.pooler for site in [self.environment.site] if site]
        addresses = poolers + self.direct
        return f"{addresses[next(self.turns) % len(addresses)]} {LOGIN}"


class Ledger(Journal):
    reconnect_pause = 0.5

    def __init__(self, environment, direct):
        """With `direct`, every second connection bypasses the pooler."""
        super().__init__(Poolers(environment, direct), writers=2, pause=0.1, patience=10, write_patience=30, most_slack=1)
        self.losses = ()
        self.timelines_since = 0  # an upgrade or a restore can reuse timeline numbers

    def prepare(self):
        """database.py creates the table."""

    def connect_without_warnings(self, pooler):
        """Session would take PostgreSQL's warning of a canceled wait for an unknown outcome. Applications do not."""
        return Session(f"{pooler} {LOGIN} options='-c client_min_messages=error'", 3)

    def write_with_timeout(self, session, seconds):
        """Like a driver, sends a cancel request after `seconds` and then waits for the answer. Returns the running thread, which closes the session."""
        def write():
            with contextlib.closing(session):
                self.write_once(session, self.writers, self.write_patience)

        def cancel():
            with contextlib.suppress(OperationalError):  # another fault has stopped the pooler
                request.cancel()

        request, client, timeout = session.connection.get_cancel(), CheckedThread(write), threading.Timer(seconds, cancel)
        timeout.daemon = True
        client.start()
        timeout.start()
        return client

    def wait_for_write(self, seconds):
        now = time.monotonic()
        wait_until("the journal has a new acknowledged write", seconds, lambda: self.acknowledged_since(now))

    def verify_against(self, conninfo, writes=None):
        writes = self.snapshot() if writes is None else writes
        missing, unexpected = compare(writes, self.losses, set(map(int, ask_all(conninfo, "select id from journal", 60))))
        require(not missing, "lost writes", f"{len(missing)} acknowledged writes are missing: {missing[:20]}")
        require(not unexpected, "unexpected writes", f"{len(unexpected)} refused or discarded writes are present: {unexpected[:20]}")
        pairs = second_primary([write for write in writes if write.sent > self.timelines_since])
        require(not pairs, "two primaries", f"an older timeline acknowledged a write after a newer one: {pairs[:2]}")
