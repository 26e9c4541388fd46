"""What each suite consists of, and the suites of each make target. stages.py decides when each step runs."""
from __future__ import annotations

import dataclasses
import re
import sys
from typing import Callable, Sequence

from blackbox.harness import searches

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
    preparations: Sequence[Command] = ()                # builds and downloads; nothing else runs unless these succeed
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
    random: bool = False                                # it uses the seed of blackbox/harness/searches.py
    shares_machine: bool = False                        # it mostly waits, so another such part runs at the same time (pairs.py)

    def programs(self) -> list[str]:
        """What it needs of the release build."""
        return [*(["pgdba"] if self.schedule or self.compose else []), *(["pgdba-sim"] if self.simulations else [])]


def simulation(title: str, options: str, preset: str = "release") -> Command:
    return Command(title, f"build/{preset}/bin/pgdba-sim", "--jobs", str(machine.JOBS), *options.split())


def search(count: int, subject: str, options: str = "") -> Command:
    seeds = searches.scaled(count)
    return simulation(f"{seeds:,} simulator seeds {subject}", f"{options} --first {searches.SEED} --seeds {seeds}")


def toolchain_check(title: str, name: str) -> Command:
    return Command(title, "tools/check-toolchain", name)


def release_build(commit: str) -> Command:
    return Command(f"the program of {commit}", "tools/build-release", commit)


def family(name: str) -> str:
    """long-servers-1 and long-servers-2 are the parts of long-servers."""
    return re.sub(r"-\d+$", "", name)


def lacks_root_or_micromamba() -> str | None:
    return machine.lacks_root() or machine.lacks_micromamba()


