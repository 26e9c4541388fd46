"""Clusters of a released pgdba, in namespaces because their ports, addresses and paths are fixed. Needs root.

A release directory has the archives `up-cluster.tar.*` and `servers.tar.*` and the registry `clusters.json`; tests/released/README.md
describes their contents. `create_archives` writes such a directory with a released program.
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

from .apart import Apart
from .backups import next_second
from .cluster import PROGRAM
from .journal import Journal
from .lan import Server, Switch
from .nodes import FOLDER
from .tree import ROOT
from .waiting import wait_until

RECORDS = ROOT / "tests" / "released"
UP_CLUSTER, NODE_CLUSTER = "kept2", "prod"
REPOSITORY = "/var/lib/pgdba/kept2-backup"
BACKUP_KEY = "Kept2backupKeyKept2backupKey0000"
APP_PASSWORD = "Kept2appPassw0rd"
SUBNET = "10.88.0"
DEADLINE = 180  # seconds; only a hung cluster takes this long
CLONE_NEWNET = 0x40000000
INITIAL_DATA = ("create table kept as select generate_series(1, 1001) as id", f"create role app login password '{APP_PASSWORD}'")


def build(commit):
    """The path of the program of `commit`, built from git history."""
    return subprocess.run([ROOT / "tools" / "build-release", commit], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def probe(machine, script, *arguments):
    """Runs a script of tests/released on the machine, asserts that it succeeds and returns its output."""
    return machine.command(sys.executable, RECORDS / script, *arguments, seconds=5 * DEADLINE).out


def pgdba(machine, *words, **options):
    return machine.pgdba(*words, seconds=DEADLINE + 30, **options)


def wait_healthy(machine, *target, program=PROGRAM):
    """Waits until the cluster has a leader and two streaming quorum replicas, and returns the leader's name."""
    def leader():
        status = pgdba(machine, "status", *target, "-o", "json", program=program, code=None).json()
        replicas = [member for member in status["members"] if member["state"] == "streaming" and member["sync_state"] == "quorum"]
        assert status["healthy"] and len(replicas) == 2, status
        return status["leader"]
    return wait_until("a leader and two quorum replicas", DEADLINE, leader, every=0.3)


def switch_over(machine, *target, candidate=None, program=PROGRAM):
    """Returns the name of the new leader."""
    before = wait_healthy(machine, *target, program=program)
    pgdba(machine, "cluster", "switchover", *target, *(("--candidate", candidate) if candidate else ()), "--timeout", DEADLINE, "--yes", program=program)
    after = wait_healthy(machine, *target, program=program)
    assert after != before and candidate in (None, after), f"after a switchover from {before} to {candidate or 'a replica'}, the leader is {after}"
    return after


def _archive(release, name):
    (path,) = pathlib.Path(release).glob(f"{name}.tar.*")
    return path


def _pack(archive, *arguments):
    subprocess.run(["tar", "-c", "--warning=no-file-ignored", "--use-compress-program=gzip -1", "-f", archive, *arguments], check=True)


class UpMachine(Apart):
    """A machine for the cluster of `pgdba up`."""

    TARGET = ("--name", UP_CLUSTER)

    def __init__(self):
        super().__init__()
        self.clusters = pathlib.Path(self.base, "lib", "pgdba")
        self.registry = pathlib.Path(self.home, ".pgdba", "clusters.json")

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        if failure:
            _print_logs(self.clusters.glob("*/*/log/patroni.log"))
        self.close()

    def unpack(self, release, repository_only=False):
        self.clusters.mkdir()
        self.clusters.chmod(0o755)
        members = [os.path.basename(REPOSITORY)] if repository_only else []
        subprocess.run(["tar", "-xf", _archive(release, "up-cluster"), "-C", self.clusters, *members], check=True)
        if not repository_only:
            self.registry.parent.mkdir(mode=0o700)
            shutil.copyfile(pathlib.Path(release, "clusters.json"), self.registry)
            self.registry.chmod(0o600)

    def up(self, *options, program=PROGRAM):
        pgdba(self, "up", *self.TARGET, "--timeout", DEADLINE, *options, program=program)
        return wait_healthy(self, *self.TARGET, program=program)

    def with_backup_key(self, *words, program=PROGRAM):
        return self.command("env", f"PGDBA_BACKUP_KEY={BACKUP_KEY}", program, *words, seconds=2 * DEADLINE)

    def sql(self, statement, *options, cluster=UP_CLUSTER, program=PROGRAM):
        return pgdba(self, "psql", "--name", cluster, *options, "--", "-XAtc", statement, program=program).out.strip()

    def create(self, program):
        """Creates the cluster with `program` and leaves it running."""
        self.up("--port-offset", 22000, program=program)
        for statement in INITIAL_DATA:
            self.sql(statement, program=program)
        pgdba(self, "cluster", "config", "set", *self.TARGET, "postgresql.parameters.work_mem=5MB", "--yes", program=program)
        self.with_backup_key("backup", "enable", *self.TARGET, "--repo", REPOSITORY, "--encrypt", "--every=never", "--yes", program=program)
        next_second()
        self.sql("select pg_create_restore_point('before-late')", program=program)
        self.sql("create table late as select 1 as id", program=program)
        switch_over(self, *self.TARGET, program=program)

    def pack(self, release, program):
        pgdba(self, "down", *self.TARGET, program=program)
        _pack(pathlib.Path(release, "up-cluster.tar.gz"), "-C", self.clusters, UP_CLUSTER, os.path.basename(REPOSITORY))
        shutil.copyfile(self.registry, pathlib.Path(release, "clusters.json"))


