"""Checks the cases of a range of seeds concurrently, because the pooler pauses before each recovery."""
import dataclasses
import threading
import time
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait

from .generator import configuration_of, generate

PROGRESS_SECONDS = 15
SECONDS_PER_CASE = 0.5
SEEDS_SHOWN = 12


@dataclasses.dataclass
class Findings:
    cases: int = 0
    cuts: int = 0
    recoveries: dict = dataclasses.field(default_factory=dict)
    groups: dict = dataclasses.field(default_factory=dict)  # kind of violation -> list of (seed, account)

    def add(self, seed, verdict):
        self.cases += 1
        self.cuts += verdict.cuts
        if verdict.kind:
            self.groups.setdefault(verdict.kind, []).append((seed, verdict.account))

    def summary(self):
        recoveries = "".join(f", {count} {outcome}" for outcome, count in self.recoveries.items())
        return f"{self.cases} cases, {self.cuts} cuts{recoveries}; {sum(map(len, self.groups.values()))} cases failed"

    def __str__(self):
        parts = []
        for members in self.groups.values():
            seed, account = min(members, key=lambda member: len(member[1]))
            others = [str(other) for other, _ in members if other != seed]
            parts.append(f"seed {seed}" + (f" and {len(others)} more ({', '.join(others[:SEEDS_SHOWN])})" if others else "") + f"\n{account}\n")
        return "\n".join([*parts, self.summary()])


def search(testbed, seeds, seconds, keep_going=False, progress=print):
    """Starts no case after the first failure unless `keep_going` is set. `seeds` is a range, through which each configuration advances separately."""
    def seeds_of(configuration):
        return (seed for seed in seeds if configuration_of(seed) == configuration)

    def serve(lane):
        while time.monotonic() < deadline and not stopped.is_set():
            began = time.monotonic()
            with lock:
                seed = next(remaining[lane.configuration], None)
            if seed is None:
                return
            try:
                verdict = lane.check(testbed.pooler.port, generate(seed))
            except Exception as error:
                raise AssertionError(f"seed {seed}: {error!r}\n{testbed.pooler.tail(10)}") from error
            with lock:
                findings.add(seed, verdict)
            if verdict.kind and not keep_going:
                stopped.set()
            if lane.configuration[0] == "off":  # it has no recovery to wait for, and would take the processors from the others
                stopped.wait(began + SECONDS_PER_CASE - time.monotonic())

    findings, lock, stopped, deadline = Findings(), threading.Lock(), threading.Event(), time.monotonic() + seconds
    remaining = {lane.configuration: seeds_of(lane.configuration) for lane in testbed.lanes}
    with ThreadPoolExecutor(len(testbed.lanes)) as threads:
        futures = [threads.submit(serve, lane) for lane in testbed.lanes]
        try:
            while wait(futures, PROGRESS_SECONDS, FIRST_EXCEPTION).not_done and not any(each.done() and each.exception() for each in futures):
                with lock:
                    progress(findings.summary())
        finally:
            stopped.set()
    for future in futures:
        future.result()
    findings.recoveries = testbed.recoveries()
    return findings
