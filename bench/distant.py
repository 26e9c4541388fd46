"""Clusters on three servers with a delay between them, for waits.py: pgdba's as `pgdba node` makes it, and Patroni's.

The servers are namespaces on a bridge of their own (tests/blackbox/harness/lan.py). What a server sends passes two taps, and between them
wirefilter holds it back. The clients run on a server that is not hurt. Root.
"""
import importlib
import json
import os
import pathlib
import socket
import statistics
import subprocess
import time
import typing

systems = importlib.import_module("systems")  # has no types, and brings the tests' harness
lan, nodes, tree = (importlib.import_module(f"harness.{name}") for name in ("lan", "nodes", "tree"))
Endpoints = importlib.import_module("harness.journal").Endpoints
wait_until = systems.wait_until


class Servers:
    """What both systems have in common. `delay` is in milliseconds, one way."""

    data = ""  # PostgreSQL's directory on each server

    def __init__(self, delay: int) -> None:
        self.delay = delay
        self.switch = lan.Switch()
        self.servers = {f"db{number}": lan.Server(self.switch, number) for number in (1, 2, 3)}
        for name in self.servers:
            hub = f"/run/hub-{name}"
            self.switch.command("sh", "-ec", f"""
                ip link add to-{name} type bridge; ip link set to-{name} up
                ip tuntap add near-{name} mode tap; ip link set near-{name} master to-{name} up
                ip tuntap add far-{name} mode tap; ip link set far-{name} master lan up
                exec > {hub}.log 2>&1
                vde_switch --daemon --hub --tap near-{name} --sock {hub}
                setsid -f sh -c 'sleep infinity | wirefilter -v {hub}:tap://far-{name} -d LR{delay}'""")
            self.connect(name)

    def connect(self, name: str) -> None:
        self.switch.link("set", name, "master", f"to-{name}")
        # A server keeps its hardware address over a reboot; with a new one its neighbours would talk past it for a while.
        self.servers[name].command("ip", "link", "set", "eth0", "address", f"02:00:00:00:00:0{name[-1]}")

    def round_trip(self) -> float:
        """In milliseconds, as it is measured: the median of some TCP handshakes."""
        times = []
        with lan.network_of(self.servers["db1"]):
            for _ in range(9):
                began = time.monotonic()
                socket.create_connection((self.servers["db2"].address, 5432), 5).close()
                times.append(time.monotonic() - began)
        return 1000 * statistics.median(times)

    def stop(self) -> None:
        for machine in (*self.servers.values(), self.switch):
            machine.close()

    def others(self, leader: str) -> list[str]:
        return [name for name in self.servers if name != leader]

    def beside_clients(self, leader: str) -> typing.ContextManager[None]:
        network: typing.ContextManager[None] = lan.network_of(self.servers[self.others(leader)[-1]])
        return network

    def kill_postmaster(self, name: str) -> None:
        self.servers[name].command("sh", "-c", f"kill -9 $(head -n 1 {self.data}/postmaster.pid)")

    def kill_node(self, name: str) -> None:
        """The cable goes first, so that nobody hears a connection end."""
        self.switch.link("delete", name)
        self.servers[name].power_off()

    def boot(self, name: str) -> None:
        self.servers[name].boot()
        self.connect(name)

    def members(self) -> list[dict[str, typing.Any]]:
        raise NotImplementedError

    def leader(self) -> str:
        return str(next(member["name"] for member in self.members() if member["role"] == "leader"))

    def wait_ready(self) -> None:
        ready = [("leader", "running"), ("quorum_standby", "streaming"), ("quorum_standby", "streaming")]
        wait_until("a leader and two standbys", 180, lambda: sorted((member["role"], member["state"]) for member in self.members()) == ready, every=0.3)

    def log(self) -> str:
        return ""


class Pgdba(Servers):
    data = "/var/lib/pgdba/prod/data"

    def create(self) -> None:
        nodes.three(lambda _: list(self.servers.values()))

    def start(self) -> None:
        self.create()
        self.passfile = pathlib.Path(self.switch.base, "pgpass")
        self.passfile.touch(0o600)
        self.passfile.write_text(self.servers["db1"].command("cat", f"{nodes.CONFIG_DIR}/pgpass").out)

    def clients(self) -> dict[str, typing.Any]:
        return {"endpoints": Endpoints((6432,), passfile=str(self.passfile)), "read_write": False}

    def members(self) -> list[dict[str, typing.Any]]:
        server = self.servers["db1"]
        return list(server.command("curl", "-sS", "--cacert", f"{nodes.CONFIG_DIR}/ca.crt", f"https://{server.address}:8008/cluster").json()["members"])

    def switchover(self, leader: str, candidate: str) -> None:
        self.servers[leader].pgdba("cluster", "switchover", "--candidate", candidate, "--yes", seconds=90)

    def start_node(self, name: str) -> None:
        self.boot(name)
        self.servers[name].pgdba("node", "start", "--timeout", 120, seconds=150)

    def log(self) -> str:
        files = "/var/lib/pgdba/prod/log/agent.log /var/lib/pgdba/prod/data.pgdba/postgresql.log"
        return "".join(server.command("sh", "-c", f"tail -q -n 300 {files}", code=None).out for server in self.servers.values())


