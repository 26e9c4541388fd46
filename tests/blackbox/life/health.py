"""The health of the cluster as SQL shows it, compared with `status`."""
import contextlib
import time

from harness.client import Unreachable
from harness.waiting import wait_until

from .database import DRAIN_SLOT, SLOT, query
from .plan import require

SELF_HEALING_SECONDS = 150  # a new replica can need a minute for its copy of the logical slot
FALSE_OK_SECONDS = 25  # the manual allows `status` 10 s to detect a stall
QUERY_SECONDS = 5
STANDBYS = "select coalesce(string_agg(application_name, ' '), '') from pg_stat_replication where state = 'streaming' and sync_state = 'quorum'"


def find_primary(members):
    primaries = []
    for member in members:
        with contextlib.suppress(Unreachable, RuntimeError):
            if member.machine.powered and query(member.address, "select pg_is_in_recovery()", seconds=QUERY_SECONDS)[0] == "f":
                primaries.append(member)
    assert len(primaries) == 1, f"the primaries are {[member.name for member in primaries]}"
    return primaries[0]


def require_replication(life, primary, replicas):
    """What quorum mode promises: a commit succeeds, and every replica receives it."""
    if life.has_schema:
        query(primary.address, "insert into probe default values", "books", QUERY_SECONDS)
    (position,) = query(primary.address, "select pg_current_wal_flush_lsn()", seconds=QUERY_SECONDS)
    names = {member.name for member in replicas}
    wait_until(f"{sorted(names)} are quorum standbys at {position}", 2,
               lambda: names <= set(query(primary.address, f"{STANDBYS} and flush_lsn >= '{position}'", seconds=QUERY_SECONDS)[0].split()))


def require_health(life):
    """Raises an exception that says what is missing. Only a member that an upgrade keeps on the old version may be stopped."""
    environment = life.environment
    primary = find_primary(environment.members)
    version = primary.data_version()
    kept = [member for member in environment.members if member.data_version() < version]
    assert len(kept) <= 1, f"{[member.name for member in kept]} have the old version"
    replicas = [member for member in environment.members if member not in (primary, *kept)]
    require_replication(life, primary, replicas)
    for member in replicas:
        query(member.address, "select 1")
    if life.setup.slot and life.has_schema:
        query(primary.address, DRAIN_SLOT, "reports")
        for member in replicas:
            assert query(member.address, f"select 1 from pg_replication_slots where slot_name = '{SLOT}'"), f"{member.name} has no copy of the slot"
    for pooler in environment.poolers:
        assert query(pooler, "select pg_is_in_recovery()", seconds=QUERY_SECONDS)[0] == "f", f"the pooler at {pooler} leads to a replica"
    for machine in environment.machines:
        status = life.status(machine)
        problems = [text for text in status["problems"] if not (kept and text.startswith(kept[0].name) and "--finish" in text)]
        assert status["leader"] == primary.name and not problems, f"status on {machine.name} has the leader {status['leader']} and {problems}"
        assert {member["name"] for member in status["members"]} == {member.name for member in environment.members}, status["members"]
    if environment.site:
        site = life.status(environment.site.machine)
        assert site["healthy"] and site["site"]["role"] == "standby" and site["site"]["streaming"], site
    life.primary, life.replicas, life.kept, life.version, life.paused = primary, replicas, kept, version, status["pause"]


class FalseOk:
    """Fails if `status --check` keeps passing while the cluster lacks what its mode and size promise."""

    def __init__(self, life):
        self.life, self.since, self.next_poll = life, None, 0

    def poll(self):
        if time.monotonic() < self.next_poll:
            return
        began, lack = time.monotonic(), self.unreported_lack()
        self.since = (self.since or began) if lack else None
        require(not lack or began - self.since < FALSE_OK_SECONDS, "status --check", f"`status --check` has passed for {FALSE_OK_SECONDS} s, although {lack}")
        self.next_poll = time.monotonic() + 3

    def unreported_lack(self):
        members = self.life.environment.members
        # After a cut, the servers can disagree. The primary is the likeliest to report no problem.
        machines = sorted(self.life.environment.machines, key=lambda machine: not (self.life.primary and self.life.primary.machine is machine))
        if not any(machine.powered and machine.pgdba("status", "--check", code=None).code == 0 for machine in machines):
            return None
        try:
            primary = find_primary(members)
            require_replication(self.life, primary, [member for member in members if member != primary])
        except (AssertionError, Unreachable, RuntimeError) as error:
            return str(error)
        return None
