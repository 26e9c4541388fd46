"""What the machine offers to the tests: cores, memory-backed storage, root and Docker."""
from __future__ import annotations

import contextlib
import os
import pathlib
import shutil
import subprocess
import tempfile
from typing import Iterator

from blackbox.harness.servers import kill_everything_below

ROOT = pathlib.Path(__file__).resolve().parents[2]
JOBS = int(os.environ.get("JOBS") or len(os.sched_getaffinity(0)))
# Black-box tests spend about half of their time waiting for servers.
WORKERS = min(2 * JOBS, 8)
SHARED_MEMORY = "/dev/shm"
BYTES_PER_WORKER = 1 << 30


def is_root() -> bool:
    return os.geteuid() == 0


def lacks_root() -> str | None:
    return None if is_root() else "needs root"


def lacks_micromamba() -> str | None:
    return None if shutil.which("micromamba") else "needs micromamba to install other PostgreSQL versions"


def lacks_docker() -> str | None:
    if is_root() or (shutil.which("docker") and subprocess.run(["docker", "info"], capture_output=True).returncode == 0):
        return None
    return "needs a running Docker engine, or root to start one"


def temporary_root(size: int) -> str:
    """tmpfs if it has room for this many bytes. Tests copy programs into their directories, so the file system must allow execution."""
    if not os.access(SHARED_MEMORY, os.W_OK):
        return "/tmp"
    status = os.statvfs(SHARED_MEMORY)
    return SHARED_MEMORY if not status.f_flag & os.ST_NOEXEC and status.f_bavail * status.f_frsize >= size else "/tmp"


@contextlib.contextmanager
def data_directory(in_memory: bool) -> Iterator[str]:
    """A directory for the data of test servers. On tmpfs one test's fsync cannot delay another test's lease renewal."""
    path = tempfile.mkdtemp(prefix="t", dir=temporary_root(WORKERS * BYTES_PER_WORKER) if in_memory else "/tmp")
    os.chmod(path, 0o1777)  # servers run as other users
    try:
        yield path
    finally:
        kill_everything_below(path)  # the servers of a test process that crashed
        if not is_root():
            subprocess.run(["chmod", "-R", "u+rwX", path])  # pgdba makes pg_tblspc read-only
        subprocess.run(["rm", "-rf", "--one-file-system", path])
