"""The steps of each suite, and the suites of each make target."""
from __future__ import annotations

import dataclasses
from typing import Callable

from . import docker, machine
from .frameworks import CTest, Pytest
from .schedules import Schedules
from .session import Session

SCHEDULES = Schedules()
MUTATIONS = r"Mutation\."


@dataclasses.dataclass(frozen=True)
class Suite:
    steps: Callable[[Session], object]
    packages: str                                       # the argument for tools/setup
    obstacle: Callable[[], str | None] = lambda: None   # why this machine cannot run it


_builds: dict[tuple[str, bool], bool] = {}


def build(session: Session, preset: str, tests: bool = False) -> bool:
    """Builds each preset once in a run. A build with tests includes the programs."""
    if (preset, True) in _builds:
        return _builds[preset, True]
    if (preset, tests) not in _builds:
        _builds[preset, tests] = session.command(f"{preset} build", "tools/build", preset, *(["--tests"] if tests else []))
    return _builds[preset, tests]


def unit_tests(session: Session, title: str, preset: str, *selection: str) -> None:
    with machine.data_directory(in_memory=True) as directory:
        session.tests(title, CTest(machine.ROOT / "build" / preset, list(selection), machine.JOBS + 1, {"TMPDIR": directory}))


def simulate(session: Session, title: str, preset: str, *options: str) -> None:
    session.command(title, f"build/{preset}/bin/pgdba-sim", "--jobs", str(machine.JOBS), *options)


def selection(*schedules: str) -> list[str]:
    return [*(f"--suite={name}" for name in schedules), *SCHEDULES.files(list(schedules))]


def black_box(session: Session, *schedules: str) -> None:
    """The long suites run on a real disk, and fewer files at a time, because several of them measure or fill it."""
    regular = not any(name.startswith("long-") or name == "peers" for name in schedules)
    if build(session, "release"):
        with machine.data_directory(in_memory=regular) as directory:
            workers = ["-n", str(machine.WORKERS if regular else 2)]
            session.tests(f"black-box tests: {', '.join(schedules)}", Pytest(selection(*schedules), workers, environment={"PGDBA_TEST_DIR": directory}))


def quick(session: Session) -> None:
    if build(session, "release", tests=True):
        unit_tests(session, "unit tests, mutations and fuzz corpora", "release")
        simulate(session, "500 simulator seeds", "release", "--seeds", "500")
        black_box(session, "quick")


def sim(session: Session) -> None:
    if build(session, "release"):
        simulate(session, "500 more simulator seeds", "release", "--first", "501", "--seeds", "500")
        simulate(session, "500 simulator seeds through poolers", "release", "--poolers", "--seeds", "500")
        simulate(session, "500 simulator seeds with transaction recovery", "release", "--focus", "recovery", "--seeds", "500")


def long_sim(session: Session) -> None:
    if build(session, "release"):
        simulate(session, "14,000 more simulator seeds", "release", "--first", "1001", "--seeds", "14000")
        simulate(session, "5,000 simulator seeds with a remote site", "release", "--focus", "standby", "--seeds", "5000")
        simulate(session, "5,000 simulator seeds with failsafe mode", "release", "--focus", "failsafe", "--seeds", "5000")
        simulate(session, "2,000 simulator seeds with a remote site and poolers", "release", "--focus", "standby", "--poolers", "--seeds", "2000")
        simulate(session, "2,000 simulator seeds with Patroni members", "release", "--focus", "patroni", "--seeds", "2000")
        simulate(session, "10,000 simulator seeds with transaction recovery", "release", "--focus", "recovery", "--seeds", "10000")
        simulate(session, "100,000 simulator seeds of major upgrades", "release", "--upgrade", "--seeds", "100000")


def sanitize(session: Session) -> None:
    if build(session, "asan", tests=True):
        unit_tests(session, "unit tests and fuzz corpora under ASan and UBSan", "asan")


