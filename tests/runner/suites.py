"""What each suite consists of, and the suites of each make target. stages.py decides when each step runs."""
from __future__ import annotations

import dataclasses
import re
from typing import Callable, Sequence

from . import machine
from .docker import ComposeTests
from .schedules import Schedules

SCHEDULES = Schedules()


class Command:
    """A step that counts as one test."""

    def __init__(self, title: str, *words: str) -> None:
        self.title, self.words = title, words


@dataclasses.dataclass(frozen=True)
class UnitTests:
    title: str
    preset: str
    selection: list[str] = dataclasses.field(default_factory=list)  # options of CTest


@dataclasses.dataclass(frozen=True)
class Suite:
    packages: str                                       # the argument for tools/setup
    obstacle: Callable[[], str | None] = lambda: None   # why this machine cannot run it
    preparations: Sequence[Command] = ()                # nothing else runs unless these succeed
    schedule: str = ""                                  # the black-box tests of this file in tests/schedules/
    on_disk: bool = False                               # they use a real disk, and run two files at a time, because some measure or fill it
    compose: ComposeTests | None = None
    simulations: Sequence[Command] = ()
    analyses: Sequence[Command] = ()                    # they only compute, and have no deadline
    unit_tests: Sequence[UnitTests] = ()
    commands: Sequence[Command] = ()                    # they run last, and may use the builds of the unit tests
    postgres: int = 0                                   # the black-box tests use this version instead of the installed one
    samples: Sequence[str] = ()                         # further black-box tests, which belong to other schedules
    runs_manual: bool = False                           # its result also depends on the commands in docs/

    def programs(self) -> list[str]:
        """What it needs of the release build."""
        return [*(["pgdba"] if self.schedule or self.compose else []), *(["pgdba-sim"] if self.simulations else [])]


def simulation(title: str, options: str, preset: str = "release") -> Command:
    return Command(title, f"build/{preset}/bin/pgdba-sim", "--jobs", str(machine.JOBS), *options.split())


def toolchain_check(title: str, name: str) -> Command:
    return Command(title, "tools/check-toolchain", name)


def family(name: str) -> str:
    """long-servers-1 and long-servers-2 are the parts of long-servers."""
    return re.sub(r"-\d+$", "", name)


def lacks_root_or_micromamba() -> str | None:
    return machine.lacks_root() or machine.lacks_micromamba()


REGULAR = {
    "quick": Suite("test", schedule="quick", simulations=[simulation("500 simulator seeds", "--seeds 500")],
                   unit_tests=[UnitTests("unit tests, mutations and fuzz corpora", "release")]),
    "sim": Suite("test", simulations=[
        simulation("500 more simulator seeds", "--first 501 --seeds 500"),
        simulation("500 simulator seeds through poolers", "--poolers --seeds 500"),
        simulation("500 simulator seeds with transaction recovery", "--focus recovery --seeds 500")]),
    "faults": Suite("faults", schedule="faults"),
    "pooler": Suite("pooler", schedule="pooler"),
    "servers": Suite("servers", machine.lacks_root, schedule="servers"),
    "released": Suite("servers", machine.lacks_root, schedule="released"),
    "upgrade": Suite("test", machine.lacks_micromamba, schedule="upgrade"),
    "docker": Suite("docker", machine.lacks_docker, compose=ComposeTests("Docker Compose tests", SCHEDULES.selection(["docker"]))),
    "sanitize": Suite("test", unit_tests=[UnitTests("unit tests and fuzz corpora under ASan and UBSan", "asan")]),
    "lint": Suite("lint", analyses=[Command("lint and formatting", "tools/lint"), Command("changed files, each compiled alone", "tools/compile-alone")]),
}

LONG_OBSTACLES = {
    **dict.fromkeys(("long-copies", "long-healing", "long-package", "long-progress", "long-released", "long-servers", "long-stress", "long-timeouts"),
                    machine.lacks_root),
    **dict.fromkeys(("long-conda", "long-dist", "long-life", "long-upgrade"), lacks_root_or_micromamba),
}
LONG_WITH_MANUAL = ("long-backup", "long-dist", "long-docker", "long-matrix", "long-monitoring", "long-package", "long-servers", "long-upgrade")
# Built first, so that the compiler neither uses a test's time nor delays the tests beside it.
LONG_RELEASE_BUILDS = {"long-servers": ["769dd78"], "long-released": ["769dd78", "54a0882"], "long-dist-2": ["54a0882"]}
LONG_COMPILATIONS = ["src", "sim fuzz tests"]
LONG_SIMULATIONS = [
    [simulation("14,000 more simulator seeds", "--first 1001 --seeds 14000")],
    [simulation("5,000 simulator seeds with a remote site", "--focus standby --seeds 5000"),
     simulation("2,000 simulator seeds with a remote site and poolers", "--focus standby --poolers --seeds 2000")],
    [simulation("5,000 simulator seeds with failsafe mode", "--focus failsafe --seeds 5000"),
     simulation("2,000 simulator seeds with Patroni members", "--focus patroni --seeds 2000"),
     simulation("100,000 simulator seeds of major upgrades", "--upgrade --seeds 100000")],
    [simulation("5,000 simulator seeds with transaction recovery", "--focus recovery --first 1 --seeds 5000")],
    [simulation("5,000 more simulator seeds with transaction recovery", "--focus recovery --first 5001 --seeds 5000"),
     simulation("2,000 simulator seeds with two members", "--focus pair --seeds 2000")],
]
POSTGRES_VERSIONS = range(13, 20)
NEWEST_FOR_INSTALLED_PGBACKREST = 15  # of Debian 12
OLDEST_VERSION_SAMPLES = ["blackbox/replication/standby_archive_test.py::test_a_new_standby_leader_reads_the_archive"]
NEWEST_VERSION_SAMPLES = [
    "blackbox/upgrade/versions_test.py",
    "blackbox/recovery/recovery_crashes_test.py::test_three_crashes",
    "blackbox/backup/backup_guarantees_test.py::test_limits_overrides_queue_and_damage",
    "blackbox/backup/backup_test.py::test_in_place_all_members_follow_also_one_that_was_away",
    "blackbox/ha/primary_starts_test.py",
    "blackbox/pooler/pooler_differential_test.py::test_with_transaction_recovery",
    "blackbox/pooler/pooler_differential_test.py::test_outcomes_after_cuts",
]