REGULAR = {
    "quick": Suite("test", schedule="quick", simulations=[simulation("500 simulator seeds", "--seeds 500")],
                   unit_tests=[UnitTests("unit tests, mutations and fuzz corpora", "release")]),
    "sim": Suite("test", simulations=[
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
    **dict.fromkeys(("long-advice", "long-copies", "long-description", "long-healing", "long-ipv6", "long-names", "long-progress", "long-reads",
                     "long-released", "long-servers", "long-stress", "long-timeouts"), machine.lacks_root),
    **dict.fromkeys(("long-conda", "long-dist", "long-life", "long-package", "long-upgrade"), lacks_root_or_micromamba),
    "long-import": machine.lacks_micromamba,
}
LONG_WITH_MANUAL = ("long-backup", "long-dist", "long-docker", "long-matrix", "long-monitoring", "long-package", "long-servers", "long-upgrade")
LONG_RANDOM = ("long-differential", "long-healing", "long-life-3", "long-life-4", "long-oracle", "long-reads", "long-recovery-1", "long-stress")
# These compile, install or keep both cores busy, or need spare processor time: under overload, etcd's majority must still renew the leader lock.
LONG_ALONE = ("long-conda", "long-dist", "long-package-1", "long-package-2", "long-recovery-2", "long-released", "long-servers", "long-stress",
              "long-upgrade")
PORTABLE_BUILD = Command("the portable packages", "make", "dist")
# Built first, so that the compiler neither uses a test's time nor delays the tests beside it.
LONG_BUILDS = {
    "long-released": [release_build(commit) for commit in ("7046e0a", "769dd78", "54a0882", "639e9f3")],
    "long-dist": [PORTABLE_BUILD],
    "long-dist-2": [release_build("639e9f3"), PORTABLE_BUILD],
    "long-package-2": [Command("the program for Debian 13", "tools/build-for-debian", "13")],
}
LONG_COMPILATIONS = ["src", "sim fuzz tests"]
LONG_SIMULATIONS = [
    [search(5000, "without a focus"), search(700, "with two members", "--focus pair"), search(30000, "of major upgrades", "--upgrade"),
     search(200, "with older copies", "--focus h6"), search(200, "with an older majority", "--focus r8")],
    [search(1500, "with a remote site", "--focus standby"), search(700, "with a remote site and poolers", "--focus standby --poolers"),
     search(1500, "with failsafe mode", "--focus failsafe"), search(700, "with Patroni members", "--focus patroni"),
     search(3000, "with transaction recovery", "--focus recovery"), search(700, "with a logical consumer", "--focus logical"),
     search(500, "with readers of replicas", "--focus reads")],
]
# The prefixes of the names in bench/limits/, and what their tests need besides the program.
LONG_LIMITS: list[tuple[str, list[Command]]] = [
    ("unit. pooler.", [Command("release build of the unit tests", "tools/build", "release", "--tests")]),
    ("node. up. compose.", []),
    ("access. backup. doctor. slots. ui.", []),
    ("migration_ mixed_", [Command("Debian 13 tree", "tools/debian-tree", "13")]),
]
PROGRAM_BUILD = Command("release build of pgdba", "tools/build", "release", "pgdba")
POSTGRES_VERSIONS = range(13, 20)
DEFAULT_POSTGRES = 17  # of the Docker image; all other parts use the installed version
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
    builds = LONG_BUILDS.get(name) or LONG_BUILDS.get(family(name), [])
    names = {name, family(name)}
    return Suite("all", LONG_OBSTACLES.get(family(name), lambda: None), builds, schedule=name, on_disk=True, runs_manual=family(name) in LONG_WITH_MANUAL,
                 random=not names.isdisjoint(LONG_RANDOM), shares_machine=names.isdisjoint(LONG_ALONE))


def long_limits(prefixes: str, preparations: list[Command]) -> Suite:
    return Suite("all", machine.lacks_root, [PROGRAM_BUILD, *preparations],
                 commands=[Command(f"time limits: {prefixes}", sys.executable, "bench/time_limits.py", *prefixes.split())])


# The weekly workflow runs all of these.
WEEKLY = {
    "long-lint-1": Suite("lint", analyses=[Command("lint of all new files", "tools/lint", "--all")]),
    **{f"long-lint-{number}": Suite("lint", analyses=[Command(f"{directories}, each file compiled alone", "tools/compile-alone", *directories.split())])
       for number, directories in enumerate(LONG_COMPILATIONS, 2)},
    **{name: long_schedule(name) for name in SCHEDULES.suites() if name.startswith("long-")},
    **{f"long-versions-{major}": long_version(major) for major in POSTGRES_VERSIONS},
    "long-image": Suite("all", machine.lacks_docker, runs_manual=True,
                        compose=ComposeTests("the Compose guide with an image compiled from source", ["compose/guide_test.py"], binary="compiled")),
    **{f"long-sim-{number}": Suite("test", simulations=steps, random=True) for number, steps in enumerate(LONG_SIMULATIONS, 1)},
    # The release build checks liveness too, over many more seeds.
    "long-sanitize": Suite("test", unit_tests=[UnitTests("unit tests, simulator stories and mutations under ASan and UBSan", "asan-sim")],
                           commands=[simulation("100 simulator seeds under ASan and UBSan", "--seeds 100 --safety-only", "asan-sim")]),
    "long-soak": Suite("test", preparations=[PROGRAM_BUILD], random=True, shares_machine=True, commands=[Command(
        "random traffic through the pooler", sys.executable, "tests/soak.py", f"--minutes={searches.scaled(10)}", f"--seed={searches.SEED}")]),
    **{f"long-limits-{number}": long_limits(*entry) for number, entry in enumerate(LONG_LIMITS, 1)},
}

# They analyze the sources, or repeat other parts' tests with another toolchain or PostgreSQL version.
NOT_IN_LONG = {"long-lint-1", "long-lint-2", "long-lint-3", "long-conda", "long-dist-3", "long-sanitize",
               *(f"long-versions-{major}" for major in POSTGRES_VERSIONS[1:-1] if major != DEFAULT_POSTGRES)}
LONG = {name: suite for name, suite in WEEKLY.items() if name not in NOT_IN_LONG}

# The suites whose results are stored (parts.py).
PARTS = {
    **WEEKLY,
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
    "full": [name for name in REGULAR if name != "sanitize"],  # its build does not fit into the budget
    "long": list(LONG),
    **{group: [name for name in WEEKLY if family(name) == group] for group in map(family, WEEKLY) if group not in WEEKLY},
    "check-all": list(PARTS),
}
