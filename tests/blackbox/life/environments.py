"""The two deployments. Both run in namespaces, so a cluster of `up` can also lose its power, its disk space and its programs."""
import contextlib
import dataclasses
import itertools
import shutil

from harness.cluster import fresh_folder
from harness.lan import network_of
from harness.nodes import CONFIG_DIR

from .machines import Machine, RecordingSwitch, bin_dir

NAME = "prod"
TIMEOUT = ("--timeout", 180)
UP_DIRECTORY = "/var/lib/cluster"
SERVER_DIRECTORY = f"/var/lib/pgdba/{NAME}"


@dataclasses.dataclass(frozen=True)
class Member:
    name: str
    machine: Machine
    directory: str = SERVER_DIRECTORY
    port: int = 5432

    @property
    def host(self):
        return self.machine.address if self.directory == SERVER_DIRECTORY else "127.0.0.1"

    @property
    def address(self):
        return f"host={self.host} port={self.port}"

    @property
    def pooler(self):
        return f"host={self.host} port=6432"

    @property
    def origin(self):
        return f"{'https' if self.directory == SERVER_DIRECTORY else 'http'}://{self.host}:{8008 + self.port - 5432}"

    def data_version(self):
        return int(self.machine.path(f"{self.directory}/data/PG_VERSION").read_text())


def server_member(machine):
    return Member(machine.name, machine)


class Environment(contextlib.ExitStack):
    """After create(), the calling thread and the threads that it starts are in the network of the cluster's clients."""

    def __init__(self, setup, transcript):
        super().__init__()
        self.version, self.transcript = setup.version, transcript
        self.versions = () if setup.installed else (setup.version, setup.version + 1)
        self.members = []
        self.site = None  # the only member of the second site
        self.numbers = itertools.count(1)

    def create(self, operator):
        self.repository = fresh_folder()
        self.callback(shutil.rmtree, self.repository)
        shutil.chown(self.repository, "postgres")
        self.switch = self.enter_context(contextlib.closing(RecordingSwitch(self.transcript)))
        self.transcript.note(f"each machine has PostgreSQL {' and '.join(map(str, self.versions or [self.version]))}, and shares {self.repository}")
        self.create_cluster(operator)

    def new_machine(self):
        return self.enter_context(contextlib.closing(Machine(self.switch, next(self.numbers), self.versions)))

    @property
    def machines(self):
        return list(dict.fromkeys(member.machine for member in self.members))

    @property
    def poolers(self):
        return list(dict.fromkeys(member.pooler for member in self.members))


class UpCluster(Environment):
    passfile = f"{UP_DIRECTORY}/pgpass"
    client_host = "127.0.0.1"

    def create_cluster(self, operator):
        machine = self.new_machine()
        self.enter_context(network_of(machine))
        operator.run(machine, "up", "--name", NAME, "--data-dir", UP_DIRECTORY, "--profile", "standard", "--pg-bin-dir", bin_dir(self.version), *TIMEOUT)
        self.members = [Member(name, machine, f"{UP_DIRECTORY}/{name}", 5432 + number)
                        for number, name in enumerate(("pg-primary", "pg-replica-1", "pg-replica-2"))]

    def configuration_file(self, member, name):
        return {"patroni.yml": f"{member.directory}/{name}", "pooler.ini": f"{UP_DIRECTORY}/pooler/{name}"}.get(name, f"{member.directory}/data/{name}")


class ServerCluster(Environment):
    passfile = f"{CONFIG_DIR}/pgpass"

    def create_cluster(self, operator):
        clients = self.enter_context(contextlib.closing(Machine(self.switch, 250)))
        self.client_host = clients.address
        self.enter_context(network_of(clients))
        first, *others = machines = [self.new_machine() for _ in range(3)]
        options = ("--pg-bin-dir", bin_dir(self.version), *TIMEOUT)
        token = operator.run(first, "node", "create", "--cluster", NAME, *options).out.split()[-1]
        for machine in others:
            operator.run(machine, "node", "join", token, *options)
        self.members = list(map(server_member, machines))

    def configuration_file(self, member, name):
        return f"{CONFIG_DIR}/{name}" if name in ("patroni.yml", "pooler.ini") else f"{member.directory}/data/{name}"


ENVIRONMENTS = {"up": UpCluster, "servers": ServerCluster}
