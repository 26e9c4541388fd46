"""One run of the runner: executes steps, which may come from several threads, and prints the summary."""
from __future__ import annotations

import collections
import contextlib
import threading
import time
from typing import Iterator

from . import children
from .frameworks import Framework
from .results import Result, error_excerpt, may_be_repeated, skip_is_allowed
from .stalls import StallMonitor

Report = tuple[list[Result], list[tuple[float, str]], list[str]]  # results, steps and notes


def clock(seconds: float) -> str:
    return f"{int(seconds) // 60}:{int(seconds) % 60:02}"


class Session:
    def __init__(self, ci: bool, started: float | None = None) -> None:
        self.ci = ci
        self.results: list[Result] = []
        self._steps: list[tuple[float, str]] = []
        self._notes: list[str] = []
        self._stalls = StallMonitor()
        self._started = started or time.monotonic()

    def branch(self) -> Session:
        """An empty session with the same clock, for a child process."""
        return Session(self.ci, self._started)

    def report(self) -> Report:
        return self.results, self._steps, self._notes

    def merge(self, report: Report) -> None:
        results, steps, notes = report
        self.results += results
        self._steps += steps
        self._notes += notes

    def command(self, title: str, *command: str) -> bool:
        """A step that counts as one test, such as a build."""
        with self._step(title) as results:
            results.append(Result(title, "passed" if children.run(command) == 0 else "failed"))
        return results[0].outcome == "passed"

    def tests(self, title: str, framework: Framework) -> None:
        with self._step(title) as results:
            results += [self._check_skip(self._repeat_after_stall(result, framework)) for result in framework.run()]

    def fail(self, description: str) -> None:
        self.results.append(Result(description, "failed"))

    def leave_out(self, suite: str, reason: str) -> None:
        self.note(f"left out: {suite}: {reason}")

    def note(self, line: str) -> None:
        self._notes.append(line)

    def _repeat_after_stall(self, result: Result, framework: Framework) -> Result:
        stall = self._stalls.longest(result.start, result.end) if result.outcome == "failed" else 0.0
        if not may_be_repeated(result, stall):
            return result
        children.say(f"\n-- the machine stalled for {stall:.1f} s during {result.name}; repeating it once")
        passed = [(again.name, again.outcome) for again in framework.repeat(result.name)] == [(result.name, "passed")]
        self._notes.append(f"repeated after a stall of {stall:.1f} s, and {'passed' if passed else 'failed again'}: {result.name}")
        return Result(result.name, "passed") if passed else result

    def _check_skip(self, result: Result) -> Result:
        if result.outcome == "skipped" and not skip_is_allowed(result.detail, self.ci):
            return Result(f"{result.name} (skip not allowed by tests/runner/results.py: {result.detail})", "failed")
        return result

    @contextlib.contextmanager
    def _step(self, title: str) -> Iterator[list[Result]]:
        """Only the main thread shows its output as it arrives."""
        started = time.monotonic()
        results: list[Result] = []
        with contextlib.nullcontext() if threading.current_thread() is threading.main_thread() else children.buffered_output():
            children.say(f"\n== [{clock(started - self._started)}] {title}")
            yield results
            self.results += results
            counts = collections.Counter(result.outcome for result in results)
            outcome = ", ".join(f"{counts[name]} {name}" for name in ("passed", "failed", "skipped") if counts[name])
            duration = clock(time.monotonic() - started)
            self._steps.append((started, f"{clock(started - self._started):>7}{duration:>7}  {title}: {outcome}"))
            children.say(f"-- {duration}  {title}: {outcome}")

    def failed(self) -> bool:
        return any(result.outcome == "failed" for result in self.results)

    def summary(self) -> str:
        """Other programs read the last line: "N passed, N failed"."""
        counts = collections.Counter(result.outcome for result in self.results)
        skips = collections.Counter(result.detail for result in self.results if result.outcome == "skipped")
        return "\n".join([
            f"{'start':>7}{'time':>7}",
            *(line for _, line in sorted(self._steps)),
            f"{clock(time.monotonic() - self._started):>14}  total",
            *(f"skipped {count}: {reason}" for reason, count in skips.items()),
            *self._notes,
            *(line for result in self.results for line in error_excerpt(result)),
            *(f"failed: {result.name}" for result in self.results if result.outcome == "failed"),
            f"{counts['passed']} passed, {counts['failed']} failed",
        ])
