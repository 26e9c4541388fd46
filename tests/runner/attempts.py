"""The stored results of the parts of `make long` and `make check-all`. They are outside the repository, so that all clones share them."""
from __future__ import annotations

import contextlib
import dataclasses
import fcntl
import hashlib
import json
import os
import pathlib
import re
import subprocess
import sys
from typing import Iterable, Iterator

from . import machine

# Variables that say where something is stored or that only add output. Any other PGDBA_ variable can shorten or change a test.
NEUTRAL_VARIABLES = {"PGDBA_TREES", "PGDBA_VERSIONS", "PGDBA_DEBIAN_MIRROR", "PGDBA_TEST_DIR", "PGDBA_TIMINGS", "PGDBA_PICTURES"}
DOCUMENTATION = re.compile(r"docs/.*|.*\.md|LICENSE")
CODE_IN_MARKDOWN = re.compile(rb"^```.*?^```|`[^`]+`", re.M | re.S)


@dataclasses.dataclass(frozen=True)
class Attempt:
    sources: str    # from source_hash()
    outcome: str    # passed; failed; incomplete if the machine could not run a test; unfinished while it runs and after an interruption
    commit: str
    started: str    # UTC
    seconds: float = 0.0
    detail: str = ""

    @property
    def modified(self) -> bool:
        return self.commit.endswith("+")


def git(*arguments: str) -> str:
    done = subprocess.run(["git", "-c", f"safe.directory={machine.ROOT}", *arguments], cwd=machine.ROOT, capture_output=True, text=True, timeout=60)
    if done.returncode != 0:
        sys.exit(f"tools/test: could not identify the sources, which requires a git clone: {done.stderr.strip()}")
    return done.stdout


def active_variables() -> list[tuple[str, str]]:
    return sorted(item for item in os.environ.items() if item[0].startswith("PGDBA_") and item[0] not in NEUTRAL_VARIABLES)


def commit() -> str:
    """A plus sign means uncommitted changes, or variables that change a test."""
    modified = git("status", "--porcelain") or active_variables()
    return git("rev-parse", "--short=7", "HEAD").strip() + ("+" if modified else "")


def source_hash(manual: bool = False) -> str:
    """Covers the files of the working tree except for the documentation. `manual` adds the commands and examples of the manual."""
    digest = hashlib.sha256()
    for name in sorted(set(git("ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0"))):
        path = machine.ROOT / name
        if not path.is_file():
            continue
        if not DOCUMENTATION.fullmatch(name):
            content = path.read_bytes() + bytes([path.stat().st_mode & 0o100])
        elif manual and re.fullmatch(r"docs/[^/]*\.md", name):
            content = b"\0".join(CODE_IN_MARKDOWN.findall(path.read_bytes()))
        else:
            continue
        digest.update(os.fsencode(name) + b"\0" + hashlib.sha256(content).digest())
    digest.update(repr(active_variables()).encode())
    return digest.hexdigest()[:20]


def directory(part: str) -> pathlib.Path:
    """It has one file for each hash, which holds the latest attempt."""
    return pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache", "pgdba", "long", part)


@contextlib.contextmanager
def locked(part: str) -> Iterator[bool]:
    """Yields false if another process runs this part. Otherwise the later of two results would replace the other."""
    try:
        directory(part).mkdir(parents=True, exist_ok=True)
        file = open(directory(part) / "lock", "w")
    except OSError as error:
        sys.exit(f"tools/test: could not store results: {error}; set XDG_CACHE_HOME to a writable directory")
    with file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            acquired = True
        except BlockingIOError:
            acquired = False
        yield acquired


def store(part: str, attempt: Attempt) -> None:
    """Replaces the file atomically."""
    path = directory(part) / f"{attempt.sources}.json"
    temporary = path.with_suffix(f".{os.getpid()}")
    with open(temporary, "w") as file:
        print(json.dumps(dataclasses.asdict(attempt)), file=file, flush=True)
        os.fsync(file.fileno())
    temporary.replace(path)


def read(path: pathlib.Path) -> Attempt | None:
    """A damaged file counts as no attempt."""
    try:
        return Attempt(**json.loads(path.read_text()))
    except (OSError, ValueError, TypeError):
        return None


def stored(part: str) -> list[Attempt]:
    return list(filter(None, map(read, directory(part).glob("*.json"))))


def latest(candidates: Iterable[Attempt], sources: str | None = None) -> Attempt | None:
    matching = (attempt for attempt in candidates if sources in (None, attempt.sources))
    return max(matching, key=lambda attempt: attempt.started, default=None)
