"""The servers of reads.py: a cluster of `pgdba node` in namespaces, with PgBouncer beside each pooler and one CPU quota for each server."""
import collections
import contextlib
import pathlib
import re
import shutil
import subprocess
import typing

from pooler_workloads import SHARED_SETTINGS, harness
from quotas import Quota

PASSWORD = "bench-Passw0rd"
# The role of each system. pgdba routes only the reads of `routed`.
PGBOUNCER, ROUTING_OFF, ROUTING_ON = "pgbouncer", "plain", "routed"
TLS_FILES = {"server_tls_ca_file": "ca.crt", "client_tls_cert_file": "server.crt", "client_tls_key_file": "server.key"}


def configuration(server: typing.Any) -> pathlib.Path:
    return pathlib.Path(f"/proc/{server.first}/root{harness('nodes').CONFIG_DIR}")


class Cluster:
    """The first server is the primary. `stack` removes everything."""

    def __init__(self, stack: contextlib.ExitStack, size: int, period_ms: float) -> None:
        lan, nodes = harness("lan"), harness("nodes")
        self.quotas = [stack.enter_context(contextlib.closing(Quota(f"db{number + 1}", period_ms))) for number in range(size)]
        switch = stack.enter_context(contextlib.closing(lan.Switch()))
        *self.servers, self.clients = (stack.enter_context(contextlib.closing(lan.Server(switch, number + 1))) for number in range(size + 1))
        self.primary = self.servers[0]
        nodes.create(self.primary)
        token = self.primary.pgdba("node", "token", "--servers", size - 1).out.split()[-1]
        for server in self.servers[1:]:
            nodes.join(server, token)
        self.load_tables()
        self.pgbouncers = [self.start_pgbouncer(stack, server) for server in self.servers]
        self.check_roles()
        for server, pgbouncer, quota in zip(self.servers, self.pgbouncers, self.quotas):
            quota.add(pgbouncer.pid)
            for command in (" pooler ", "bin/postgres -D", "postgres: "):  # the postmaster before its children, so that none is missed
                for process in harness("random_faults").processes_of(server, command):
                    quota.add(process.pid)

    def load_tables(self) -> None:
        self.primary.command("env", "PGPASSFILE=/etc/pgdba/prod/pgpass", f"{harness('postgres').BIN}/pgbench", "-i", "-q", "--fillfactor=80",
                             f"{self.primary.target()} port=5432", seconds=300)
        for role in (PGBOUNCER, ROUTING_OFF, ROUTING_ON):
            self.primary.psql(f"create role {role} login password '{PASSWORD}'; grant all on all tables in schema public to {role}")
        self.primary.psql(f"alter role {ROUTING_ON} set pgdba.route_reads = on")

    def start_pgbouncer(self, stack: contextlib.ExitStack, server: typing.Any) -> typing.Any:
        """With the pool settings and the TLS of the server's pooler."""
        ini = (configuration(server) / "pooler.ini").read_text()
        settings = {name: value for name, value in re.findall(r"^(\w+) = (.*)", ini, re.M) if name in SHARED_SETTINGS}
        directory = stack.enter_context(harness("pooler").open_folder())
        for name, file in TLS_FILES.items():
            settings[name] = shutil.copy(configuration(server) / file, directory)
            harness("pooler").give(settings[name])
        pgbouncer = harness("pooler").PgBouncer(directory, "13", {"postgres": f"host={self.primary.address} port=5432"}, users=f'"{PGBOUNCER}" "{PASSWORD}"\n',
                                                listen_addr="*", client_tls_sslmode="require", server_tls_sslmode="verify-ca", **settings)
        stack.callback(pgbouncer.stop)
        with harness("lan").network_of(server):
            return pgbouncer.start()

    def check_roles(self) -> None:
        leader = harness("releases").wait_healthy(self.primary, replicas=len(self.servers) - 1)
        if leader != self.primary.name:
            raise SystemExit(f"the leader has changed to {leader}; run the benchmark on an idle machine")

    def limit(self, cores: typing.Optional[float]) -> None:
        for quota in self.quotas:
            quota.limit(cores)

    def pgbench(self, number: int, system: str, *arguments: str) -> subprocess.Popen[str]:
        """Starts it on the clients' host, outside the quotas, against the pooler of one server."""
        port = self.pgbouncers[number].port if system == PGBOUNCER else 6432
        target = f"host={self.servers[number].address} port={port} user={system} password={PASSWORD} dbname=postgres sslmode=require"
        command = [f"{harness('postgres').BIN}/pgbench", "-n", *arguments, target]
        with harness("lan").network_of(self.clients):
            return subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)

    def replica_reads(self) -> int:
        """The number of reads that all poolers have sent to replicas."""
        counts: collections.Counter[str] = collections.Counter()
        for server in self.servers:
            console = f"host=127.0.0.1 port=6432 user=postgres dbname=pgbouncer passfile={configuration(server)}/pgpass"
            with harness("lan").network_of(server):
                counts += harness("routed_reads").read_counts(console)
        return counts.total() - counts[self.primary.name]
