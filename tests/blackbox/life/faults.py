"""Adds a full disk, missing files, a client that cancels and older copies to the faults of the healing test, and applies them to a cluster of `up` too."""
import contextlib
import os
import shutil
import signal
import subprocess
import time

from harness import processes
from harness.client import Unreachable
from harness.random_faults import COPY_STARTS_WITHIN, RandomFaults, processes_of, without_power
from harness.waiting import wait_until

from .environments import NAME, TIMEOUT
from .health import SELF_HEALING_SECONDS
from .machines import DISK_SIZE, bin_dir

COMMON_KINDS = ("crash", "crash", "power loss", "silence", "full disk", "missing program", "missing file", "canceling client")
FAULT_KINDS = {"up": COMMON_KINDS, "servers": (*COMMON_KINDS, "power loss", "one-way cut", "large packets")}
# It occurs alone. It can take one of the two copies of an acknowledged write, and a second fault could hide the other.
OLDER_COPY = "older copy"
COPY_DIRECTORY = "/var/lib/older"
PROGRAMS = ("postgres", "pg_rewind", "pg_basebackup", "pg_controldata", "pg_upgrade", "initdb")
CLIENT_TIMEOUT = 0.7
FILES = ("patroni.yml", "pooler.ini", "postgresql.conf", "postgresql.base.conf", "pg_hba.conf")


@contextlib.contextmanager
def full_disk(machine, transcript):
    """The disk shrinks first, so that the filler needs little memory."""
    size = shutil.disk_usage(machine.disk).used + (128 << 20)
    transcript.add(f"{machine.name}$ mount -o remount,size={size} /var/lib; cat /dev/zero >> /var/lib/filler")
    machine.resize_disk(size)
    filler = machine.path("/var/lib/filler")
    with open(filler, "ab", buffering=0) as file, contextlib.suppress(OSError):
        for _ in range(size >> 20):
            file.write(bytes(1 << 20))
    try:
        yield
    finally:
        transcript.add(f"{machine.name}$ rm -f /var/lib/filler; mount -o remount,size={DISK_SIZE} /var/lib")
        filler.unlink(missing_ok=True)
        machine.resize_disk(DISK_SIZE)


@contextlib.contextmanager
def missing(machine, path, transcript):
    """The file returns, unless pgdba has created it again or has replaced its directory."""
    transcript.command(machine.name, ("mv", path, f"{path}.missing"))
    with contextlib.suppress(FileNotFoundError):
        machine.path(path).rename(machine.path(f"{path}.missing"))
    try:
        yield
    finally:
        transcript.command(machine.name, ("mv", "--no-clobber", f"{path}.missing", path))
        with contextlib.suppress(FileNotFoundError):
            if not os.path.lexists(machine.path(path)):
                machine.path(f"{path}.missing").rename(machine.path(path))
            machine.path(f"{path}.missing").unlink()


@contextlib.contextmanager
def suspended(victims):
    for process in victims:
        process.send(signal.SIGSTOP)
    try:
        yield
    finally:
        for process in victims:
            process.send(signal.SIGCONT)


def belongs_to(member, process):
    return f"{member.directory}/" in f"{process.folder}/ {process.command}"


def cancel_and_crash(member, ledger, pooler):
    """The primary sends no WAL, a client's timeout cancels its commit, and PostgreSQL crashes. Returns the client's thread, or None without a primary."""
    def own(*texts):
        return [process for process in processes_of(member.machine, *texts) if belongs_to(member, process)]

    if not member.machine.powered or not own(": walwriter"):
        return None
    try:
        session = ledger.connect_without_warnings(pooler)
    except Unreachable:
        return None
    with suspended(senders := own(": walsender")):
        client = ledger.write_with_timeout(session, CLIENT_TIMEOUT)
        client.join(2 * CLIENT_TIMEOUT)
        for process in own("bin/postgres -D") + senders:
            process.kill()
    return client


def all_processes(machine):
    """Except its first process. Running commands are included, although they do not descend from that one."""
    def namespace(pid):
        with contextlib.suppress(OSError):
            return os.readlink(f"/proc/{pid}/ns/pid")
    own = namespace(machine.first) if machine.powered else None
    return [process for pid, process in processes.everything().items() if own and pid != machine.first and namespace(pid) == own]


def take_copy(member, transcript):
    """On a server, the directory includes the data of its etcd member."""
    machine = member.machine
    transcript.command(machine.name, ("cp", "-a", member.directory, COPY_DIRECTORY))
    subprocess.run(["cp", "-a", machine.path(member.directory), machine.path(COPY_DIRECTORY)], check=True, timeout=120)


def put_copy_back(member, transcript):
    machine = member.machine
    transcript.add(f"{machine.name}$ rm -r {member.directory}; mv {COPY_DIRECTORY} {member.directory}")
    shutil.rmtree(machine.path(member.directory))
    machine.path(COPY_DIRECTORY).rename(machine.path(member.directory))


@contextlib.contextmanager
def frozen(find_processes):
    """Also suspends the processes that start meanwhile, so that a copy of their files is consistent."""
    known = set()
    with contextlib.ExitStack() as stack:
        while new := [process for process in find_processes() if process.pid not in known]:
            known.update(process.pid for process in new)
            stack.enter_context(suspended(new))
            wait_until("the processes are suspended", 30, lambda: not any(one.state in "RS" for one in find_processes() if one.pid in known))
        yield


