"""The table of releases, and their clusters. These run in namespaces because their ports, addresses and paths are fixed. Needs root.

A directory of archives has `up-cluster.tar.*`, `servers.tar.*` and the registry `clusters.json`; tests/released/README.md describes their
contents. `create_archives` writes such a directory with a released program.
"""
import concurrent.futures
import contextlib
import ctypes
import dataclasses
import itertools
import os
import pathlib
import re
import shutil
import subprocess
import sys

import pytest

from .apart import Apart
from .backups import next_second
from .cluster import PROGRAM
from .journal import Journal
from .lan import Server, Switch
from .nodes import CONFIG_DIR
from .tree import ROOT
from .waiting import wait_until

RECORDS = ROOT / "tests" / "released"
NODE_CLUSTER = "prod"
SUBNET = "10.88.0"
DEADLINE = 180  # seconds; only a hung cluster takes this long
CLONE_NEWNET = 0x40000000
CREATE_TABLE = "create table kept as select generate_series(1, 1001) as id"


@dataclasses.dataclass(frozen=True)
class Release:
    """A released commit, and what its archives contain."""

    commit: str
    up_name: str
    port_offset: int
    up_options: tuple = ()
    backup_key: str = ""  # of the encrypted repository of the `up` cluster, if it has one
    restore_target: str = "latest"
    application: str = ""  # of `pgdba app create`; without one, the `up` cluster has the plain role `app`
    servers: tuple = ()  # the roles of db1, db2 and so on: data, witness, pooler, or site for the only server of a second site
    node_options: tuple = ()
    server_memory_mb: int = Server.memory_mb  # for which `node create` sized PostgreSQL in the original archive
    app_password: str = "unused"  # of the role `app`
    switchover_reason: str = "switchover"  # how the reason of a switchover begins in `cluster history`
    rotated: bool = False  # `cluster rotate-passwords` ran once in each cluster

    @property
    def records(self):
        return RECORDS / self.commit

    @property
    def repository(self):
        return f"/var/lib/pgdba/{self.up_name}-backup"

    def original_archives(self):
        """Their directory. Skips the calling test if they are absent."""
        if any(self.records.glob("up-cluster.tar.*")):
            return self.records
        directory = pathlib.Path(os.environ.get("PGDBA_RELEASED") or ROOT.parent / "shared" / "released", self.commit).resolve()
        if not any(directory.glob("*.tar.*")):
            pytest.skip(f"needs the release archives of {self.commit} in {directory}")
        return directory


# Oldest first.
RELEASES = {release.commit: release for release in (
    Release("7046e0a", "kept", 21000, switchover_reason="no recovery target specified"),
    Release("769dd78", "kept2", 22000, backup_key="Kept2backupKeyKept2backupKey0000", servers=("data", "data", "data"), app_password="Kept2appPassw0rd"),
    Release("54a0882", "kept3", 23000, up_options=("--profile", "standard", "--secure-etcd"), backup_key="Kept3backupKeyKept3backupKey0000",
            restore_target="before-late", application="shop", servers=("data", "data", "witness", "pooler", "site"), node_options=("--require-tls",),
            server_memory_mb=24576, app_password="Kept3appPassw0rd", rotated=True),
    Release("639e9f3", "kept4", 24000, up_options=("--profile", "standard", "--secure-etcd"), backup_key="Kept4backupKeyKept4backupKey0000",
            restore_target="before-late", application="shop", servers=("data", "data", "witness", "pooler", "site"), node_options=("--require-tls",),
            server_memory_mb=24576, app_password="Kept4appPassw0rd", rotated=True),
)}
LATEST = list(RELEASES.values())[-1]  # the only release whose running programs are supported


