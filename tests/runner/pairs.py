"""Runs the parts that mostly wait, two at a time. Each has its own process, with its own time limit."""
from __future__ import annotations

import ctypes
import multiprocessing
import multiprocessing.connection
import os
import pathlib
import pickle
import signal
import sys
import tempfile

from . import parts
from .session import Session

AT_A_TIME = 2
PR_SET_PDEATHSIG = 1


def interrupt_once(*_: object) -> None:
    """The kernel sends the signal of PR_SET_PDEATHSIG again for each thread of the parent that exits."""
    signal.signal(signal.SIGTERM, lambda *_: None)
    raise KeyboardInterrupt


class Worker:
    """Its output is printed in one piece at the end."""

    def __init__(self, session: Session, name: str, again: bool, directory: pathlib.Path) -> None:
        self.session, self.name, self.output, self.report = session, name, directory / f"{name}.log", directory / f"{name}.pickle"
        print(f"{name} starts; its output is in {self.output} until it has finished", flush=True)
        self.output.touch()
        self.process = multiprocessing.get_context("fork").Process(target=self._run, args=(again,))
        self.process.start()

    def _run(self, again: bool) -> None:
        # An interruption arrives once, from the runner or through its exit. A second one would end the grace period of the tests' teardown.
        os.setsid()
        signal.signal(signal.SIGTERM, interrupt_once)
        ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGTERM)
        with open(self.output, "a") as file:
            os.dup2(file.fileno(), sys.stderr.fileno())
            self.terminal = os.dup(sys.stdout.fileno())  # a reader of the runner's output sees its end only when the tests have stopped
            os.dup2(file.fileno(), sys.stdout.fileno())
        session = self.session.branch()
        try:
            parts.run(session, self.name, again)
        except KeyboardInterrupt:
            session.fail(f"{self.name} was interrupted")
        self.report.write_bytes(pickle.dumps(session.report()))

    def finish(self) -> None:
        self.process.join()
        print(self.output.read_text(errors="replace"), end="")
        if self.process.exitcode == 0:
            self.session.merge(pickle.loads(self.report.read_bytes()))
        else:
            self.session.fail(f"{self.name} exited without a result (exit status {self.process.exitcode})")


def run(session: Session, names: list[str], again: list[str]) -> None:
    waiting = list(names)
    workers: dict[int, Worker] = {}
    with tempfile.TemporaryDirectory(prefix="pgdba-long.") as directory:
        try:
            while waiting or workers:
                while waiting and len(workers) < AT_A_TIME:
                    name = waiting.pop(0)
                    worker = Worker(session, name, name in again, pathlib.Path(directory))
                    workers[worker.process.sentinel] = worker
                ended = multiprocessing.connection.wait(list(workers))
                for sentinel in [sentinel for sentinel in workers if sentinel in ended]:
                    workers.pop(sentinel).finish()
        finally:
            for worker in workers.values():
                worker.process.terminate()
            for worker in workers.values():
                worker.finish()