class Hosts:
    """All servers in one connection string. A journal takes them for ports, and begins with another one after a silence."""

    def __init__(self, addresses: list[str]) -> None:
        self.ports = addresses

    def conninfo(self, ports: typing.Optional[list[str]] = None, read_write: bool = True) -> str:
        attributes = "read-write" if read_write else "any"
        return f"host={','.join(ports or self.ports)} user=postgres dbname=postgres sslmode=disable gssencmode=disable target_session_attrs={attributes}"


class Patroni(Servers):
    """Debian 13's, in quorum mode with its shortest ttl, without TLS and passwords. No pooler follows it, so clients look for the primary."""

    data = "/var/lib/rival/data"

    def start(self) -> None:
        for name, server in self.servers.items():
            server.command("install", "-d", "-o", "postgres", "/var/lib/rival")
            pathlib.Path(server.base, "lib/rival/patroni.yml").write_text(json.dumps(self.settings(server)))
            self.run(name)
        self.wait_ready()

    def settings(self, server: typing.Any) -> dict[str, typing.Any]:
        dcs = {"ttl": 20, "loop_wait": 6, "retry_timeout": 7, "synchronous_mode": "quorum", "postgresql": {"use_pg_rewind": True}}
        return {
            "scope": "rival", "name": server.name,
            "restapi": {"listen": f"{server.address}:8008", "connect_address": f"{server.address}:8008"},
            "etcd3": {"hosts": [f"{each.address}:2379" for each in self.servers.values()]},
            "bootstrap": {"dcs": dcs, "initdb": [{"locale": "C.UTF-8"}, "data-checksums"]},
            "postgresql": {"listen": f"{server.address}:5432", "connect_address": f"{server.address}:5432", "data_dir": self.data,
                           "bin_dir": "/usr/lib/postgresql/17/bin", "pgpass": "/var/lib/rival/pgpass",
                           "pg_hba": ["host all all samenet trust", "host replication all samenet trust"],
                           "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
                           "parameters": {"unix_socket_directories": "/var/lib/rival"}},
        }

    def run(self, name: str) -> None:
        server = self.servers[name]
        peers = ",".join(f"{each.name}=http://{each.address}:2380" for each in self.servers.values())
        clients, own = f"http://{server.address}:2379", f"http://{server.address}:2380"
        etcd = ["etcd", "--name", name, "--data-dir", "/var/lib/rival/etcd", "--listen-client-urls", clients, "--advertise-client-urls", clients,
                "--listen-peer-urls", own, "--initial-advertise-peer-urls", own, "--initial-cluster", peers]
        # The tool finds its trees by this user's environment, which a server does not have.
        trees = os.path.dirname(subprocess.run([tree.TOOL, "path", "13"], capture_output=True, text=True, check=True).stdout.strip())
        patroni = ["env", f"PGDBA_TREES={trees}", *tree.command("13", ["patroni", "/var/lib/rival/patroni.yml"], "postgres", ["/var/lib/rival"])]
        for command in (etcd, patroni):
            server.command("sh", "-c", 'setsid -f "$@" >> /var/lib/rival/log 2>&1', "sh", *command)

    def clients(self) -> dict[str, typing.Any]:
        return {"endpoints": Hosts([server.address for server in self.servers.values()]), "patience": 1, "write_patience": 1}

    def members(self) -> list[dict[str, typing.Any]]:
        server = self.servers["db1"]
        return list(server.command("curl", "-sS", f"http://{server.address}:8008/cluster").json()["members"])

    def switchover(self, leader: str, candidate: str) -> None:
        server = self.servers[leader]
        server.command("curl", "-fsS", "-d", json.dumps({"leader": leader, "candidate": candidate}), f"http://{server.address}:8008/switchover")

    def start_node(self, name: str) -> None:
        self.boot(name)
        self.run(name)