def build(commit):
    """The path of the program of `commit`, built from git history."""
    return subprocess.run([ROOT / "tools" / "build-release", commit], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def probe(machine, script, *arguments):
    """Runs a script of tests/released on the machine, asserts that it succeeds and returns its output."""
    return machine.command(sys.executable, RECORDS / script, *arguments, seconds=5 * DEADLINE).out


def run_on(machine, *words, **options):
    """Runs a pgdba command on the machine, with more time than the command's own --timeout of DEADLINE."""
    return machine.pgdba(*words, seconds=DEADLINE + 30, **options)


def wait_healthy(machine, *target, replicas=2, program=PROGRAM):
    """Waits until the cluster has a leader and so many streaming quorum replicas, and returns the leader's name."""
    def leader():
        status = run_on(machine, "status", *target, "-o", "json", program=program, code=None).json()
        quorum = [member for member in status["members"] if member["state"] == "streaming" and member["sync_state"] == "quorum"]
        assert status["healthy"] and len(quorum) == replicas, status
        return status["leader"]
    return wait_until(f"a leader and {replicas} quorum replicas", DEADLINE, leader, every=0.3)


def move_leader(machine, *target, candidate=None, replicas=2, program=PROGRAM):
    """Returns the name of the new leader."""
    before = wait_healthy(machine, *target, replicas=replicas, program=program)
    run_on(machine, "cluster", "switchover", *target, *(("--candidate", candidate) if candidate else ()), "--timeout", DEADLINE, "--yes", program=program)
    after = wait_healthy(machine, *target, replicas=replicas, program=program)
    assert after != before and candidate in (None, after), f"after a switchover from {before} to {candidate or 'a replica'}, the leader is {after}"
    return after


def wait_for_site(server, role, program=PROGRAM):
    """Waits until the site of this server is healthy in this role, and the standby site streams."""
    def ready():
        status = run_on(server, "status", "-o", "json", program=program, code=None).json()
        assert status["healthy"] and status["site"]["role"] == role and status["site"]["streaming"], status
        return status["site"]
    return wait_until(f"{server.name} belongs to a healthy {role} site", DEADLINE, ready, every=0.5)


def _archive(directory, name):
    (path,) = pathlib.Path(directory).glob(f"{name}.tar.*")
    return path


def wait_for_history(machine, entries, *target, program=PROGRAM):
    """Returns the history once it has so many entries. A leader stores it in etcd some time after its promotion."""
    def stored():
        history = run_on(machine, "cluster", "history", *target, "-o", "json", program=program).json()["history"]
        return len(history) >= entries and history
    return wait_until(f"the history has {entries} entries", DEADLINE, stored)


def _pack(archive, *arguments):
    subprocess.run(["tar", "-c", "--warning=no-file-ignored", "--use-compress-program=gzip -1", "-f", archive, *arguments], check=True)


class UpMachine(Apart):
    """A machine for a release's cluster of `pgdba up`."""

    def __init__(self, release):
        super().__init__()
        self.release = release
        self.target = ("--name", release.up_name)
        self.clusters = pathlib.Path(self.base, "lib", "pgdba")
        self.directory = self.clusters / release.up_name
        self.registry = pathlib.Path(self.home, ".pgdba", "clusters.json")

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        if failure:
            _print_logs(self.clusters.glob("*/*/log/patroni.log"))
        self.close()

    def _create_clusters_directory(self):
        self.clusters.mkdir()
        self.clusters.chmod(0o755)

    def unpack(self, archives):
        self._create_clusters_directory()
        subprocess.run(["tar", "-xf", _archive(archives, "up-cluster"), "-C", self.clusters], check=True)
        self.registry.parent.mkdir(mode=0o700)
        shutil.copyfile(pathlib.Path(archives, "clusters.json"), self.registry)
        self.registry.chmod(0o600)

    def copy_repository(self, source):
        self._create_clusters_directory()
        subprocess.run(["cp", "-a", source.clusters / os.path.basename(self.release.repository), self.clusters], check=True)

    def up(self, *options, program=PROGRAM):
        """Returns the name of the leader."""
        assert run_on(self, "up", *self.target, "--timeout", DEADLINE, "-o", "json", *options, program=program).json()["healthy"]
        return wait_healthy(self, *self.target, program=program)

    def with_backup_key(self, *words, program=PROGRAM):
        return self.command("env", f"PGDBA_BACKUP_KEY={self.release.backup_key}", program, *words, seconds=2 * DEADLINE)

    def sql(self, statement, cluster=None, program=PROGRAM):
        return run_on(self, "psql", "--name", cluster or self.release.up_name, "--", "-XAtc", statement, program=program).out.strip()

    def create(self, program):
        """Creates the cluster with `program` and leaves it running."""
        release = self.release
        self.up("--port-offset", release.port_offset, *release.up_options, program=program)
        self.sql(CREATE_TABLE, program=program)
        if release.application:
            run_on(self, "app", "create", release.application, *self.target, program=program)
        else:
            self.sql(f"create role app login password '{release.app_password}'", program=program)
        run_on(self, "cluster", "config", "set", *self.target, "postgresql.parameters.work_mem=5MB", "--yes", program=program)
        if release.backup_key:
            self.with_backup_key("backup", "enable", *self.target, "--repo", release.repository, "--encrypt", "--every=never", "--yes", program=program)
            next_second()
            self.sql("select pg_create_restore_point('before-late')", program=program)
            self.sql("create table late as select 1 as id", program=program)
        if release.rotated:
            run_on(self, "cluster", "rotate-passwords", *self.target, "--superuser", "change", "--timeout", DEADLINE, "--yes", program=program)
        leader = wait_healthy(self, *self.target, program=program)
        move_leader(self, *self.target, candidate="pg-primary" if leader == "pg-replica-1" else "pg-replica-1", program=program)
        wait_for_history(self, 2 if release.backup_key else 1, *self.target, program=program)

    def pack(self, archives, program):
        run_on(self, "down", *self.target, program=program)
        repository = [os.path.basename(self.release.repository)] if self.release.backup_key else []
        _pack(pathlib.Path(archives, "up-cluster.tar.gz"), "-C", self.clusters, self.release.up_name, *repository)
        shutil.copyfile(self.registry, pathlib.Path(archives, "clusters.json"))


class Servers:
    """The servers of a release's cluster of `pgdba node`, on one bridge."""

    def __init__(self, release=RELEASES["769dd78"]):
        self.release = release
        self.replicas = release.servers.count("data") - 1

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            self.switch = stack.enter_context(contextlib.closing(Switch()))
            self.all = [stack.enter_context(contextlib.closing(Server(self.switch, number + 1, SUBNET))) for number in range(len(self.release.servers))]
            self._stack = stack.pop_all()
        return self

    def __exit__(self, failure, *_):
        with self._stack:
            if failure:
                _print_logs(pathlib.Path(server.base, "lib", "pgdba", NODE_CLUSTER, "log", "agent.log") for server in self.all)

    def named(self, name):
        return next(server for server in self.all if server.name == name)

    def role(self, server):
        return self.release.servers[self.all.index(server)]

    def having(self, *roles):
        return [server for server in self.all if self.role(server) in roles]

    def _in_parallel(self, action):
        with concurrent.futures.ThreadPoolExecutor(len(self.all)) as pool:
            list(pool.map(action, self.all))

    def unpack(self, archives):
        unpacked = pathlib.Path(self.switch.base, "unpacked")
        unpacked.mkdir()
        subprocess.run(["tar", "-xf", _archive(archives, "servers"), "-C", unpacked], check=True)
        # Only the directories of pgdba are moved, so that the modes of /etc and /var/lib stay as they are.
        for server in self.all:
            server.report_memory(self.release.server_memory_mb)
            server.command("mv", unpacked / server.name / "etc/pgdba", "/etc")
            (unpacked / server.name / "var/lib/pgdba").rename(pathlib.Path(server.base, "lib", "pgdba"))

    def wait_healthy(self, program=PROGRAM):
        """Includes the second site. Returns the leader."""
        for server in self.having("site"):
            wait_for_site(server, "standby", program)
            wait_for_site(self.all[0], "primary", program)
        return self.named(wait_healthy(self.all[0], replicas=self.replicas, program=program))

    def start(self):
        """In parallel: `node start` waits for a write, which needs a majority of the servers."""
        self._in_parallel(lambda server: run_on(server, "node", "start", "--timeout", DEADLINE))
        return self.wait_healthy()

    def create(self, program):
        """Creates the cluster with `program` and leaves it running."""
        def run(server, *words):
            return run_on(server, *words, program=program).out

        release, first = self.release, self.all[0]
        token = run(first, "node", "create", "--cluster", NODE_CLUSTER, *release.node_options, "--timeout", DEADLINE).split()[-1]
        for server in self.having("data")[1:]:
            run(server, "node", "join", token, "--timeout", DEADLINE)
        for server in self.having("witness", "pooler"):
            role = ("--role", self.role(server))
            run(server, "node", "join", *role, run(first, "node", "token", *role).split()[-1], "--timeout", DEADLINE)
        for statement in (CREATE_TABLE, f"create role app login password '{release.app_password}'"):
            first.psql(statement, seconds=DEADLINE)
        if release.rotated:  # refused once there is a second site
            wait_healthy(first, replicas=self.replicas, program=program)
            run(first, "cluster", "rotate-passwords", "--superuser", "change", "--timeout", DEADLINE, "--yes")
        run(first, "cluster", "config", "set", "postgresql.parameters.work_mem=5MB", "--yes")
        move_leader(first, replicas=self.replicas, program=program)
        wait_for_history(first, 1, program=program)
        for server in self.having("site"):
            run(server, "node", "create", "--standby-of", run(first, "node", "token", "--standby").split()[-1], "--timeout", DEADLINE)
        self.wait_healthy(program)

    def pack(self, archives):
        """Cuts the power of all servers, then archives their files."""
        for server in self.all:
            server.power_off()
        arguments = []
        for server in self.all:
            base = server.base.lstrip("/")
            arguments += [f"--transform=s,^{base}/etc,{server.name}/etc,", f"--transform=s,^{base}/lib,{server.name}/var/lib,",
                          f"{base}/etc/pgdba", f"{base}/lib/pgdba"]
        _pack(pathlib.Path(archives, "servers.tar.gz"), "-C", "/", *arguments)


@contextlib.contextmanager
def write_load(servers):
    """A running Journal on another machine. Its connections go to the poolers of these servers in turn."""
    with contextlib.closing(Server(servers[0].switch, 9, servers[0].address.rpartition(".")[0])) as client, _network_of(client):
        passfile = shutil.copy(f"/proc/{servers[0].first}/root{CONFIG_DIR}/pgpass", client.home)
        poolers = _Poolers(itertools.cycle([server.address for server in servers]), passfile)
        with Journal(poolers, pause=0.02, patience=10, write_patience=60, read_write=False) as journal:
            yield journal


@dataclasses.dataclass(frozen=True)
class _Poolers:
    """Takes the place of journal.Endpoints, which has only one host."""

    addresses: itertools.cycle
    passfile: str
    ports = (6432,)

    def conninfo(self, ports=None, read_write=False):
        return f"host={next(self.addresses)} port=6432 user=postgres dbname=postgres passfile='{self.passfile}' sslmode=require gssencmode=disable"


@contextlib.contextmanager
def _network_of(machine):
    """Moves the calling thread, and the threads that it starts, into the machine's network namespace."""
    def enter(namespace):
        if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), f"could not enter {namespace.name}")

    with open("/proc/thread-self/ns/net") as original, open(f"/proc/{machine.first}/ns/net") as other:
        enter(other)
        try:
            yield
        finally:
            enter(original)


