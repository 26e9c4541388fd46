"""Agents and PostgreSQL servers that a test configures itself, on one etcd member."""
import json
import os
import pwd
import shutil
import subprocess

import yaml

from . import ports, processes
from .client import ask
from .cluster import PROGRAM
from .journal import Endpoints
from .postgres import OLDEST_BIN as BIN
from .servers import Etcd, Server, as_user, http, kill_everything_below
from .waiting import wait_until

USER = "postgres" if os.geteuid() == 0 else None
TRUST = ["local all all trust", "host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"]


class Site:
    """One etcd member, and servers and agents in directories of their own."""

    def __init__(self, directory):
        self.directory = directory
        self.agents = {}
        self.ports = {}
        os.chmod(directory, 0o755)
        self.own(directory)
        self.etcd = Etcd(self.make("etcd"), members=1, user=USER).start()

    def own(self, path):
        if USER:
            entry = pwd.getpwnam(USER)
            os.chown(path, entry.pw_uid, entry.pw_gid)
        return path

    def make(self, name):
        path = os.path.join(self.directory, name)
        os.makedirs(path, exist_ok=True)
        return self.own(path)

    def write(self, path, text):
        with open(path, "w") as file:
            file.write(text)
        return self.own(path)

    def run(self, *arguments, seconds=60):
        done = subprocess.run([str(argument) for argument in arguments], capture_output=True, text=True, timeout=seconds, cwd="/",
                              stdin=subprocess.DEVNULL, **as_user(USER))
        assert done.returncode == 0, f"{arguments}: {done.stdout}{done.stderr}"
        return done.stdout

    def data(self, name):
        return os.path.join(self.directory, name, "data")

    def initdb(self, name, port, conf=""):
        """Creates a server without pgdba, and does not start it."""
        self.make(name)
        self.ports[name] = port
        self.run(f"{BIN}/initdb", "-D", self.data(name), "--no-sync", "-A", "trust", "-U", "postgres", "--locale=C.UTF-8", "-E", "UTF8")
        with open(os.path.join(self.data(name), "postgresql.conf"), "a") as file:
            file.write(f"port = {port}\nlisten_addresses = '127.0.0.1'\nshared_buffers = '8MB'\nfsync = off\n"
                       f"unix_socket_directories = '{self.directory}'\n{conf}")

    def start(self, name, *options):
        """Starts the server without pgdba, as its systemd unit would."""
        self.run(f"{BIN}/pg_ctl", "-D", self.data(name), "-w", "-l", os.path.join(self.directory, f"{name}.server.log"), "-o", " ".join(options), "start")

    def stop(self, name):
        self.run(f"{BIN}/pg_ctl", "-D", self.data(name), "-w", "-m", "fast", "stop")

    def agent(self, name, dcs=None, port=None, bootstrap=None, scope="shop", top=None, environment=None, **postgresql):
        """An agent with the settings that the manual shows."""
        self.make(name)
        port = port or self.ports.setdefault(name, ports.free_ports(1)[0])
        rest = ports.free_ports(1)[0]
        account = {"username": "postgres", "password": "a"}
        settings = {
            "scope": scope, "name": name, "restapi": {"listen": f"127.0.0.1:{rest}", "connect_address": f"127.0.0.1:{rest}"},
            "etcd3": {"hosts": self.etcd.endpoints}, **(top or {}),
            "bootstrap": {"dcs": {"ttl": 5, "loop_wait": 1, "retry_timeout": 2, **(dcs or {})}, **(bootstrap or {})},
            "postgresql": {"listen": f"127.0.0.1:{port}", "connect_address": f"127.0.0.1:{port}", "data_dir": self.data(name), "bin_dir": BIN,
                           "pg_hba": TRUST, "parameters": {"fsync": "off"},
                           "authentication": {"superuser": account, "replication": {"username": "replicator", "password": "b"}}, **postgresql}}
        path = self.write(os.path.join(self.directory, name, "patroni.yml"), yaml.safe_dump(settings))
        agent = Server(name, [PROGRAM, "agent", path], os.path.join(self.directory, f"{name}.log"), environment=environment)
        agent.rest, agent.settings, agent.path = rest, settings, path
        self.agents[name] = agent.start()
        return agent

    def patroni_url(self):
        return ",".join(f"http://127.0.0.1:{agent.rest}" for agent in self.agents.values())

    def said(self, name, text, seconds=30):
        return wait_until(f"{name} says '{text}'", seconds, lambda: text in self.agents[name].tail(400))

    def status(self, name):
        return json.loads(http(f"http://127.0.0.1:{self.agents[name].rest}/patroni")[1])

    def is_leader(self, name):
        return http(f"http://127.0.0.1:{self.agents[name].rest}/primary")[0] == 200

    def wait_leader(self, name, seconds=40):
        wait_until(f"{name} leads", seconds, lambda: self.is_leader(name))

    def wait_replica(self, name, leader, seconds=60):
        wait_until(f"{name} streams", seconds, lambda: name in self.sql(
            leader, "select coalesce(string_agg(application_name, ' '), '') from pg_stat_replication where state = 'streaming'")[0].split())

    def conninfo(self, name):
        return Endpoints((self.ports[name],)).conninfo(name="test")

    def sql(self, name, statement):
        return ask(self.conninfo(name), statement, 10)

    def postmaster(self, name):
        with open(os.path.join(self.data(name), "postmaster.pid")) as file:
            return processes.read(int(file.readline()))

    def end(self):
        for agent in self.agents.values():
            agent.kill()
        kill_everything_below(self.directory)
        self.etcd.stop()


def debian(site, name):
    """Moves the configuration out of the data directory and adds a conf.d, as in Debian's packages."""
    etc, data = site.make(f"{name}/etc"), site.data(name)
    site.make(f"{name}/etc/conf.d")
    for file in ("postgresql.conf", "pg_hba.conf", "pg_ident.conf"):
        shutil.move(os.path.join(data, file), os.path.join(etc, file))
    with open(os.path.join(etc, "postgresql.conf"), "a") as file:
        file.write(f"data_directory = '{data}'\nhba_file = '{etc}/pg_hba.conf'\nident_file = '{etc}/pg_ident.conf'\n"
                   f"external_pid_file = '{site.directory}/{name}.pid'\ninclude_dir = 'conf.d'\n")
    site.write(os.path.join(etc, "conf.d", "mine.conf"), "max_connections = 57\nautovacuum_naptime = 57\n")
    site.write(os.path.join(etc, "pg_hba.conf"), "local all all trust\nhost all all 127.0.0.1/32 trust\n")
    return etc
