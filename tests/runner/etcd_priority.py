"""Keeps the etcd of one test from being starved by the backends of the tests beside it.

The kernel gives each session the same share of the processor, and each backend is a session. On two cores, etcd misses its clients' timeouts beside 60 busy
sessions; with this priority it meets them beside 120. The programs under test keep their priority.
"""
from __future__ import annotations

import contextlib
import os
import pathlib
import threading
from typing import Iterator

from . import machine

NICE = -10


def raise_priority(directory: str) -> None:
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            is_own_etcd = (process / "comm").read_bytes() == b"etcd\n" and f"{directory}/".encode() in (process / "cmdline").read_bytes()
            if is_own_etcd and os.getsid(int(process.name)) == int(process.name):
                (process / "autogroup").write_text(str(NICE))


@contextlib.contextmanager
def favored_etcd(directory: str) -> Iterator[None]:
    """Applies to each etcd that has its data below `directory` and a session of its own. Only root can raise a priority."""
    finished = threading.Event()

    def repeat() -> None:
        while machine.is_root() and not finished.wait(1):
            raise_priority(directory)

    threading.Thread(target=repeat, daemon=True).start()
    try:
        yield
    finally:
        finished.set()
