"""Runs one plan, with the checks after each step."""
import contextlib
import copy
import dataclasses
import itertools
import subprocess
import time
import traceback

from harness.conditions import await_agreement
from harness.restore_oracle import Contents, read_contents
from harness.waiting import wait_until

from . import database, healing
from .backup_steps import check_repository
from .credentials import Credentials
from .environments import ENVIRONMENTS, TIMEOUT
from .generator import KINDS
from .kinds import State
from .ledger import Ledger, Loss
from .operations import Operator, Refusal
from .outside import OutsideServer
from .plan import Failure, Violation, require
from .storage import Storage

LOG_LINES = 40
CHECKSUM = "select count(*), sum(hashint8(id)::bigint) from journal"


@dataclasses.dataclass(frozen=True)
class Point:
    """The expected data at some time in `interval`, to which a restore or a rollback returns."""

    interval: tuple
    losses: tuple
    contents: Contents
    passwords: dict
    version: int
    target: tuple = ()  # the arguments of `restore`


class Life:
    def __init__(self, setup, transcript):
        self.setup, self.transcript, self.state = setup, transcript, State.initial(setup)
        self.environment = ENVIRONMENTS[setup.environment](setup, transcript)
        self.operator, self.ledger = Operator(self), Ledger(self.environment, direct=setup.own_archive)
        self.workload, self.credentials = database.Workload(self), Credentials()
        self.has_schema, self.checks = False, itertools.count()
        self.parameters = {}  # those that the steps have set
        self.physical_slots, self.storage, self.outside = set(), None, None
        self.restore_points, self.rollback_point = [], None
        # As of the last time that the cluster was healthy.
        self.primary, self.replicas, self.kept, self.version, self.paused = None, [], [], setup.version, False

    @property
    def running(self):
        return [self.primary, *self.replicas]

    def machine(self, choice=0):
        return self.environment.machines[choice % len(self.environment.machines)]

    def replica(self, choice):
        return self.replicas[choice % len(self.replicas)]

    def status(self, machine):
        return machine.pgdba("status", "-o", "json", code=None).json()

    def sql(self, statement, name="postgres"):
        return database.query(self.primary.address, statement, name, 120)

    def execute(self, statement, name="postgres"):
        """A statement that changes something, and so belongs in the transcript."""
        self.transcript.sql(self.machine().name, statement, name)
        return self.sql(statement, name)

    def heal(self):
        healing.heal(self)

    def point(self, began, target=()):
        return Point((began, time.monotonic()), self.ledger.losses, copy.deepcopy(self.workload.model), dict(self.credentials.current), self.version, target)

    def return_to(self, point, began, messages):
        """A command that started at `began` has returned the cluster to the point."""
        self.ledger.losses = (*point.losses, Loss(point.interval, (began, time.monotonic())))
        self.ledger.timelines_since = time.monotonic()
        self.workload.model = copy.deepcopy(point.contents)
        self.credentials.return_to(point.passwords, messages)
        # Recovery needs the earlier value of a parameter that has been lowered since.
        if any(member["pending_restart"] for member in self.status(self.machine())["members"]):
            self.heal()
            self.operator.run(self.machine(), "cluster", "restart", "--pending", "--yes", *TIMEOUT)

    def create(self):
        self.environment.create(self.operator)
        database.create(self)
        self.has_schema = True
        if self.setup.own_archive:
            self.storage = Storage(self)
        if self.setup.logical:
            self.outside = self.environment.enter_context(OutsideServer(self))
            self.outside.create()
        self.environment.enter_context(self.ledger)
        self.check()

    def take(self, step):
        """A step that does not apply is left out. That happens after the shrinker or the advice has changed the course of the life."""
        kind = KINDS[step.kind]
        if not kind.applies(self.state):
            return
        self.transcript.note(f"step {step}")
        self.workload.advance(step.choice)
        self.operator.begin(step, kind.refused(self.state))
        with contextlib.suppress(Refusal):
            kind.run(self, step.choice)
            self.transcript.count("step", kind.name)
        self.state = kind.after(self.state)
        self.check()

    def check(self):
        self.heal()
        self.state = dataclasses.replace(self.state, paused=self.paused)
        self.ledger.wait_for_write(120)
        observer = self.running[next(self.checks) % len(self.running)]
        await_agreement(observer.origin, lambda: self.status(observer.machine))
        self.check_data(self.primary.address)
        if self.outside:
            self.outside.check()
        self.credentials.check(self)
        require(bool(self.kept) != self.state.complete, "effect", f"the upgrade is {self.state.upgrade}, but the kept members are {self.kept}")
        for member in self.running:
            for name, value in self.parameters.items():
                (actual,) = database.query(member.address, f"show {name}")
                require(actual == value, "effect", f"{name} is {actual} on {member.name}, not {value}")
        check_repository(self)

    def check_at_end(self):
        self.transcript.note("final checks")
        if self.storage:
            self.storage.check()
        self.ledger.stop()
        wait_until("all members have the same journal", 120,
                   lambda: len({tuple(database.query(member.address, CHECKSUM, "books")) for member in self.running}) == 1, every=0.5)

    def check_data(self, address, writes=None):
        self.ledger.verify_against(database.conninfo(address, "books"), writes)
        contents = read_contents(lambda statement, name: database.query(address, statement, name))
        require(contents == self.workload.model, "contents", f"expected {self.workload.model}, found {contents}")
        (birds,) = database.query(address, "select count(*) from birds where sort_key(name) = 'bird 7' and name % 'Bird 7'", "reports")
        require(birds == "1", "contents", f"the indexed table has {birds} matching rows")

    def logs(self):
        parts = []
        for machine in self.environment.machines + [site.machine for site in [self.environment.site] if site]:
            for words in (("status",), ("doctor",), ("logs", "-n", LOG_LINES)) if machine.powered else ():
                with contextlib.suppress(subprocess.TimeoutExpired):
                    result = machine.pgdba(*words, code=None)
                    parts.append(f"{machine.name}$ pgdba {words[0]}\n{result.out}{result.err}")
        return "\n".join(parts)


def run_plan(plan, transcript, deadline=float("inf")):
    """Returns a Failure or None. No step starts after the deadline."""
    life, started = Life(plan.setup, transcript), 0
    with life.environment:
        try:
            life.create()
            for step in plan.steps:
                if time.monotonic() >= deadline:
                    break
                started += 1
                life.take(step)
            life.check_at_end()
        except Violation as error:
            return Failure(plan.with_steps(plan.steps[:started]), error.check, str(error), str(transcript), life.logs())
        except Exception as error:
            return Failure(plan.with_steps(plan.steps[:started]), type(error).__name__, traceback.format_exc(), str(transcript), life.logs())
    return None
