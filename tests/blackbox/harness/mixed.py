"""A cluster whose members each run Patroni 4 or pgdba, on the same patroni.yml and data directory.

Both agents need the same PostgreSQL, so Patroni's package is taken from the Debian tree and run on the host.
"""
import json
import os
import pathlib
import shutil
import subprocess

import yaml

from . import tree
from .client import ask
from .cluster import PROGRAM
from .journal import Endpoints
from .patroni import PatroniCluster
from .ports import free_ports
from .postgres import BIN
from .servers import Etcd, Server, as_user, http
from .waiting import wait_until

PASSWORD = "mixed-cluster"
SLOTS = {"archiver": {"type": "physical"}, "changes": {"type": "logical", "database": "postgres", "plugin": "test_decoding"}}


class MixedCluster(PatroniCluster):
    """`agents` maps each member to "patroni" or "pgdba". The first member creates the cluster."""

    def __init__(self, directory, release, agents, scope="mixed", replication_auth="scram-sha-256", **dynamic):
        self.replication_auth = replication_auth
        self.folder, self.scope, self.kinds, self.names = str(directory), scope, dict(agents), list(agents)
        self._own("")
        if release:  # None: all members run pgdba
            root = subprocess.run([tree.TOOL, "path", release], capture_output=True, text=True, check=True).stdout.strip()
            shutil.copytree(f"{root}/usr/lib/python3/dist-packages/patroni", f"{self._own('python')}/patroni")
        self.environment = {**os.environ, "PYTHONPATH": f"{self.folder}/python", "HOME": self.folder}
        self.program = shutil.copy(PROGRAM, self.folder)
        self.etcd = Etcd(self._own("etcd"), members=1, user=self.USER)
        self.ports, self.rest_ports = free_ports(len(agents)), free_ports(len(agents))
        self.endpoints = Endpoints(tuple(self.ports), passfile=f"{self.folder}/pgpass.test")
        self._write(self.endpoints.passfile, f"127.0.0.1:*:*:postgres:{PASSWORD}\n", 0o600)
        self._write(f"{self.folder}/callback", '#!/bin/sh\necho "$2 $3 $4" >> "$1"\n', 0o755)
        parameters = {"shared_buffers": "16MB", "wal_level": "logical", "max_wal_size": "64MB", "min_wal_size": "32MB"}
        self.dynamic = {"ttl": 20, "loop_wait": 2, "retry_timeout": 3, "postgresql": {"use_pg_rewind": True, "parameters": parameters}, **dynamic}
        self.agents = {}
        for name, port, rest in zip(self.names, self.ports, self.rest_ports):
            self._write(f"{self._own(name)}/patroni.yml", yaml.safe_dump(self._member_config(name, port, rest)), 0o600)

    def _member_config(self, name, port, rest):
        directory = f"{self.folder}/{name}"
        callback = f"{self.folder}/callback {directory}/callbacks.log"
        return {
            "scope": self.scope, "name": name, "etcd3": {"hosts": self.etcd.endpoints},
            "restapi": {"listen": f"127.0.0.1:{rest}", "connect_address": f"127.0.0.1:{rest}"},
            "bootstrap": {"delay": 0, "dcs": self.dynamic, "initdb": [{"encoding": "UTF8"}, {"locale": "C.UTF-8"}, {"wal-segsize": "4"}]},
            "watchdog": {"mode": "off"},
            "postgresql": {
                "listen": f"127.0.0.1:{port}", "connect_address": f"127.0.0.1:{port}", "data_dir": f"{directory}/data",
                "bin_dir": BIN, "pgpass": f"{directory}/pgpass",
                "pg_hba": ["host all all 127.0.0.1/32 scram-sha-256", f"host replication replicator 127.0.0.1/32 {self.replication_auth}"],
                "authentication": {"superuser": {"username": "postgres", "password": PASSWORD},
                                   "replication": {"username": "replicator", "password": PASSWORD}},
                "parameters": {"unix_socket_directories": directory},
                "basebackup": [{"checkpoint": "fast"}],
                "callbacks": dict.fromkeys(("on_start", "on_stop", "on_role_change"), callback),
            },
        }

    def file(self, name):
        return f"{self.folder}/{name}/patroni.yml"

    def start(self, seconds=120):
        self.etcd.start()
        self.start_agent(self.names[0])
        wait_until("the first member is the leader", seconds, lambda: self.leader() == self.names[0], every=0.3)
        for name in self.names[1:]:
            self.start_agent(name)
        self.wait_ready(seconds)
        return self

    def stop(self):
        for agent in self.agents.values():
            agent.kill()
        super().stop()

    def start_agent(self, name, kind=None):
        self.kinds[name] = kind or self.kinds[name]
        command = [self.program, "agent"] if self.kinds[name] == "pgdba" else ["/usr/bin/python3", "-m", "patroni"]
        self.agents[name] = Server(name, [*command, self.file(name)], f"{self.folder}/{name}.log", self.USER, self.environment).start()

    def replace_agent(self, name, kind):
        self.agents[name].stop(90)
        assert self.agents[name].child.returncode == 0, self.agents[name].tail()
        self.start_agent(name, kind)
        self.wait_ready()

    def pgdba(self, *words):
        done = subprocess.run([self.program, *words], capture_output=True, text=True, timeout=120, stdin=subprocess.DEVNULL, cwd="/",
                              env=self.environment, **as_user(self.USER))
        assert done.returncode == 0, f"{words}: {done.stdout}{done.stderr}"
        return done.stdout

    def url(self, name):
        return f"http://127.0.0.1:{self.rest_ports[self.names.index(name)]}"

    def status(self, name, path="/patroni"):
        return json.loads(http(self.url(name) + path)[1])

    def sql(self, name, statement):
        return ask(self.endpoints.conninfo([self.ports[self.names.index(name)]]), statement, 30)

    def callbacks(self, name):
        return pathlib.Path(self.folder, name, "callbacks.log").read_text().splitlines()

    def leader(self):
        return next((member["name"] for member in self.view()["members"] if member["role"].endswith("leader")), None)

    def synchronous(self):
        return [member["name"] for member in self.view()["members"] if member["role"].endswith("_standby")]

    def ready(self):
        leader = self.leader()
        statuses = {name: self.status(name) for name in self.names}
        for name, status in statuses.items():
            assert ("pgdba" in status) == (self.kinds[name] == "pgdba") and status["patroni"]["version"].startswith("4."), status
            assert status["state"] == "running" and status["timeline"] == statuses[leader]["timeline"], status
            assert status["role"] != "replica" if name == leader else status.get("replication_state") == "streaming", status
        assert all(member["state"] in ("running", "streaming") for member in self.view()["members"])
        wanted = {False: 0, True: 1, "quorum": len(self.names) - 1}[self.dynamic.get("synchronous_mode", False)]
        return len(self.synchronous()) == wanted
