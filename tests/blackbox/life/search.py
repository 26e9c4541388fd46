"""Runs one life after another, and reports what occurred."""
import collections
import itertools
import time

from .commands import WITH_STEP
from .faults import FAULT_KINDS, OLDER_COPY
from .generator import KINDS, draw
from .lifetime import run_plan
from .shrinker import shrink
from .transcript import Transcript

EXPECTED = {"step": set(KINDS), "command": WITH_STEP, "fault": {*FAULT_KINDS["servers"], OLDER_COPY}, "advice": set(),
            "disturbance": {"SIGINT", "SIGKILL", "faults during a command", "repetition", "refusal"}}


class Search:
    def __init__(self, log, shrink_seconds):
        self.log, self.shrink_seconds, self.counts = log, shrink_seconds, collections.Counter()

    def run(self, plan, deadline=float("inf")):
        """Returns the shrunk Failure, or None."""
        failure = run_plan(plan, Transcript(self.log, self.counts), deadline)
        if failure and self.shrink_seconds:
            self.log(f"{failure}\nshrinking for {self.shrink_seconds} s")
            return shrink(lambda shorter, limit: run_plan(shorter, Transcript(), limit), failure, self.shrink_seconds)
        return failure

    def failures(self, environment, first_seed, seconds):
        deadline = time.monotonic() + seconds
        for seed in itertools.takewhile(lambda _: time.monotonic() < deadline, itertools.count(first_seed)):
            self.log(f"# seed {seed} on {environment}")
            if failure := self.run(draw(seed, environment), deadline):
                yield failure

    def occurred(self, category):
        return {name: count for (other, name), count in self.counts.items() if other == category and name}

    def summary(self):
        lines = []
        for category, expected in EXPECTED.items():
            occurred = self.occurred(category)
            lines.append(f"{category}: " + (", ".join(f"{name} {count}" for name, count in sorted(occurred.items())) or "none"))
            if absent := expected - set(occurred):
                lines.append(f"  did not occur: {', '.join(sorted(absent))}")
        return "\n".join(lines)
