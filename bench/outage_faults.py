"""Network and etcd faults. Each is a context manager that takes a system and the name of its primary."""
import contextlib
import dataclasses
import signal
import threading
import time
import typing

from outage_systems import DEFAULT_FAILURE_TIMEOUT, System


@contextlib.contextmanager
def suspended(processes: list[typing.Any]) -> typing.Iterator[None]:
    try:
        for process in processes:
            process.send(signal.SIGSTOP)
        yield
    finally:
        for process in processes:
            process.send(signal.SIGCONT)


@contextlib.contextmanager
def filtered(system: System, *rules: str) -> typing.Iterator[None]:
    """Filters on the switch, so that the sender receives no error. The port of a server has the server's name."""
    commands = ["add table bridge fault", "add chain bridge fault forward { type filter hook forward priority 0; }"]
    system.switch.command("nft", "; ".join([*commands, *(f"add rule bridge fault forward {rule}" for rule in rules)]))
    try:
        yield
    finally:
        system.switch.command("nft", "delete table bridge fault")


def silent(system: System, primary: str) -> typing.ContextManager[None]:
    return filtered(system, f"iifname {primary} drop", f"oifname {primary} drop")


def one_way(system: System, primary: str) -> typing.ContextManager[None]:
    return filtered(system, f"oifname {primary} ether type ip drop")


def only_etcd(system: System, primary: str) -> typing.ContextManager[None]:
    return filtered(system, *(f"{direction} {primary} tcp sport != 2379-2380 tcp dport != 2379-2380 drop" for direction in ("iifname", "oifname")))


def etcd_processes(system: System, names: list[str]) -> list[typing.Any]:
    found = system.find_processes("etcd", names)
    if len(found) != len(names):
        raise RuntimeError(f"expected one etcd on each of {names}, found {found}")
    return found


def no_etcd_majority(system: System, primary: str) -> typing.ContextManager[None]:
    return suspended(etcd_processes(system, system.others(primary)))


@contextlib.contextmanager
def slow_etcd(system: System, _primary: str) -> typing.Iterator[None]:
    members = etcd_processes(system, list(system.servers))
    stop = threading.Event()

    def throttle() -> None:
        while not stop.wait(0.1):
            with suspended(members):
                time.sleep(0.3)

    thread = threading.Thread(target=throttle, daemon=True)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


@dataclasses.dataclass(frozen=True)
class Fault:
    title: str
    inject: typing.Callable[[System, str], typing.ContextManager[None]]
    seconds: float = 45
    needs_failover: bool = True  # such a fault is removed as soon as writes resume
    etcd_leader_on_primary: bool = False
    failure_timeout: float = DEFAULT_FAILURE_TIMEOUT


# The etcd faults run during the backoff that follows a failover.
FAULTS = {
    "silent": Fault("the primary's server is silent", silent),
    "no-etcd-majority": Fault("etcd has no majority", no_etcd_majority, seconds=25, needs_failover=False),
    "silent-etcd-leader": Fault("the silent server also had etcd's leader", silent, etcd_leader_on_primary=True),
    "slow-etcd": Fault("etcd is slow", slow_etcd, seconds=20, needs_failover=False),
    "only-etcd": Fault("the primary reaches only etcd", only_etcd, seconds=25),
    "one-way": Fault("packets to the primary's server are lost", one_way),
    "silent-short": Fault("the primary's server is silent, failure_timeout=0.5", silent, failure_timeout=0.5),
}
