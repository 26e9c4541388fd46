"""Random faults on the servers of lan.py. The seed determines the faults; which server has which role depends on the run.

No fault damages a disk, and every fault ends by itself.
"""
import contextlib
import dataclasses
import itertools
import random
import time

from . import processes
from .cluster import PROGRAM

KINDS = ("crash", "crash", "power loss", "power loss", "silence", "one-way cut", "large packets")
VICTIMS = ("bin/postgres -D", ": checkpointer", ": wal", " agent ", " guardian ", "bin/etcd", " pooler ")
COPY_PROGRAMS = ("bin/pg_rewind", "bin/pg_basebackup")
COPY_STARTS_WITHIN = 20


@dataclasses.dataclass(frozen=True)
class Fault:
    kind: str
    target: int  # 0 is the primary
    peers: tuple  # for a fault of one direction, as offsets from the target
    outgoing: bool
    victim: str  # of a crash: part of a command line
    seconds: float
    next_starts: str  # "during" this fault, "after" it, or "in a copy" that follows it
    delay: float


def draw_episode(generator):
    """A few faults that overlap, or strike while the cluster recovers from the previous one."""
    return [Fault(kind=generator.choice(KINDS), target=generator.choice((0, 0, 0, 1, 2)), peers=generator.choice(((1,), (2,), (1, 2), (1, 2))),
                  outgoing=generator.random() < 0.6, victim=generator.choice(VICTIMS), seconds=generator.choice((1, 3, 6, 12, 20, 35)),
                  next_starts=generator.choice(("during", "after", "in a copy", "in a copy")), delay=generator.choice((0, 0.3, 1, 2, 5)))
            for _ in range(generator.randint(2, 6))]


def processes_of(server, *texts):
    """Those whose command line contains one of the texts. The guardian's own contains that of the postmaster."""
    return [process for process in processes.descendants(server.first) if any(text in process.command.split(" -- ")[0] for text in texts)]


@contextlib.contextmanager
def dropped(switch, table, *matches):
    """The rules are on the switch, so that they outlast a reboot."""
    rules = "; ".join(f"add rule bridge {table} forward {match} drop" for match in matches)
    switch.command("nft", f"add table bridge {table}; add chain bridge {table} forward {{ type filter hook forward priority 0; }}; {rules}")
    try:
        yield
    finally:
        switch.command("nft", f"delete table bridge {table}")


def both_directions(server):
    return f"ip saddr {server.address}", f"ip daddr {server.address}"


@contextlib.contextmanager
def without_power(server):
    """The peers receive no FIN or RST. Afterwards the server starts its services as a boot script does, without waiting for the cluster."""
    with dropped(server.switch, f"power_{server.name}", *both_directions(server)):
        server.power_off()
        try:
            yield
        finally:
            server.boot()
    server.command("sh", "-c", f"setsid {PROGRAM} node start --timeout 1 >> /var/lib/boot.log 2>&1 &")


class RandomFaults:
    def __init__(self, servers, seed, log):
        self.servers, self.log = list(servers), log
        self.generator = random.Random(seed)
        self.count = self.during_copies = 0
        self._active = []  # of (end time, description, ExitStack)
        self._tables = (f"fault{number}" for number in itertools.count())

    def run_episode(self):
        """Returns when every fault has ended."""
        for fault in draw_episode(self.generator):
            self._begin(fault)
            if fault.next_starts != "during":
                self._wait(fault.seconds if fault.kind != "crash" else 0)
            if fault.next_starts == "in a copy":
                self._wait(COPY_STARTS_WITHIN, self._copy_is_running)
                self._wait(fault.delay / 2)
            else:
                self._wait(fault.delay)
        self._wait(float("inf"), lambda: not self._active)

    def _powered(self):
        return [server for server in self.servers if server.outer.poll() is None]

    def _copy_is_running(self):
        return any(processes_of(server, *COPY_PROGRAMS) for server in self._powered())

    def _wait(self, seconds, until=lambda: False):
        end = time.monotonic() + seconds
        while True:
            for entry in [entry for entry in self._active if entry[0] <= time.monotonic()]:
                self._active.remove(entry)
                entry[2].close()
                self.log(f"end of {entry[1]}")
            if time.monotonic() >= end or until():
                return
            time.sleep(0.2)

    def _begin(self, fault):
        primaries = [server for server in self._powered() if processes_of(server, ": walwriter")]
        self.servers.sort(key=lambda server: server not in primaries)
        target = self.servers[fault.target]
        if target not in self._powered():
            return
        copying = self._copy_is_running()
        stack, text = contextlib.ExitStack(), f"{fault.kind} on {target.name}"
        if fault.kind == "crash":
            if not [process for process in processes_of(target, fault.victim) if process.kill()]:
                return
            text += f" of '{fault.victim}'"
        elif fault.kind == "power loss":
            stack.enter_context(without_power(target))
        elif fault.kind == "silence":
            stack.enter_context(dropped(target.switch, next(self._tables), *both_directions(target)))
        else:
            peers = [self.servers[(fault.target + offset) % len(self.servers)] for offset in fault.peers]
            paths = [(target, peer) if fault.outgoing else (peer, target) for peer in peers]
            size = " meta length > 1400" if fault.kind == "large packets" else ""
            stack.enter_context(dropped(target.switch, next(self._tables), *(f"ip saddr {a.address} ip daddr {b.address}{size}" for a, b in paths)))
            text = f"{fault.kind} " + ", ".join(f"{a.name} to {b.name}" for a, b in paths)
        if fault.kind != "crash":
            self._active.append((time.monotonic() + fault.seconds, text, stack))
        self.count += 1
        self.during_copies += copying
        self.log(text + (", during a copy" if copying else ""))
