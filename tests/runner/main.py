"""The command line of tools/test."""
from __future__ import annotations

import io
import os
import re
import signal
import subprocess
import sys

from . import conda, machine, pairs, parts, stages
from .session import Session
from .suites import GROUPS, PARTS, SUITES, family


# Variables that change which tests run, what they compare with, or where their SQL goes.
OVERRIDES = re.compile(r"PYTEST_|GTEST_|CTEST_|PG(?!DBA_)|PGDBA_(PROGRAM|REWRITE)$")


def ignore_overrides() -> None:
    for name in sorted(filter(OVERRIDES.match, os.environ)):
        print(f"tools/test: ignoring the environment variable {name}")
        del os.environ[name]


def install(names: list[str]) -> bool:
    return subprocess.run(["tools/setup", *dict.fromkeys(SUITES[name].packages for name in names)]).returncode == 0


def obstacles(names: list[str]) -> dict[str, str]:
    """Installs the packages of these suites, and returns the reason for each suite that cannot run."""
    found = {name: reason for name in names if (reason := SUITES[name].obstacle())}
    possible = [name for name in names if name not in found]
    if possible and not install(possible):
        found |= {name: f"packages are missing; run tools/setup {SUITES[name].packages} as root" for name in possible
                  if subprocess.run(["tools/setup", "--check", SUITES[name].packages]).returncode != 0}
    return found


def run_together(session: Session, names: list[str]) -> None:
    suites = [SUITES[name] for name in names]
    if stages.prepare(session, suites):
        stages.run(session, suites)


def run(session: Session, arguments: list[str]) -> None:
    names = list(dict.fromkeys(name for argument in arguments for name in GROUPS.get(argument, [argument])))
    for name, reason in obstacles(names).items():
        names.remove(name)
        if session.ci or name in arguments or family(name) in arguments or name == "quick":
            session.fail(f"suite {name} could not run: {reason}")
        else:
            session.leave_out(name, reason)
    if not names and not session.failed():
        session.fail("no suite can run on this machine")
    for test, reason in conda.left_out().items():
        session.leave_out(test, reason)
    run_together(session, [name for name in names if name not in PARTS])
    shared = [name for name in names if name in PARTS and PARTS[name].shares_machine]
    if len(shared) < 2 or machine.JOBS < 2:
        shared = []
    for name in names:
        if name in PARTS and name not in shared:
            parts.run(session, name, again=name in arguments)
    pairs.run(session, shared, again=arguments)


def main(arguments: list[str]) -> int:
    if arguments == ["long-status"]:
        print(parts.status())
        return 0
    unknown = [name for name in arguments if name not in SUITES and name not in GROUPS]
    if unknown or not arguments:
        print(*(f"tools/test: there is no suite {name}" for name in unknown), "usage: tools/test NAME... | long-status",
              f"suites: {' '.join(SUITES)}", f"groups: {' '.join(GROUPS)}", sep="\n", file=sys.stderr)
        return 2
    os.chdir(machine.ROOT)
    os.environ["JOBS"] = str(machine.JOBS)
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(line_buffering=True)
    ignore_overrides()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):  # engines and data directories are removed on the way out
        if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:  # as nohup sets it
            signal.signal(number, signal.default_int_handler)
    summary = machine.ROOT / "build" / "test-summary.txt"
    summary.parent.mkdir(exist_ok=True)
    summary.unlink(missing_ok=True)
    session = Session(ci=os.environ.get("CI") == "true")
    try:
        run(session, arguments)
    except KeyboardInterrupt:
        session.fail("interrupted")
    text = session.summary()
    summary.write_text(text + "\n")
    print(f"\n== Summary\n{text}")
    return 1 if session.failed() else 0
