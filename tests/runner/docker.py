"""Runs the tests of tests/compose on Docker engines from tools/docker-engine."""
from __future__ import annotations

import contextlib
import dataclasses
import os
import shlex
import subprocess
import sys
import tempfile
from typing import Iterator

from . import machine
from .frameworks import Pytest
from .session import Session

ENGINE = "tools/docker-engine"
# The deployment has fixed container names and ports, so each parallel test process needs an engine of its own.
ENGINES = 2
TMPFS_BYTES = 16 << 30  # the engines store about half of this, and the other tests use the same memory


@dataclasses.dataclass(frozen=True)
class ComposeTests:
    title: str
    selection: list[str]
    rivals: bool = False        # adds the images of Patroni, PgBouncer and Prometheus
    binary: str = "prebuilt"    # PGDBA_BINARY of tools/docker-images


@contextlib.contextmanager
def engine_directories(session: Session) -> Iterator[list[str]]:
    """Directories for engines. Whatever runs in them is stopped at the end."""
    root = machine.temporary_root(TMPFS_BYTES)
    directories = [os.path.realpath(tempfile.mkdtemp(prefix="pgdba-docker.", dir=root)) for _ in range(ENGINES)]
    try:
        yield directories
    finally:
        for directory in reversed(directories):
            if subprocess.run([ENGINE, "stop", directory]).returncode != 0:
                session.fail(f"could not stop the Docker engine in {directory}")


def start_engines(session: Session, tests: ComposeTests, directories: list[str]) -> list[str]:
    """Returns the directories of the engines that run and have the images; none after a failure."""
    first, *others = directories
    images = ["env", f"PGDBA_BINARY={tests.binary}", "tools/docker-images", *(["packages"] if tests.rivals else [])]
    script = f"{ENGINE} start {shlex.quote(first)} && {shlex.join([ENGINE, 'exec', first, *images])}"
    if not session.command(f"Docker engine and images ({tests.binary})", "sh", "-c", script):
        return []
    # An engine that was already running is the only one that tools/docker-engine will use.
    if not os.path.exists(f"{first}/name"):
        return [first]
    return directories if all(session.command("another Docker engine with the same images", ENGINE, "clone", first, other) for other in others) else []


def run_tests(session: Session, tests: ComposeTests, directories: list[str]) -> None:
    engine = os.path.abspath(ENGINE)
    workers = [f"--tx=popen//python={shlex.join([engine, 'exec', directory, sys.executable])}" for directory in directories]
    session.tests(tests.title, Pytest(tests.selection, workers, wrapper=[engine, "exec", directories[0]]))
