"""Fixtures of the black-box tests. Each test file runs alone, and several at once: folders and ports are its own."""
import contextlib
import itertools
import os
import pathlib
import platform
import shutil
import sys

import pytest

sys.path.insert(0, str(pathlib.Path(__file__).parent))

from harness import ports, tree  # noqa: E402
from harness.agents import Site  # noqa: E402
from harness.booted import Booted, install_package, own_control_group, tree_for  # noqa: E402
from harness.cluster import PROGRAM, Cluster, destroy, fresh_folder  # noqa: E402
from harness.failure_logs import cluster_logs, notable_lines, server_logs  # noqa: E402
from harness.lan import Server, Switch  # noqa: E402
from harness.packages import build_package  # noqa: E402

# As root everything also has to work as root; as an ordinary user there is one way. `nobody` exists everywhere, owns nothing
# and may do nothing: what works for it works for any user. Its home is a folder of the test's.
USERS = [None, "nobody"] if os.geteuid() == 0 else [None]
_numbers = itertools.count(1)


def profile_of(request):
    """The 10 s lease survives a loaded machine. Tests that wait for a lease to expire are marked to get the 3 s one."""
    return "fast" if request.node.get_closest_marker("short_lease") else "standard"


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(call):
    report = (yield).get_result()
    if not report.failed:
        return
    sources = [(f"cluster {cluster.name}", cluster_logs(cluster)) for cluster in Cluster.instances]
    sources += [(f"server {server.name}", server_logs(server)) for server in Server.instances]
    for title, logs in sources:
        if lines := notable_lines(logs, call.start):
            report.sections.append((f"log of {title}", "\n".join(lines)))


@pytest.fixture(scope="session")
def program():
    if not os.access(PROGRAM, os.X_OK):
        pytest.fail(f"{PROGRAM} is missing; run make")
    return PROGRAM


@pytest.fixture
def folder():
    path = fresh_folder()
    yield path
    shutil.rmtree(path, ignore_errors=True)


@pytest.fixture
def port_offset():
    with ports.offset() as number:
        yield number


@pytest.fixture
def make_cluster(program, request):
    """make_cluster(nodes=3, user=None, …) → a Cluster that is not up yet; removed, whatever happens."""
    made = []
    offsets = []

    def make(**options):
        context = ports.offset()
        offset = context.__enter__()
        offsets.append(context)
        options.setdefault("name", f"t{os.getpid()}-{next(_numbers)}")
        options.setdefault("profile", profile_of(request))
        cluster = Cluster(fresh_folder(), offset=offset, **options)
        made.append(cluster)
        return cluster

    yield make
    for cluster in made:
        destroy(cluster)
    for context in offsets:
        context.__exit__(None, None, None)


@pytest.fixture
def servers(program):
    """servers(n) → that many machines on one bridge, with nothing on them; gone at the end, whatever happens. Root."""
    made = [Switch()]

    def make(count):
        for number in range(len(made), len(made) + count):
            made.append(Server(made[0], number))
        return made[-count:]

    yield make
    for machine in reversed(made):
        machine.close()


@pytest.fixture(scope="session")
def packed(program):
    """The package for this machine's release, and a tree with systemd that can install it."""
    if os.geteuid() != 0:
        pytest.skip("needs root to boot systemd")
    assert own_control_group(), "systemd needs a control group of version 2"
    release = platform.freedesktop_os_release()["VERSION_ID"]
    package = build_package(release)
    return package, tree_for(release, package)


@pytest.fixture
def booted(packed):
    """A fresh Debian under systemd, with the package."""
    package, tree = packed
    with contextlib.closing(Switch()) as switch, contextlib.closing(Booted(switch, 1, tree)) as server:
        install_package(server, package)
        yield server
        print(server.command("journalctl", "-u", "pgdba-*", "-n", 60, code=None).out)


@pytest.fixture(params=USERS, ids=lambda user: user or "me")
def user(request):
    """Runs the test as root and as an ordinary user where both are possible."""
    return request.param


@pytest.fixture
def fresh(make_cluster):
    """A three-node cluster of this test alone, up and healthy; purged at the end, and proven gone."""
    cluster = make_cluster()
    cluster.up()
    cluster.wait_healthy()
    yield cluster
    if os.path.exists(cluster.data_dir):
        cluster.purge()


class Shared:
    """One cluster for the tests of a file. It is replaced when a test needs another lease time."""

    def __init__(self):
        self.cluster = None
        self.cleanup = contextlib.ExitStack()

    def get(self, profile="standard"):
        if self.cluster is None or self.cluster.profile != profile:
            self.drop()
            offset = self.cleanup.enter_context(ports.offset())
            cluster = Cluster(fresh_folder(), offset=offset, name=f"s{os.getpid()}-{next(_numbers)}", profile=profile)
            self.cleanup.callback(destroy, cluster)
            cluster.up()
            cluster.wait_healthy()
            self.cluster = cluster
        return self.cluster

    def check_recovered(self):
        """A cluster that does not recover fails the test that used it last. Only then do later tests get a new one."""
        try:
            self.cluster.wait_healthy()
        except AssertionError as error:
            self.drop()
            raise AssertionError(f"the shared cluster did not recover after this test: {error}") from None

    def drop(self):
        self.cluster = None
        self.cleanup.close()


@pytest.fixture(scope="module")
def _shared(program):
    shared = Shared()
    yield shared
    shared.drop()


@pytest.fixture
def cluster(_shared, request):
    """A healthy three-node cluster, shared by the tests of one file. It must be healthy again after each test."""
    yield _shared.get(profile_of(request))
    _shared.check_recovered()


@pytest.fixture(scope="session")
def tree13():
    if not tree.have("13"):
        pytest.skip("needs a Debian tree: run tools/debian-tree 13 as root")
    return "13"


@pytest.fixture
def site(program):
    assert program
    site = Site(fresh_folder())
    try:
        yield site
    finally:
        site.end()
        for name, agent in site.agents.items():  # shown when the test has failed
            print(f"--- {name}\n{agent.tail(150)}")
        shutil.rmtree(site.directory, ignore_errors=True)
