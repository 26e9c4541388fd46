"""The result of one test, and the rules for skips and repeats."""
from __future__ import annotations

import dataclasses
from typing import Literal

Outcome = Literal["passed", "failed", "skipped"]

# A skip fails the run unless its reason starts with one of these texts. The value says whether CI accepts it too.
ALLOWED_SKIPS = {
    "needs root": False,                                        # namespaces, mounts and second users
    "needs a higher open-file limit": False,                    # only root can raise the hard limit
    "needs micromamba": False,                                  # it installs other PostgreSQL versions
    "needs a Debian tree": False,                               # the tree of Debian testing is optional
    "needs an engine started by tools/docker-engine": True,     # an engine that the test does not own must not be restarted
    "needs CAP_SYS_RESOURCE": True,                             # containers withhold it even from root
    "needs PostgreSQL ": True,                                  # a feature of another version than the installed one
    "needs etcd ": True,                                        # likewise
    "needs Debian 12 on amd64": True,                           # the released program is linked against its libraries
    "needs the release archives": True,                         # they are not in the repository; make long-released creates the same state
}

# Failures that no stall can explain: a violated guarantee (harness/promises.py), or a report of a sanitizer.
NEVER_REPEATED = ("BrokenPromise", "Sanitizer", "runtime error:")

UNFINISHED = "the test started and did not finish"
EXCERPT_LINES = 6
EXCERPT_WIDTH = 300


@dataclasses.dataclass
class Result:
    name: str
    outcome: Outcome
    detail: str = ""        # the reason of a skip, or the output of a failure
    start: float = 0.0      # time.monotonic()
    end: float = 0.0


def skip_is_allowed(reason: str, ci: bool) -> bool:
    return any(reason.startswith(prefix) and (in_ci or not ci) for prefix, in_ci in ALLOWED_SKIPS.items())


def may_be_repeated(result: Result, stall_seconds: float) -> bool:
    return result.outcome == "failed" and stall_seconds > 0 and not any(word in result.detail for word in NEVER_REPEATED)


def error_excerpt(result: Result) -> list[str]:
    """The first lines of a pytest error. The summary repeats them, because CI systems truncate long logs."""
    lines = [line[:EXCERPT_WIDTH] for line in result.detail.splitlines() if line.startswith("E ")]
    return [f"error in {result.name}:", *lines[:EXCERPT_LINES]] if lines else []
