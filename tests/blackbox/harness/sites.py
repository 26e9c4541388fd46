"""Two networks whose servers have the same names, joined by a link that delays frames and can be cut. Root."""
import collections
import contextlib
import dataclasses
import fcntl
import os
import select
import struct
import time

from .journal import CheckedThread, Endpoints
from .lan import IPV4, Server, Switch, network_of
from .nodes import create, join
from .waiting import wait_until

DEADLINE = 180
TUNSETIFF, TAP_WITHOUT_HEADER = 0x400454ca, 0x1002


class Link:
    """Relays Ethernet frames between two switches, because not every kernel has netem."""

    def __init__(self, switches, round_trip):
        self.delay, self.up, self._running = round_trip / 2, True, True
        self._taps = []
        for switch in switches:
            with network_of(switch):
                self._taps.append(os.open("/dev/net/tun", os.O_RDWR))
                fcntl.ioctl(self._taps[-1], TUNSETIFF, struct.pack("16sH22x", b"wan", TAP_WITHOUT_HEADER))
            switch.link("set", "wan", "master", "lan", "txqueuelen", 10000, "up")
        self._thread = CheckedThread(self._relay)
        self._thread.start()

    def _relay(self):
        queue = collections.deque()
        while self._running:
            for tap in select.select(self._taps, [], [], max(0, queue[0][0] - time.monotonic()) if queue else 0.2)[0]:
                frame = os.read(tap, 65536)
                if self.up:
                    queue.append((time.monotonic() + self.delay, self._taps[tap == self._taps[0]], frame))
            while queue and queue[0][0] <= time.monotonic():
                os.write(*queue.popleft()[1:])

    @contextlib.contextmanager
    def cut(self):
        self.up = False
        try:
            yield
        finally:
            self.up = True

    def close(self):
        self._running = False
        self._thread.join()
        for tap in self._taps:
            os.close(tap)


class Site:
    def __init__(self, stack, size, offset, subnet):
        self.switch = stack.enter_context(contextlib.closing(Switch()))
        self.servers = [stack.enter_context(contextlib.closing(Server(self.switch, number + 1, subnet, offset))) for number in range(size)]
        self.db1 = self.servers[0]

    def cluster(self, *words, code=0):
        return self.db1.pgdba("cluster", *words, "--yes", code=code, seconds=2 * DEADLINE)

    def status(self):
        return self.db1.pgdba("status", "-o", "json", code=None).json()

    def leader(self):
        name = self.wait("a leader", lambda status: status["leader"])["leader"]
        return next(server for server in self.servers if server.name == name)

    def wait(self, what, condition):
        def check():
            status = self.status()
            assert condition(status), status
            return status
        return wait_until(what, DEADLINE, check, every=0.5)

    def wait_healthy(self, role):
        return self.wait(f"a healthy {role} site", lambda status: status["healthy"] and status["site"]["role"] == role and status["site"]["streaming"])

    def wait_for(self, sql, expected):
        """On the PostgreSQL server of each member."""
        for server in self.servers:
            wait_until(f"{sql} returns {expected} on {server.address}", DEADLINE, lambda: direct(server, sql).out.strip() == expected, every=0.5)


def direct(server, sql, code=0):
    return server.command("env", "PGPASSFILE=/etc/pgdba/prod/pgpass", "psql", "-XAtqc", sql, server.target() + " port=5432", code=code)


@dataclasses.dataclass(frozen=True)
class Poolers(Endpoints):
    """For a Journal. `ports` holds the addresses of the poolers."""

    def conninfo(self, ports=None, read_write=False, name="journal"):
        return (f"host={','.join(ports or self.ports)} port=6432 user=postgres dbname=postgres passfile={self.passfile} sslmode=require"
                " gssencmode=disable target_session_attrs=read-write")


class Sites(contextlib.ExitStack):
    """`first` and `second` never change. A test that swaps their roles swaps them back."""

    def create_first(self, size, round_trip=0.02, subnet=IPV4):
        self.first, self.second = Site(self, size, 0, subnet), Site(self, size, 100, subnet)
        self.link = self.enter_context(contextlib.closing(Link([self.first.switch, self.second.switch], round_trip)))
        self.join_token = create(self.first.db1)
        self.first.db1.psql("create table t (id int)")
        line = self.first.db1.pgdba("node", "token", "--standby").out.split()
        assert line[:-1] == ["sudo", "pgdba", "node", "create", "--standby-of"]
        self.token = line[-1]

    def create_second(self):
        """The other servers of both sites join after the link exists."""
        created = self.second.db1.pgdba("node", "create", "--standby-of", self.token, seconds=2 * DEADLINE)
        for site, token in ((self.first, self.join_token), (self.second, created.out.split()[-1])):
            for server in site.servers[1:]:
                join(server, token)
        self.wait_healthy()

    def wait_healthy(self):
        self.first.wait_healthy("primary")
        self.second.wait_healthy("standby")


def swap(primary, standby):
    assert primary.cluster("demote", "-o", "json").json()["diverged"] is None
    standby.cluster("promote")
    primary.wait_healthy("standby")
    standby.wait_healthy("primary")
