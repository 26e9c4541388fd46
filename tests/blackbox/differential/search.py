"""Checks the programs of a range of seeds, and collects the failures."""
import collections
import dataclasses
import time

from .generator import FAMILIES, generate
from .shrinker import shrink

PROGRESS_SECONDS = 15


@dataclasses.dataclass
class Findings:
    programs: int = 0
    steps: int = 0
    groups: dict = dataclasses.field(default_factory=dict)    # shrunk form -> list of (seed, failure)
    unshrunk: dict = dataclasses.field(default_factory=dict)  # kind of difference -> seeds

    def summary(self):
        failed = sum(map(len, (*self.groups.values(), *self.unshrunk.values())))
        return f"{self.programs} programs, {self.steps} steps compared, {failed} programs failed"

    def __str__(self):
        parts = []
        for (kind, families), members in sorted(self.groups.items()):
            seed, failure = min(members, key=lambda member: len(str(member[1])))
            others = "".join(f", {other}" for other, _ in members if other != seed)
            parts.append(f"{kind} [{', '.join(families)}], seed {seed}{others}\n{failure}\n")
        parts += [f"not shrunk: {kind}, seeds {', '.join(map(str, seeds))}" for kind, seeds in sorted(self.unshrunk.items())]
        return "\n".join([*parts, self.summary()])


def form_of(failure):
    """Failures with the same kind of difference and steps of the same families probably have the same cause."""
    return failure.difference.kind, tuple(sorted({step.family for step in failure.program.steps} - {"connect", "disconnect"}))


def search(testbed, seeds, seconds, families=tuple(FAMILIES), keep_going=False, shrink_seconds=60, shrink_limit=3, progress=print):
    """Stops at the first failure unless `keep_going` is set. At most `shrink_limit` failures of each kind are shrunk."""
    findings, kinds = Findings(), collections.Counter()
    started = reported = time.monotonic()
    for seed in seeds:
        if time.monotonic() - started > seconds:
            break
        before = testbed.compared_steps
        failure = testbed.check(generate(seed, families, testbed.catalog))
        findings.programs += 1
        findings.steps += testbed.compared_steps - before
        if failure:
            kind = failure.difference.kind
            progress(f"seed {seed}: {kind} at step {len(failure.program.steps)}")
            kinds[kind] += 1
            if kinds[kind] > shrink_limit:
                findings.unshrunk.setdefault(kind, []).append(seed)
            else:
                failure = shrink(testbed.check, failure, shrink_seconds)
                findings.groups.setdefault(form_of(failure), []).append((seed, failure))
            if not keep_going:
                break
        if time.monotonic() - reported > PROGRESS_SECONDS:
            reported = time.monotonic()
            progress(findings.summary())
    return findings
