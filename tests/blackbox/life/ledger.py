"""The journal, and which of its writes a restore, a rollback or a forced promotion may or must discard."""
import dataclasses
import itertools
import time

from harness.client import ask_all
from harness.journal import Journal, second_primary
from harness.waiting import wait_until

from .plan import require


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

    def __init__(self, environment):
        self.environment, self.turns = environment, itertools.count()

    def conninfo(self, ports=None, read_write=True):
        poolers = self.environment.poolers + [site.pooler for site in [self.environment.site] if site]
        return f"{poolers[next(self.turns) % len(poolers)]} user=clerk password=clerk dbname=books gssencmode=disable target_session_attrs=read-write"


class Ledger(Journal):
    reconnect_pause = 0.5

    def __init__(self, environment):
        super().__init__(Poolers(environment), writers=2, pause=0.1, patience=10, write_patience=30, most_slack=1)
        self.losses = ()
        self.timelines_since = 0  # an upgrade or a restore can reuse timeline numbers

    def prepare(self):
        """database.py creates the table."""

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
