"""Adds a full disk and missing files to the faults of the healing test, and applies them to a cluster of `up` as well."""
import contextlib
import os
import shutil
import signal
import time

from harness import processes
from harness.random_faults import COPY_STARTS_WITHIN, RandomFaults, processes_of

from .machines import DISK_SIZE, bin_dir

COMMON_KINDS = ("crash", "crash", "power loss", "silence", "full disk", "missing program", "missing file")
FAULT_KINDS = {"up": COMMON_KINDS, "servers": (*COMMON_KINDS, "power loss", "one-way cut", "large packets")}
PROGRAMS = ("postgres", "pg_rewind", "pg_basebackup", "pg_controldata", "pg_upgrade", "initdb")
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


def all_processes(machine):
    """Except its first process. Running commands are included, although they do not descend from that one."""
    def namespace(pid):
        with contextlib.suppress(OSError):
            return os.readlink(f"/proc/{pid}/ns/pid")
    own = namespace(machine.first) if machine.powered else None
    return [process for pid, process in processes.everything().items() if own and pid != machine.first and namespace(pid) == own]


class Faults(RandomFaults):
    """`watch` is called while faults last."""

    def __init__(self, environment, transcript, watch):
        super().__init__(environment.machines, 0, transcript.note)
        self.environment, self.transcript, self.watch = environment, transcript, watch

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
