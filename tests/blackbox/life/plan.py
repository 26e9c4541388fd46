"""A life as plain data, so that it can be stored, replayed and shrunk. Members are chosen by role when a step runs."""
import dataclasses
import json

from harness.random_faults import Fault


@dataclasses.dataclass(frozen=True)
class Setup:
    environment: str  # "up" or "servers"
    version: int  # of PostgreSQL; an upgrade leads to the next one
    slot: bool = False  # the database has a logical replication slot
    plain: bool = False  # it has no login trigger, and no index that depends on the search path
    installed: bool = False  # the distribution's programs are used, so there is no version to upgrade to
    own_archive: bool = False  # the cluster has an archive_command of its own, and therefore neither backups nor an upgrade
    logical: bool = False  # another server subscribes and publishes; no step returns to an earlier time or changes the site


@dataclasses.dataclass(frozen=True)
class Step:
    kind: str
    choice: int = 0  # selects members and variants
    faults: tuple = ()  # they occur while the command runs; the delay of each precedes it
    signal: str = ""  # interrupts the command
    signal_after: float = 0

    def __str__(self):
        disturbances = [fault.kind for fault in self.faults] + ([f"{self.signal} after {self.signal_after} s"] if self.signal else [])
        return self.kind + (f" ({', '.join(disturbances)})" if disturbances else "")


@dataclasses.dataclass(frozen=True)
class Plan:
    setup: Setup
    steps: tuple

    def with_steps(self, steps):
        return dataclasses.replace(self, steps=tuple(steps))

    def to_json(self):
        steps = ",\n".join("  " + json.dumps(dataclasses.asdict(step)) for step in self.steps)
        return f'{{"setup": {json.dumps(dataclasses.asdict(self.setup))}, "steps": [\n{steps}\n]}}\n'

    @classmethod
    def from_json(cls, text):
        def step(fields):
            faults = tuple(Fault(**{**fault, "peers": tuple(fault["peers"])}) for fault in fields.get("faults", ()))
            return Step(**{**fields, "faults": faults})
        document = json.loads(text)
        return cls(Setup(**document["setup"]), tuple(map(step, document["steps"])))


class Violation(AssertionError):
    """A failed check. The shrinker accepts a shorter plan only if the same check fails in the same kind of step."""

    def __init__(self, check, text):
        super().__init__(text)
        self.check = check


def require(condition, check, text):
    if not condition:
        raise Violation(check, text)


@dataclasses.dataclass(frozen=True)
class Failure:
    plan: Plan  # ends with the step that failed
    check: str
    text: str
    transcript: str = ""
    logs: str = ""

    @property
    def signature(self):
        return self.check, self.plan.steps[-1].kind if self.plan.steps else "setup"

    def __str__(self):
        return (f"check '{self.check}' failed in step '{self.signature[1]}': {self.text}\n\n--- logs\n{self.logs}\n--- commands\n{self.transcript}\n\n"
                f"--- save this plan, and run: /usr/bin/python3 tests/blackbox/life --replay FILE\n{self.plan.to_json()}")
