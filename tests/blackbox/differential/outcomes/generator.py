"""Turns a seed into a case: a few transactions of one client, and the circumstances of the cut."""
import dataclasses
import itertools
import random

from harness.proxy import TO_POOLER, TO_SERVER

from ..arguments import TRACKING_VALUES
from . import schema
from .cuts import CRASH, DELAYED, RESET, SILENT

frozen = dataclasses.dataclass(frozen=True)
CONFIGURATIONS = tuple(itertools.product(TRACKING_VALUES, ("retry", "replay")))
SIMPLE, UNNAMED, NAMED = "simple", "unnamed", "named"
FAILING = "select 1 / (n - 1) from numbers"


@frozen
class Command:
    sql: str
    path: schema.Path = None  # of a write
    slot: int = 0             # distinguishes the keys of a case
    behavior: str = "always"

    @property
    def plain(self):
        return self.path is None or self.path.plain


@frozen
class Request:
    """A Query, or the messages up to a Sync."""

    commands: tuple
    protocol: str
    binds_keys: bool = False


@frozen
class PlannedCut:
    direction: str
    kinds: str       # the message types that can be replaced by the cut; empty for all
    position: float  # from 0 to 1, among those messages in a run without a cut
    manner: str


@frozen
class Case:
    seed: int
    rounds: tuple           # the requests of a round are sent at once
    cuts: tuple             # a second one can interrupt the recovery
    ignores_errors: bool    # the client continues a failed block up to its COMMIT
    rival: bool             # at the cut, another session changes the condition of the conditional writes
    changing: str           # the object whose definition changes, if any
    states: tuple           # of that object: in the run without a cut, before the cut, and after it

    @property
    def configuration(self):
        return configuration_of(self.seed)

    @property
    def writes(self):
        return [command for requests in self.rounds for request in requests for command in request.commands if command.path]


def configuration_of(seed):
    """The values of session_tracking and transaction_recovery."""
    return CONFIGURATIONS[seed % len(CONFIGURATIONS)]


class Generator:
    def __init__(self, seed):
        self.seed, self.random, self.slots = seed, random.Random(seed), itertools.count(1)
        # One unprovable statement makes a whole transaction unprovable, so a case concentrates on one way to write.
        self.theme = self.random.choices(["reads", "plain", "hidden", "changing", "mixed"], [2, 2, 8, 4, 2])[0]
        self.path = self.random.choice(schema.CHANGING_WRITES if self.theme == "changing" else schema.HIDDEN_WRITES)

    def chance(self, probability):
        return self.random.random() < probability

    def command(self):
        if self.theme == "reads" or self.chance(0.2):
            return Command(self.random.choice(list(schema.PLAIN_READS)))
        if self.chance(0.03):
            return Command(FAILING)
        path = self.random.choice({"plain": schema.PLAIN_WRITES, "mixed": schema.PLAIN_WRITES * 3 + schema.HIDDEN_WRITES}.get(self.theme, [self.path]))
        behaviors = [name for name in schema.BEHAVIORS if name != "random result" or "'stored'" not in path.sql]
        behavior = self.random.choice([*behaviors, "handler", "if free"] if path.returns_result else schema.PREDICTABLE)
        return Command(path.sql, path, next(self.slots), behavior)

    def request(self, *commands, protocol=None):
        return Request(commands, protocol or self.random.choice([SIMPLE, SIMPLE, UNNAMED, NAMED]), self.chance(0.5))

    def transaction(self):
        """Its requests."""
        commands = [self.command() for _ in range(self.random.choice([1, 1, 1, 2, 3]))]
        if self.chance(0.55):
            return [self.request(*commands)]
        if self.chance(0.1):
            commands.insert(0, Command("set local work_mem = '5MB'"))
        if self.chance(0.1):
            commands += [Command("savepoint point"), self.command(), Command("rollback to point")]
        begin = self.random.choice(["begin", "begin", "begin isolation level repeatable read"])
        commands = [Command(begin), *commands, Command("commit" if self.chance(0.9) else "rollback")]
        protocol = self.random.choice([SIMPLE, UNNAMED, NAMED, None])
        first = self.random.choice([1, 1, 1, 1, 2, len(commands)])
        return [self.request(*commands[:first], protocol=protocol), *(self.request(each, protocol=protocol) for each in commands[first:])]

    def cut(self, manners):
        """The messages around a commit matter most. They begin or end a request, and come late."""
        manner = self.random.choice(manners)
        direction = TO_SERVER if manner == DELAYED else self.random.choice([TO_SERVER, TO_POOLER])
        kinds = self.random.choice(["", "QS" if direction == TO_SERVER else self.random.choice(["TC", "Z"])])
        return PlannedCut(direction, kinds, self.random.random() if self.chance(0.5) else 1 - self.random.random() / 4, manner)

    def case(self):
        requests = [request for _ in range(self.random.choice([1, 1, 1, 2, 3])) for request in self.transaction()]
        pipelining = self.random.choice([0, 0, 0, 0.5, 1])
        rounds = []
        for request in requests:
            if rounds and self.chance(pipelining):
                rounds[-1] += (request,)
            else:
                rounds.append((request,))
        changing = self.path.changing
        # No pooler can know which definition a request will meet if it is still in transit.
        cuts = [self.cut([CRASH] * 8 + [SILENT, RESET] + ([] if changing else [DELAYED]))]
        if self.chance(0.1):
            cuts.append(dataclasses.replace(self.cut([CRASH, CRASH, SILENT]), position=self.random.random() * 2))
        before, after = self.random.choice([(schema.WRITES, schema.READS)] * 3 + [(schema.WRITES, schema.DROPPED), (schema.READS, schema.WRITES)])
        states = (self.random.choice([schema.READS, before]), before, after) if changing else ()
        return Case(self.seed, tuple(rounds), tuple(cuts), self.chance(0.3), self.chance(0.6), changing, states)


def generate(seed):
    return Generator(seed).case()
