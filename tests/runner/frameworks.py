"""Runs CTest or pytest and returns the result of each test."""
from __future__ import annotations

import collections
import json
import pathlib
import re
import subprocess
import sys
import tempfile
import time
import xml.etree.ElementTree as ElementTree
from typing import Protocol

from . import children
from .results import UNFINISHED, Result

TESTS = pathlib.Path(__file__).resolve().parents[1]
NO_TESTS_COLLECTED = 5  # an exit status of pytest


class Framework(Protocol):
    def run(self) -> list[Result]: ...

    def repeat(self, name: str) -> list[Result]:
        """Runs one test again."""


def with_exit_status(results: list[Result], program: str, status: int) -> list[Result]:
    """Adds a failure if no test ran, or if the program failed for a reason that no test accounts for."""
    if not results:
        return [Result(f"{program} ran no test (exit status {status})", "failed")]
    if status != 0 and not any(result.outcome == "failed" for result in results):
        return [*results, Result(f"{program} exited with status {status}", "failed")]
    return results


def print_slowest_files(results: list[Result]) -> None:
    seconds: dict[str, float] = collections.defaultdict(float)
    for result in results:
        seconds[result.name.partition("::")[0]] += result.end - result.start
    children.say("slowest files: " + ", ".join(f"{name} {seconds[name]:.0f} s" for name in sorted(seconds, key=lambda name: -seconds[name])[:12]))


class Pytest:
    def __init__(self, selection: list[str], parallel: list[str], wrapper: list[str] | None = None, environment: dict[str, str] | None = None,
                 directory: pathlib.Path = TESTS) -> None:
        """`parallel` are the options of xdist. `wrapper` is a command that starts pytest. Paths are relative to `directory`."""
        self.selection, self.parallel, self.directory = selection, parallel, directory
        self.command = ["env", *(f"{name}={value}" for name, value in (environment or {}).items()), *(wrapper or []),
                        sys.executable, "-m", "pytest", "-q", "--tb=short"]

    def run(self) -> list[Result]:
        # A restarted worker would run the test that crashed it a second time.
        xdist = [*self.parallel, "--dist=loadfile", "--max-worker-restart=0"] if self.parallel else []
        # xdist does not say which file is missing.
        if missing := [name for name in self.selection if name.endswith(".py") and not name.startswith("-") and not (self.directory / name).exists()]:
            return [Result(f"{name} does not exist", "failed") for name in missing]
        return self._run([*xdist, "--durations=10", *self.selection])

    def repeat(self, name: str) -> list[Result]:
        return self._run([name])

    def selects_nothing(self) -> bool:
        status = children.run([*self.command, "--collect-only", *self.selection], cwd=self.directory, stdout=subprocess.DEVNULL)
        return status == NO_TESTS_COLLECTED

    def _run(self, arguments: list[str]) -> list[Result]:
        with tempfile.NamedTemporaryFile("r") as file:
            status = children.run([*self.command, f"--results={file.name}", *arguments], cwd=self.directory)
            phases = [Result(**json.loads(line)) for line in file]
        results: dict[str, Result] = {}
        for phase in phases:
            result = results.get(phase.name)
            if result is None or result.detail == UNFINISHED:
                results[phase.name] = phase
            elif phase.outcome != "passed":
                result.outcome = "failed" if result.outcome == "failed" else phase.outcome
                result.detail, result.end = result.detail + phase.detail, phase.end
        print_slowest_files(list(results.values()))
        # Status 1 means that tests failed. Any higher status means that pytest did not run them all.
        if status not in (0, 1):
            return [*results.values(), Result(f"pytest stopped early (exit status {status})", "failed")]
        return with_exit_status(list(results.values()), "pytest", status)


class CTest:
    STARTED = re.compile(r"\s*Start +(\d+): ")
    FINISHED = re.compile(r"\s*(\d+)/(\d+) Test +#(\d+): (.*?) \.*(?: +Passed|\*\*\*|Exit|Sub)")
    SKIP_REASON = re.compile(r": Skipped\n(.*)")

    def __init__(self, build: pathlib.Path, selection: list[str], jobs: int, environment: dict[str, str] | None = None) -> None:
        self.selection, self.jobs = selection, jobs
        self.command = ["env", *(f"{name}={value}" for name, value in (environment or {}).items()),
                        "ctest", "--test-dir", str(build), "--output-on-failure", "--no-tests=error", "--test-output-size-failed", "1000000"]

    def run(self) -> list[Result]:
        return self._run(["-j", str(self.jobs), *self.selection])

    def repeat(self, name: str) -> list[Result]:
        return self._run(["-R", "^" + re.sub(r"[][().*+?^$|\\]", r"\\\g<0>", name) + "$"])

    def _run(self, arguments: list[str]) -> list[Result]:
        with tempfile.TemporaryDirectory() as directory:
            report = pathlib.Path(directory) / "report.xml"
            with children.started([*self.command, "--output-junit", str(report), *arguments], stdout=subprocess.PIPE) as process:
                intervals = self._follow(process)
            cases = list(ElementTree.parse(report).iter("testcase")) if report.exists() else []
        results = [self._result(case) for case in cases]
        for result in results:
            result.start, result.end = intervals.get(result.name, (0.0, 0.0))
        return with_exit_status(results, "ctest", process.returncode)

    def _follow(self, process: subprocess.Popen[str]) -> dict[str, tuple[float, float]]:
        """Shows progress and failures. Returns when each test started and finished."""
        started, intervals = {}, {}
        for line in process.stdout or ():
            if start := self.STARTED.match(line):
                started[start[1]] = time.monotonic()
                continue
            if finish := self.FINISHED.match(line):
                intervals[finish[4]] = (started.get(finish[3], time.monotonic()), time.monotonic())
                if " Passed " in line or "***Skipped" in line:
                    if int(finish[1]) % 100 == 0:
                        print(f"{finish[1]} of {finish[2]} tests")
                    continue
            if line.strip() and not line.startswith(("Internal ctest", "Test project")):
                print(re.sub(r" \.{4,} *", " ... ", line), end="")
        return intervals

    def _result(self, case: ElementTree.Element) -> Result:
        name, output = case.attrib["name"], case.findtext("system-out") or ""
        reason = self.SKIP_REASON.search(output)
        if "Running 0 tests" in output:
            return Result(f"{name} (its filter matches no test)", "failed")
        # CTest reports a program that it could not start as "notrun", too. A test that failed before it skipped has failed.
        if case.get("status") == "fail" or "[  FAILED  ]" in output or (case.get("status") != "run" and not reason):
            return Result(name, "failed", output)
        return Result(name, "skipped", reason[1]) if reason else Result(name, "passed")
