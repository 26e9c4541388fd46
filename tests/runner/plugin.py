"""The pytest plugin: selects the tests of a suite, and writes each result to a file for the runner."""
from __future__ import annotations

import contextlib
import dataclasses
import json
import os
import time

import pytest

from . import conda
from .results import UNFINISHED, Result
from .schedules import Entry, ScheduleError, Schedules


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--suite", action="append", default=[], help="run only the tests of this file in tests/schedules/; may be repeated")
    parser.addoption("--also", action="append", default=[], help="with --suite, also run the tests that match this line of a schedule")
    parser.addoption("--results", help="append the result of each test to this file, as a line of JSON")


def pytest_configure(config: pytest.Config) -> None:
    if not config.getoption("results"):
        return
    if hasattr(config, "workerinput"):
        # The kernel divides the processor among sessions (autogroup), and each process of PostgreSQL has its own. In one
        # common session, all tests and their commands together would receive the share of a single backend.
        with contextlib.suppress(PermissionError):
            os.setsid()
    else:  # with xdist, the controller receives the reports of all workers
        config.pluginmanager.register(Recorder(config.getoption("results")))


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if suites := config.getoption("suite"):
        schedules = Schedules()
        samples = [Entry("", pattern) for pattern in config.getoption("also")]
        try:
            items[:] = [item for item in items if schedules.suite_of(item.nodeid) in suites or any(entry.matches(item.nodeid) for entry in samples)]
            items[:] = [item for item in items if item.nodeid not in conda.left_out()]
        except ScheduleError as error:
            raise pytest.UsageError(str(error)) from None


def skip_reason(report: pytest.TestReport | pytest.CollectReport) -> str:
    if hasattr(report, "wasxfail") or not isinstance(report.longrepr, (tuple, list)):
        return "expected failure"
    return str(report.longrepr[2]).removeprefix("Skipped: ")


class Recorder:
    """Writes a failure when a test starts, which its first result replaces. A failed teardown adds another record."""

    def __init__(self, path: str) -> None:
        self.path = path
        self.started: dict[str, float] = {}

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        self.started[nodeid] = time.monotonic()
        self.append(Result(nodeid, "failed", UNFINISHED))

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        # A setup that passed is not yet a test that passed.
        if report.when == "call" or not report.passed:
            self.write(report)

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if not report.passed:
            self.write(report)

    def write(self, report: pytest.TestReport | pytest.CollectReport) -> None:
        now = time.monotonic()
        detail = skip_reason(report) if report.skipped else report.longreprtext
        self.append(Result(report.nodeid, report.outcome, detail, self.started.get(report.nodeid, now), now))

    def append(self, result: Result) -> None:
        with open(self.path, "a") as file:
            file.write(json.dumps(dataclasses.asdict(result)) + "\n")
