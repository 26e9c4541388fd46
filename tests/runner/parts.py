"""Runs one part of `make long` or `make check-all`, unless it has already passed with the same sources."""
from __future__ import annotations

import collections
import contextlib
import dataclasses
import datetime
import signal
import time
from typing import Iterator

from blackbox.harness import searches

from . import attempts, stages
from .attempts import Attempt
from .results import Result, skip_is_allowed
from .session import Session, clock
from .suites import LONG, PARTS

LIMIT_SECONDS = max(20 * 60, searches.scaled(20 * 60))  # for a part of make long, not counting the builds and downloads that precede it


class TimeLimit(BaseException):
    pass


@contextlib.contextmanager
def time_limit(seconds: int) -> Iterator[None]:
    """0 means no limit."""
    def expire(*_: object) -> None:
        raise TimeLimit

    previous = signal.signal(signal.SIGALRM, expire)
    signal.alarm(seconds)
    try:
        yield
    finally:
        signal.alarm(0)
        signal.signal(signal.SIGALRM, previous)


def sources_of(name: str) -> str:
    return attempts.source_hash(manual=PARTS[name].runs_manual)


def outcome(results: list[Result]) -> str:
    if any(result.outcome == "failed" for result in results):
        return "failed"
    return "passed" if all(skip_is_allowed(result.detail, ci=True) for result in results if result.outcome == "skipped") else "incomplete"


def run(session: Session, name: str, again: bool) -> None:
    with attempts.locked(name) as acquired:
        if acquired:
            run_locked(session, name, again)
        else:
            session.fail(f"{name} is already running in another process; make long-status will show its result")


def run_locked(session: Session, name: str, again: bool) -> None:
    sources = sources_of(name)
    earlier = attempts.latest(attempts.stored(name), sources)
    if earlier and earlier.outcome == "passed" and not again:
        line = f"not run again: {name} passed with the same sources at {earlier.commit}; tools/test {name} repeats it"
        print(line)
        session.note(line)
        return
    attempt = Attempt(sources, "unfinished", attempts.commit(), datetime.datetime.now(datetime.timezone.utc).isoformat())
    attempts.store(name, attempt)
    seed = [f"PGDBA_SEED={searches.SEED}"] if PARTS[name].random else []
    print(f"\n==== {name}", *seed)
    if seed:
        session.note(f"to repeat its seed: {seed[0]} make {name}")
    first = len(session.results)
    prepared = stages.prepare(session, [PARTS[name]])
    started = time.monotonic()
    try:
        with time_limit(LIMIT_SECONDS if name in LONG else 0):
            if prepared:
                stages.run(session, [PARTS[name]])
    except TimeLimit:
        session.fail(f"{name} was stopped after {clock(LIMIT_SECONDS)}; divide it as tests/README.md describes")
    if sources_of(name) != sources:
        session.fail(f"the sources changed while {name} ran, so its result does not count")
    counts = collections.Counter(result.outcome for result in session.results[first:])
    detail = ", ".join([*(f"{counts[kind]} {kind}" for kind in ("passed", "failed", "skipped") if counts[kind]), *seed])
    attempts.store(name, dataclasses.replace(attempt, outcome=outcome(session.results[first:]), seconds=round(time.monotonic() - started, 1), detail=detail))


def status() -> str:
    """An attempt with the current sources is shown in preference to a later one with other sources."""
    current = {manual: attempts.source_hash(manual=manual) for manual in (False, True)}
    line = "{:21}{:12}{:9}{:10}{:18}{:>5}  {}".format
    lines, passed, passed_current = [line("PART", "RESULT", "SOURCES", "COMMIT", "STARTED (UTC)", "TIME", "TESTS")], [], []
    for name, suite in PARTS.items():
        candidates = attempts.stored(name)
        attempt = attempts.latest(candidates, current[suite.runs_manual]) or attempts.latest(candidates)
        if attempt is None:
            lines.append(line(name, "not run", *[""] * 5))
            continue
        is_current = attempt.sources == current[suite.runs_manual]
        if attempt.outcome == "passed" and (is_current or not attempt.modified):
            passed.append(name)
            passed_current += [name] if is_current else []
        lines.append(line(name, attempt.outcome, "current" if is_current else "other", attempt.commit, attempt.started[:16].replace("T", " "),
                          clock(attempt.seconds) if attempt.seconds else "", attempt.detail))
    totals = [f"{title}: {len(LONG.keys() & names)} of {len(LONG)} parts of make long, {len(names)} of {len(PARTS)} of make check-all"
              for title, names in (("passed", passed), ("passed with the current sources", passed_current))]
    return "\n".join([*map(str.rstrip, lines), *totals])
