"""Starts the runner's child processes. Several threads do so at once, each with its own output and priority."""
from __future__ import annotations

import contextlib
import signal
import subprocess
import sys
import tempfile
import threading
import time
from typing import IO, Any, Iterator, Sequence

from blackbox.harness.processes import descendants

# The kernel divides the processor among sessions first (autogroup), so the policy of a process alone would not yield to the servers under test.
IDLE_PRIORITY = ["setsid", "--wait", "setpriv", "--pdeathsig=TERM",
                 "sh", "-c", '{ echo 19 > /proc/self/autogroup; } 2> /dev/null; exec chrt --idle 0 "$@"', "sh"]
GRACE_SECONDS = 30


class Stopped(Exception):
    """The run was interrupted, so no further process starts."""


class _Thread(threading.local):
    output: IO[str] | None = None
    idle = False


_thread = _Thread()
_lock = threading.Lock()
_running: set[subprocess.Popen[str]] = set()
_stopping = False


def use_idle_priority() -> None:
    """The children of this thread receive only the processor time that no other process wants."""
    _thread.idle = True


def say(text: str) -> None:
    print(text, file=_thread.output or sys.stdout, flush=True)


@contextlib.contextmanager
def buffered_output() -> Iterator[None]:
    """Prints the output of this thread and its children in one piece at the end."""
    with tempfile.TemporaryFile("a+", errors="replace") as file:
        _thread.output = file
        try:
            yield
        finally:
            _thread.output = None
            file.seek(0)
            sys.stdout.write("\n" + file.read())


@contextlib.contextmanager
def started(command: Sequence[str], **options: Any) -> Iterator[subprocess.Popen[str]]:
    options = {"stdin": subprocess.DEVNULL, "stdout": _thread.output, "stderr": _thread.output, **options}
    with _lock:
        if _stopping:
            raise Stopped
        process = subprocess.Popen([*(IDLE_PRIORITY if _thread.idle else []), *command], text=True, errors="replace", **options)
        _running.add(process)
    try:
        yield process
        process.wait()
    except BaseException:
        _stop([process])
        raise
    finally:
        with _lock:
            _running.discard(process)
    if _stopping:
        raise Stopped


def run(command: Sequence[str], **options: Any) -> int:
    with started(command, **options) as process:
        return process.wait()


def _stop(processes: list[subprocess.Popen[str]]) -> None:
    """SIGINT lets pytest run its teardown. Whatever is left after the grace period is killed."""
    family = [member for process in processes if process.poll() is None for member in descendants(process.pid)]
    try:
        for member in family:
            with contextlib.suppress(PermissionError):
                member.send(signal.SIGINT)
        for process in processes:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(GRACE_SECONDS)
    finally:  # a second interruption ends the grace period
        for member in family:
            with contextlib.suppress(PermissionError):
                member.kill()
    # A killed process needs the processor to exit, which can take long at idle priority.
    deadline = time.monotonic() + GRACE_SECONDS
    while time.monotonic() < deadline and any(member.alive() for member in family):
        time.sleep(0.05)


@contextlib.contextmanager
def all_stopped() -> Iterator[None]:
    """Stops the children of all threads. Within this block, a thread that tries to start another one receives Stopped."""
    global _stopping
    with _lock:
        _stopping = True
        processes = list(_running)
    try:
        _stop(processes)
        yield
    finally:
        _stopping = False
