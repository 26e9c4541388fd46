"""The faults of the history checker. Each is a context manager that takes the servers, the primary first, and lasts until the block is left."""
import contextlib

from . import processes
from .node_etcd import term
from .random_faults import dropped, processes_of, without_power
from .sites import direct
from .waiting import wait_until


def cut_off(server, others):
    """From the other servers only: clients still reach its pooler and its PostgreSQL."""
    paths = [path for other in others for path in ((server, other), (other, server))]
    return dropped(server.switch, "cut_off", *(f"ip saddr {source.address} ip daddr {target.address}" for source, target in paths))


def wait_replaced(primary, *replicas):
    wait_until(f"{primary.name} is replaced", 120, lambda: term(replicas[0])["leader"] != primary.name)
    wait_until("a replica is promoted", 120, lambda: any(direct(server, "select pg_is_in_recovery()").out == "f\n" for server in replicas))


def kill(server, command):
    assert [process for process in processes_of(server, command) if process.kill()], f"{server.name} runs no '{command}'"


@contextlib.contextmanager
def replay_paused(server):
    direct(server, "select pg_wal_replay_pause()")
    try:
        yield
    finally:
        direct(server, "select pg_wal_replay_resume()")


@contextlib.contextmanager
def switchover(primary, candidate, _):
    primary.pgdba("cluster", "switchover", "--candidate", candidate.name, "--timeout", 120, "--yes", seconds=150)
    yield


@contextlib.contextmanager
def primary_crash(primary, *_):
    kill(primary, "bin/postgres -D")
    yield


@contextlib.contextmanager
def replica_crash(_, replica, __):
    """A restarted replica replays from its last restartpoint."""
    kill(replica, "bin/postgres -D")
    yield


@contextlib.contextmanager
def primary_power_loss(primary, *replicas):
    with without_power(primary):
        wait_replaced(primary, *replicas)
        yield


def stalled_replica(_, replica, __):
    """It still confirms commits."""
    return replay_paused(replica)


@contextlib.contextmanager
def stalled_replicas(_, first, second):
    with replay_paused(first), replay_paused(second):
        yield


def isolated_replica(primary, replica, other):
    return cut_off(replica, (primary, other))


@contextlib.contextmanager
def isolated_primary(primary, *replicas):
    with cut_off(primary, replicas):
        wait_replaced(primary, *replicas)
        yield


@contextlib.contextmanager
def deposed_primary(primary, *replicas):
    """Its agent and guardian are frozen, so PostgreSQL keeps running as a primary beside its successor. Only its pooler can protect the clients."""
    with contextlib.ExitStack() as stack:
        for process in processes_of(primary, " agent ", " guardian "):
            stack.enter_context(processes.paused(process.pid))
        stack.enter_context(isolated_primary(primary, *replicas))
        assert direct(primary, "select pg_is_in_recovery()").out == "f\n", "the former primary has stopped"
        yield


FAULTS = (switchover, primary_crash, replica_crash, primary_power_loss, stalled_replica, stalled_replicas, isolated_replica, isolated_primary,
          deposed_primary)