def _print_logs(paths):
    for path in paths:
        if path.exists():
            print(f"--- {path}", *path.read_text(errors="replace").splitlines()[-40:], sep="\n")


def create_archives(release, program, archives):
    with UpMachine(release) as machine:
        machine.create(program)
        machine.pack(archives, program)
    if release.servers:
        with Servers(release) as servers:
            servers.create(program)
            servers.pack(archives)


def file_identity(path):
    status = os.stat(path)
    return status.st_dev, status.st_ino


def executables(server):
    """The pgdba processes of a server, as {subcommand: {identity of the executable file}}."""
    found = {}
    for process in pathlib.Path(f"/proc/{server.first}/root/proc").glob("[0-9]*"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError, IndexError):  # the process has exited
            if os.path.basename(os.readlink(process / "exe")).startswith("pgdba"):
                subcommand, identity = (process / "cmdline").read_text().split("\0")[1], file_identity(process / "exe")
                found.setdefault(subcommand, set()).add(identity)
    return found


def supervised_pid(server, service):
    return re.search(r"^pid=(\d+)", server.command("cat", f"/var/lib/pgdba/{NODE_CLUSTER}/supervised/{service}.run").out, re.M)[1]


def restart_agent(server):
    old = supervised_pid(server, "agent")
    server.command("kill", "-s", "USR2", old)  # as `systemctl restart` does
    wait_until(f"a new agent responds on {server.name}", 60,
               lambda: supervised_pid(server, "agent") != old and server.command("curl", "-fskm", 5, "https://127.0.0.1:8008/liveness"), every=0.5)