class Servers:
    """The three servers of the cluster of `pgdba node`, on one bridge."""

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            self.switch = stack.enter_context(contextlib.closing(Switch()))
            self.all = [stack.enter_context(contextlib.closing(Server(self.switch, number, SUBNET))) for number in (1, 2, 3)]
            self._stack = stack.pop_all()
        return self

    def __exit__(self, failure, *_):
        with self._stack:
            if failure:
                _print_logs(pathlib.Path(server.base, "lib", "pgdba", NODE_CLUSTER, "log", "agent.log") for server in self.all)

    def named(self, name):
        return next(server for server in self.all if server.name == name)

    def _in_parallel(self, action):
        with concurrent.futures.ThreadPoolExecutor(len(self.all)) as pool:
            list(pool.map(action, self.all))

    def unpack(self, release):
        # Only the directories of pgdba are extracted, so that the modes of /etc and /var/lib stay as they are.
        self._in_parallel(lambda server: server.command("tar", "-xf", _archive(release, "servers"), "--strip-components=1", "-C", "/",
                                                        f"{server.name}/etc/pgdba", f"{server.name}/var/lib/pgdba", seconds=DEADLINE))

    def start(self):
        """In parallel: `node start` waits for a write, which needs a majority of the servers."""
        self._in_parallel(lambda server: pgdba(server, "node", "start", "--timeout", DEADLINE))
        return self.named(wait_healthy(self.all[0]))

    def create(self, program):
        """Creates the cluster with `program` and leaves it running."""
        first, *others = self.all
        token = pgdba(first, "node", "create", "--cluster", NODE_CLUSTER, "--timeout", DEADLINE, program=program).out.split()[-1]
        for server in others:
            pgdba(server, "node", "join", token, "--timeout", DEADLINE, program=program)
        for statement in INITIAL_DATA:
            first.psql(statement, seconds=DEADLINE)
        pgdba(first, "cluster", "config", "set", "postgresql.parameters.work_mem=5MB", "--yes", program=program)
        switch_over(first, program=program)
        wait_until("the history is stored", DEADLINE, lambda: pgdba(first, "cluster", "history", "-o", "json", program=program).json()["history"])

    def pack(self, release):
        """Cuts the power of all servers, then archives their files."""
        for server in self.all:
            server.power_off()
        arguments = []
        for server in self.all:
            base = server.base.lstrip("/")
            arguments += [f"--transform=s,^{base}/etc,{server.name}/etc,", f"--transform=s,^{base}/lib,{server.name}/var/lib,",
                          f"{base}/etc/pgdba", f"{base}/lib/pgdba"]
        _pack(pathlib.Path(release, "servers.tar.gz"), "-C", "/", *arguments)


@contextlib.contextmanager
def write_load(servers):
    """A running Journal on another machine. Its connections go to the poolers of these servers in turn."""
    with contextlib.closing(Server(servers[0].switch, 9, servers[0].address.rpartition(".")[0])) as client, _network_of(client):
        passfile = shutil.copy(f"/proc/{servers[0].first}/root{FOLDER}/pgpass", client.home)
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


def create_archives(program, release):
    with UpMachine() as machine:
        machine.create(program)
        machine.pack(release, program)
    with Servers() as servers:
        servers.create(program)
        servers.pack(release)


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
