"""One `pgdba agent` with an etcd of one member, configured as people write it: for what a cluster of `up` never does."""
import os
import subprocess

import yaml

from . import ports
from .cluster import PROGRAM
from .servers import Etcd, Server, kill_everything_below
from .waiting import wait_until

USER = "postgres" if os.geteuid() == 0 else None


class Lone:
    """One agent with an etcd of one member, configured as people write it."""

    def __init__(self, directory, data=None):
        self.directory = directory
        os.chmod(directory, 0o777)
        self.etcd = Etcd(directory, members=1).start()
        self.port, self.rest = ports.free_ports(2)
        self.data = data or os.path.join(directory, "data")
        self.agent = None

    def configure(self, **bootstrap):
        login = {"username": "postgres", "password": "Super1"}
        config = {
            "scope": "lone", "name": "one", "etcd3": {"hosts": self.etcd.endpoints},
            "restapi": {"listen": f"127.0.0.1:{self.rest}", "connect_address": f"127.0.0.1:{self.rest}"},
            "bootstrap": {"dcs": {"ttl": 20, "loop_wait": 5, "retry_timeout": 5}, "initdb": [{"encoding": "UTF8"}], **bootstrap},
            "postgresql": {
                "listen": f"127.0.0.1:{self.port}", "connect_address": f"127.0.0.1:{self.port}", "data_dir": self.data,
                "pg_hba": ["local all all trust", "host all all 127.0.0.1/32 scram-sha-256"],
                "authentication": {"superuser": login, "replication": {"username": "replicator", "password": "Repl1"}},
                "parameters": {"unix_socket_directories": self.directory, "shared_buffers": "16MB"},
            },
        }
        path = os.path.join(self.directory, "one.yml")
        with open(path, "w") as file:
            yaml.safe_dump(config, file)
        os.chmod(path, 0o644)
        self.agent = Server("agent", [PROGRAM, "agent", path], os.path.join(self.directory, "agent.log"), USER)

    def patroni_url(self):
        return f"http://127.0.0.1:{self.rest}"

    def script(self, text, mode=0o755):
        path = os.path.join(self.directory, "script.sh")
        with open(path, "w") as file:
            file.write(text)
        os.chmod(path, mode)
        return path

    def run_to_end(self, seconds=90):
        self.agent.start()
        wait_until("the agent ends", seconds, lambda: not self.agent.running())
        assert self.agent.child.returncode == 1, self.agent.tail()

    def keys(self):
        done = subprocess.run(["etcdctl", "--endpoints", self.etcd.endpoints[0], "get", "--prefix", "/service/lone/", "--keys-only"],
                              capture_output=True, text=True, timeout=10, env={**os.environ, "ETCDCTL_API": "3"}, check=True)
        return {key.removeprefix("/service/lone/") for key in done.stdout.split()}

    def close(self):
        if self.agent:
            self.agent.stop()
        self.etcd.stop()
        kill_everything_below(self.directory)