def long_version(major: int) -> Suite:
    samples = {POSTGRES_VERSIONS[0]: OLDEST_VERSION_SAMPLES, POSTGRES_VERSIONS[-1]: NEWEST_VERSION_SAMPLES}.get(major, [])
    replaces_pgbackrest = major > NEWEST_FOR_INSTALLED_PGBACKREST
    names = [str(major), *(["pgbackrest"] if replaces_pgbackrest else [])]
    preparations = [Command(f"programs: {name}", "tools/postgres-version", name) for name in names]
    obstacle = lacks_root_or_micromamba if replaces_pgbackrest else machine.lacks_micromamba
    return Suite("test", obstacle, preparations, schedule="quick", postgres=major, samples=samples)


def long_schedule(name: str) -> Suite:
    if family(name) == "long-docker":
        tests = ComposeTests(f"Docker Compose tests ({name})", SCHEDULES.selection([name]), rivals=True)
        return Suite("all", machine.lacks_docker, compose=tests, runs_manual=True)
    commits = LONG_RELEASE_BUILDS.get(name) or LONG_RELEASE_BUILDS.get(family(name), [])
    builds = [Command(f"the program of {commit}", "tools/build-release", commit) for commit in commits]
    return Suite("all", LONG_OBSTACLES.get(family(name), lambda: None), builds, schedule=name, on_disk=True, runs_manual=family(name) in LONG_WITH_MANUAL)


LONG = {
    "long-lint-1": Suite("lint", analyses=[Command("lint of all new files", "tools/lint", "--all")]),
    **{f"long-lint-{number}": Suite("lint", analyses=[Command(f"{directories}, each file compiled alone", "tools/compile-alone", *directories.split())])
       for number, directories in enumerate(LONG_COMPILATIONS, 2)},
    **{name: long_schedule(name) for name in SCHEDULES.suites() if name.startswith("long-")},
    **{f"long-versions-{major}": long_version(major) for major in POSTGRES_VERSIONS},
    "long-image": Suite("all", machine.lacks_docker, runs_manual=True,
                        compose=ComposeTests("the Compose guide with an image compiled from source", ["compose/guide_test.py"], binary="compiled")),
    **{f"long-sim-{number}": Suite("test", simulations=steps) for number, steps in enumerate(LONG_SIMULATIONS, 1)},
    # The release build checks liveness too, over many more seeds.
    "long-sanitize": Suite("test", unit_tests=[UnitTests("unit tests, simulator stories and mutations under ASan and UBSan", "asan-sim")],
                           commands=[simulation("100 simulator seeds under ASan and UBSan", "--seeds 100 --safety-only", "asan-sim")]),
}

# The suites whose results are stored (parts.py). Each runs alone.
PARTS = {
    **LONG,
    "clang": Suite("all", unit_tests=[UnitTests("unit tests, clang", "clang", ["-LE", "slow"])]),
    # The simulator and the state machines have only one thread.
    "tsan": Suite("all", unit_tests=[UnitTests("unit tests under ThreadSanitizer", "tsan", ["-LE", "^(slow|sim|ha|pool)$"])],
                  commands=[toolchain_check("the pooler under ThreadSanitizer", "tsan-pooler")]),
    "asan-pooler": Suite("all", commands=[toolchain_check("the pooler under ASan and UBSan", "asan-pooler")]),
    "distributions": Suite("all", machine.lacks_root, commands=[
        toolchain_check("Debian 13: build, unit tests, a cluster on PostgreSQL 17", "debian-13"),
        toolchain_check("Debian testing: a cluster on PostgreSQL 18", "debian-testing"),
        Command("a fresh Debian 12: setup and build", "tests/fresh_machine.sh", "--build")]),
    "peers": Suite("all", machine.lacks_root, schedule="peers", on_disk=True, runs_manual=True,
                   preparations=[Command(f"Debian {release} tree", "tools/debian-tree", release) for release in ("13", "testing")]),
}

SUITES = {
    **REGULAR,
    **PARTS,
    "check": Suite("test", unit_tests=[UnitTests("unit and golden tests", "dev", ["-LE", "slow"])],
                   commands=[simulation("500 simulator seeds, safety only", "--seeds 500 --safety-only", "dev")]),
}

GROUPS = {
    "full": list(REGULAR),
    "long": list(LONG),
    **{group: [name for name in LONG if family(name) == group] for group in map(family, LONG) if group not in LONG},
    "check-all": list(PARTS),
}