class Faults(RandomFaults):
    """`watch` is called while faults last."""

    def __init__(self, environment, ledger, transcript, watch):
        super().__init__(environment.machines, 0, transcript.note)
        self.environment, self.ledger, self.transcript, self.watch = environment, ledger, transcript, watch

    def play(self, faults):
        """Returns when every fault has ended."""
        try:
            for number, fault in enumerate(faults, 1):
                self._wait(fault.delay)
                count = self.count
                self._begin(fault)
                if self.count > count:
                    self.transcript.count("fault", fault.kind)
                if number < len(faults) and fault.next_starts != "during":
                    self._wait(0 if fault.kind == "crash" else fault.seconds)
                    self._wait(COPY_STARTS_WITHIN / 2 if fault.next_starts == "in a copy" else 0, self._copy_is_running)
            self._wait(float("inf"), lambda: not self._active)
        finally:
            for _, _, stack in self._active:
                stack.close()

    def _wait(self, seconds, until=lambda: False):
        super()._wait(seconds, lambda: until() or (self._active and self.watch()))

    def _begin(self, fault):
        writers = {machine: processes_of(machine, ": walwriter") for machine in self._powered()}
        members = sorted(self.environment.members, key=lambda member: not any(belongs_to(member, one) for one in writers.get(member.machine, ())))
        member = members[fault.target % len(members)]
        machine = member.machine
        if fault.kind == "canceling client":
            return self._cancel(fault, members[0])
        if fault.kind == OLDER_COPY:
            return self._return_as_older_copy(fault, member)
        if fault.kind == "full disk":
            contexts = [full_disk(machine, self.transcript)]
        elif fault.kind == "missing program":
            contexts = [missing(machine, f"{bin_dir(version)}/{fault.victim}", self.transcript) for version in machine.versions]
        elif fault.kind == "missing file":
            contexts = [missing(machine, self.environment.configuration_file(member, fault.victim), self.transcript)]
        elif len(self.servers) > 1:
            return super()._begin(fault)
        elif fault.kind == "silence":
            contexts = [suspended([process for process in all_processes(machine) if belongs_to(member, process)])]
        else:
            return self._kill_on_one_machine(fault, member)
        stack, text = contextlib.ExitStack(), f"{fault.kind} on {member.name}"
        self._active.append((time.monotonic() + fault.seconds, text, stack))
        self.log(text)
        self.count += 1
        for context in contexts:
            stack.enter_context(context)

    def _cancel(self, fault, primary):
        poolers = self.environment.poolers
        if client := cancel_and_crash(primary, self.ledger, poolers[fault.target % len(poolers)]):
            stack, text = contextlib.ExitStack(), f"canceling client, then a crash of PostgreSQL on {primary.name}"
            stack.callback(client.join)
            self._active.append((time.monotonic() + fault.seconds, text, stack))
            self.log(text)
            self.count += 1

    def _return_as_older_copy(self, fault, member):
        """As a restored virtual machine does. With `outgoing`, the whole cluster is down when the copy returns."""
        machine, local = member.machine, len(self.servers) == 1
        self.log(f"older copy of {member.name}")
        self.count += 1
        with (self._between(machine, ("down",), ("up", "--name", NAME)) if local and fault.outgoing
              else frozen(lambda: [process for process in all_processes(machine) if not local or belongs_to(member, process)])):
            take_copy(member, self.transcript)
        self.ledger.wait_for_write(SELF_HEALING_SECONDS)
        self._wait(fault.seconds)
        with contextlib.ExitStack() as stack:
            if local and fault.outgoing:
                stack.enter_context(self._between(machine, ("down",), ("up", "--name", NAME)))
            elif local:
                stack.enter_context(self._between(machine, ("kill", member.name, "--no-wait", "--yes"), ("start", member.name)))
            else:
                # The primary's power loss would be a second fault for a replica's copy.
                for server in self.servers if fault.outgoing and processes_of(machine, ": walwriter") else [machine]:
                    self.log(f"power loss on {server.name}")
                    stack.enter_context(without_power(server))
            put_copy_back(member, self.transcript)

    @contextlib.contextmanager
    def _between(self, machine, stop, start):
        """Runs one command of pgdba before the block, and another after it."""
        def run(*words):
            self.transcript.command(machine.name, ("pgdba", *words))
            machine.pgdba(*words, seconds=2 * TIMEOUT[1])
        run(*stop)
        yield
        run(*start, *TIMEOUT)

    def _kill_on_one_machine(self, fault, member):
        """A cluster of `up` does not start at boot, so after a power loss the advice must start it."""
        if fault.kind == "power loss":
            victims, text = all_processes(member.machine), "power loss: SIGKILL for all processes of the machine"
        else:
            found = processes_of(member.machine, fault.victim)
            shared = [process for process in found if not any(belongs_to(one, process) for one in self.environment.members)]
            victims = [shared[fault.target % len(shared)]] if shared else [process for process in found if belongs_to(member, process)]
            text = f"crash: SIGKILL for '{victims[0].command[:100]}'" + ("" if shared else f" of {member.name}") if victims else ""
        if victims:
            self.log(text)
            self.count += 1
        for process in sorted(victims, key=lambda process: process.started):  # parents first, so that none restarts its child
            process.kill()