def long_sanitize(session: Session) -> None:
    if build(session, "asan-sim", tests=True):
        unit_tests(session, "unit tests, simulator stories and mutations under ASan and UBSan", "asan-sim")
        # The release build checks liveness too, over many more seeds.
        simulate(session, "100 simulator seeds under ASan and UBSan", "asan-sim", "--seeds", "100", "--safety-only")


def compose(session: Session) -> None:
    if build(session, "release"):
        docker.run_tests(session, "Docker Compose tests", selection("docker"))


def long_compose(session: Session) -> None:
    if build(session, "release"):
        docker.run_tests(session, "long Docker Compose tests", selection("long-docker"), rivals=True)


def compiled_image(session: Session) -> None:
    if build(session, "release"):
        docker.run_tests(session, "the Compose guide with an image compiled from source", ["compose/guide_test.py"], binary="compiled")


def peers(session: Session) -> None:
    if session.command("Debian 13 tree", "tools/debian-tree", "13"):
        black_box(session, "peers")


def check(session: Session) -> None:
    if build(session, "dev", tests=True):
        unit_tests(session, "unit and golden tests", "dev", "-LE", "slow")
        simulate(session, "500 simulator seeds, safety only", "dev", "--seeds", "500", "--safety-only")


def toolchains(session: Session) -> None:
    if build(session, "clang", tests=True):
        unit_tests(session, "unit tests, clang", "clang", "-LE", "slow")
    if build(session, "tsan", tests=True):
        unit_tests(session, "unit tests under ThreadSanitizer", "tsan", "-LE", "slow", "-E", MUTATIONS)
        session.command("the pooler under ThreadSanitizer", "tools/check-toolchain", "tsan-pooler")
    session.command("the pooler under ASan and UBSan", "tools/check-toolchain", "asan-pooler")


def distributions(session: Session) -> None:
    session.command("Debian 13: build, unit tests, a cluster on PostgreSQL 17", "tools/check-toolchain", "debian-13")
    session.command("Debian testing: a cluster on PostgreSQL 18", "tools/check-toolchain", "debian-testing")
    session.command("a fresh Debian 12: setup and build", "tests/fresh_machine.sh", "--build")


def scheduled(name: str, packages: str, obstacle: Callable[[], str | None] = lambda: None) -> Suite:
    return Suite(lambda session: black_box(session, name), packages, obstacle)


SUITES = {
    "quick": Suite(quick, "test"),
    "sim": Suite(sim, "test"),
    "faults": scheduled("faults", "faults"),
    "pooler": scheduled("pooler", "pooler"),
    "servers": scheduled("servers", "servers", machine.lacks_root),
    "upgrade": scheduled("upgrade", "test", machine.lacks_micromamba),
    "docker": Suite(compose, "docker", machine.lacks_docker),
    "sanitize": Suite(sanitize, "test"),
    "lint": Suite(lambda session: session.command("lint and formatting", "tools/lint"), "lint"),
    # Every other tests/schedules/long-NAME.txt is a part of make long.
    **{name: scheduled(name, "all") for name in SCHEDULES.suites() if name.startswith("long-")},
    **{name: scheduled(name, "all", machine.lacks_root) for name in ("long-servers", "long-package", "long-released", "long-stress")},
    "long-upgrade": scheduled("long-upgrade", "all", lambda: machine.lacks_root() or machine.lacks_micromamba()),
    "long-docker": Suite(long_compose, "all", machine.lacks_docker),
    "long-image": Suite(compiled_image, "all", machine.lacks_docker),
    "long-sim": Suite(long_sim, "test"),
    "long-sanitize": Suite(long_sanitize, "test"),
    "peers": Suite(peers, "all", machine.lacks_root),
    "check": Suite(check, "test"),
    "toolchains": Suite(toolchains, "all"),
    "distributions": Suite(distributions, "all", machine.lacks_root),
}

LONG = [name for name in SUITES if name.startswith("long-")]
GROUPS = {
    "full": ["quick", "sim", "faults", "pooler", "servers", "upgrade", "docker", "sanitize", "lint"],
    "long": LONG,
    "check-all": ["toolchains", "distributions", "peers", *LONG],
}
