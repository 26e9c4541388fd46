"""Runs several suites together, in an order that keeps every core busy without delaying the servers under test.

    stage   in the foreground                                       at idle priority, in this order
    1       the release build of the programs
    2       tests marked short_lease, one for each core             the simulator
    3       all other black-box tests                               the builds of the unit tests
    4       the Docker images, then the Compose tests               the analyses
    5       unit tests, then the remaining commands

The Compose tests cannot share stage 3: the kernel gives all containers together the processor share of one PostgreSQL backend.
The images are not built in stage 3 either, because they write gigabytes to the file system that the clusters use.
"""
from __future__ import annotations

import contextlib
import subprocess
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Callable, Iterator

from blackbox.harness import searches

from . import children, docker, machine
from .etcd_priority import favored_etcd
from .frameworks import CTest, Pytest
from .session import Session
from .suites import NEWEST_FOR_INSTALLED_PGBACKREST, SCHEDULES, Command, Suite, UnitTests

Submit = Callable[..., Future[Any]]


@contextlib.contextmanager
def idle_queue() -> Iterator[Submit]:
    """A queue of steps that run at idle priority. An interruption stops it."""
    queue = ThreadPoolExecutor(1, initializer=children.use_idle_priority)
    futures: list[Future[Any]] = []

    def submit(step: Callable[..., Any], *arguments: Any) -> Future[Any]:
        futures.append(queue.submit(step, *arguments))
        return futures[-1]

    try:
        yield submit
        for future in futures:
            future.result()
    except BaseException:
        with children.all_stopped():
            queue.shutdown(cancel_futures=True)
        raise


def build_programs(session: Session, suites: list[Suite]) -> bool:
    programs = [program for program in ("pgdba", "pgdba-sim") if any(program in suite.programs() for suite in suites)]
    return not programs or session.command(f"release build of {' and '.join(programs)}", "tools/build", "release", *programs)


def prepare(session: Session, suites: list[Suite]) -> bool:
    return build_programs(session, suites) and all([execute(session, command) for suite in suites for command in suite.preparations])


def version_wrapper(suites: list[Suite]) -> list[str]:
    """The command that selects the PostgreSQL version of a part, and a pgBackRest that supports it."""
    def directory_of(name: str) -> str:
        return subprocess.check_output([machine.ROOT / "tools" / "postgres-version", name], text=True).strip()

    major = max(suite.postgres for suite in suites)
    wrapper = ["env", f"PGDBA_POSTGRES_BIN={directory_of(str(major))}"] if major else []
    if major > NEWEST_FOR_INSTALLED_PGBACKREST:
        # Agents have a fixed PATH. The mount is visible only to the tests.
        wrapper += ["unshare", "--mount", "sh", "-c", 'mount --bind "$0/pgbackrest" /usr/bin/pgbackrest && exec "$@"', directory_of("pgbackrest")]
    return wrapper


def black_box(session: Session, suites: list[Suite], short_lease: bool) -> bool:
    """Returns false if the schedules have no test of this kind."""
    schedules = [suite.schedule for suite in suites if suite.schedule]
    on_disk = any(suite.on_disk for suite in suites)
    if not schedules:
        return True
    workers = min(machine.JOBS, 2) if on_disk else machine.JOBS if short_lease else machine.WORKERS
    samples = [test for suite in suites for test in suite.samples]
    selection = ["-m", "short_lease" if short_lease else "not short_lease", *(f"--also={test}" for test in samples), *SCHEDULES.selection(schedules)]
    selection += [file for file in dict.fromkeys(test.partition("::")[0] for test in samples) if file not in selection]
    with machine.data_directory(in_memory=not on_disk) as directory:
        tests = Pytest(selection, ["-n", str(workers)], version_wrapper(suites), environment={"PGDBA_TEST_DIR": directory, "PGDBA_SEED": str(searches.SEED)})
        if tests.selects_nothing():
            return False
        with favored_etcd(directory) if workers > machine.JOBS else contextlib.nullcontext():
            session.tests(f"black-box tests{' with a short lease' if short_lease else ''} ({', '.join(schedules)})", tests)
    return True


def unit_tests(session: Session, tests: UnitTests) -> None:
    with machine.data_directory(in_memory=True) as directory:
        session.tests(tests.title, CTest(machine.ROOT / "build" / tests.preset, tests.selection, machine.JOBS + 1, {"TMPDIR": directory}))


def execute(session: Session, command: Command) -> bool:
    return session.command(command.title, *command.words)


def run(session: Session, suites: list[Suite]) -> None:
    """Stages 2 to 5. The suites are prepared."""
    with idle_queue() as when_idle:
        for command in (command for suite in suites for command in suite.simulations):
            when_idle(execute, session, command)
        ran_short = black_box(session, suites, short_lease=True)

        presets = dict.fromkeys(tests.preset for suite in suites for tests in suite.unit_tests)
        builds = {preset: when_idle(session.command, f"{preset} build of the unit tests", "tools/build", preset, "--tests") for preset in presets}
        for command in (command for suite in suites for command in suite.analyses):
            when_idle(execute, session, command)
        if not black_box(session, suites, short_lease=False) and not ran_short:
            session.fail("the schedules select no test")
        for compose in (suite.compose for suite in suites if suite.compose):
            with docker.engine_directories(session) as directories:
                if started := docker.start_engines(session, compose, directories):
                    docker.run_tests(session, compose, started)

        for suite in suites:
            for units in suite.unit_tests:
                if builds[units.preset].result():
                    unit_tests(session, units)
            if all(builds[units.preset].result() for units in suite.unit_tests):
                for command in suite.commands:
                    execute(session, command)
