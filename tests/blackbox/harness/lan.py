"""Several servers on this machine: each with its own network, processes, host name, /etc, /var/lib and /run, on one bridge. The bridge has a
namespace, too, so nothing of it is seen on the machine's own network, and everything ends with these processes. Root."""
import contextlib
import ctypes
import os
import pathlib
import re
import subprocess
import typing
import weakref

from .apart import Apart

IPV4, IPV6 = "10.77.0", "fd00:77:"  # subnets


@contextlib.contextmanager
def network_of(server: typing.Any) -> typing.Iterator[None]:
    """This thread, and those that it starts, have the server's network."""
    def enter(namespace: typing.IO[str]) -> None:
        if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), 0) != 0:
            raise OSError(ctypes.get_errno(), "setns")

    with open("/proc/thread-self/ns/net") as ours, open(f"/proc/{server.first}/ns/net") as theirs:
        enter(theirs)
        try:
            yield
        finally:
            enter(ours)


class Switch(Apart):
    """The bridge that they are connected to."""

    def boot(self):
        super().boot()
        self.link("add", "lan", "type", "bridge")
        self.link("set", "lan", "up")

    def link(self, *words):
        # Only its network: a server's namespace is named by a process that this machine's /proc knows.
        subprocess.run(["nsenter", f"--target={self.first}", "--net", "ip", "link", *map(str, words)], check=True, timeout=20)


class Server(Apart):
    memory_mb = 3072  # pgdba sizes PostgreSQL by this, and many servers share the real memory
    instances = weakref.WeakSet()  # their logs are shown when a test fails

    def __init__(self, switch, number, subnet=IPV4, offset=0):
        self.switch, self.subnet = switch, subnet
        self.name = f"db{number}"
        self.address = f"{subnet}{':' if subnet == IPV6 else '.'}{offset + number}"
        super().__init__()
        os.chmod(self.home, 0o700)  # as /root is
        self.instances.add(self)

    def boot(self):
        super().boot()
        for directory in ("etc", "work"):
            os.makedirs(os.path.join(self.base, directory), exist_ok=True)
        os.chmod(os.path.join(self.base, "etc"), 0o755)
        self.command("mount", "-t", "overlay", "overlay", "-o", f"lowerdir=/etc,upperdir={self.base}/etc,workdir={self.base}/work", "/etc")
        self.command("hostname", self.name)
        self.report_memory(self.memory_mb)
        self.command("mount", "--bind", f"{self.base}/meminfo", "/proc/meminfo")
        self.connect()

    def report_memory(self, megabytes):
        self.memory_mb = megabytes
        file = pathlib.Path(self.base, "meminfo")
        file.write_text(re.sub(r"MemTotal:.*", f"MemTotal: {megabytes * 1024} kB", pathlib.Path("/proc/meminfo").read_text()))
        file.chmod(0o644)

    def connect(self):
        # The network of the boot before lives on, with its cable, while a closed socket waits for an answer.
        self.switch.command("ip", "link", "delete", self.name, code=None)
        self.switch.link("add", self.name, "type", "veth", "peer", "name", "eth0", "netns", self.first)
        self.switch.link("set", self.name, "master", "lan", "up")
        prefix = "64 nodad" if self.subnet == IPV6 else "24"
        self.command("sh", "-ec", f"ip address add {self.address}/{prefix} dev eth0; ip link set eth0 up")

    def unplug(self):
        self.switch.link("set", self.name, "down")

    def plug(self):
        self.switch.link("set", self.name, "up")

    def psql(self, sql, database="postgres", seconds=30, code=0):
        """Through this server's own pooler, with TLS and its certificate checked."""
        return self.command("env", "PGPASSFILE=/etc/pgdba/prod/pgpass", "psql", "-XAtqc", sql, self.target(database), seconds=seconds, code=code)

    def target(self, database="postgres"):
        return f"host=127.0.0.1 port=6432 dbname={database} user=postgres sslmode=verify-ca sslrootcert=/etc/pgdba/prod/ca.crt connect_timeout=5"
