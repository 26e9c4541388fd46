"""The history checker for reads from replicas, on the servers of lan.py.

Each writer increments its own row and publishes the values that were acknowledged. A reader waits for a writer of another pooler, notes
what is known, and then reads all rows. The result must include:

- every acknowledged value; otherwise the read is stale;
- every value that a replica has returned; otherwise it goes back in time. The primary that wrote a value is exempt, because it shows a
  commit only after a replica has confirmed it.

A statement that names its server is never routed. Each member therefore has its own extra_float_digits, and the number of digits of 1/3
identifies it. pg_rewind copies the primary's value, which only makes a replica's reads count as the primary's until label_members() runs again.
"""
import collections
import contextlib
import dataclasses
import functools
import itertools
import threading
import time

from .lan import Server, network_of
from .promises import promise
from .remote_clients import PASSWORD
from .routed_reads import ROUTING, Reconnecting, busy_primary, repeating
from .sites import direct
from .waiting import wait_until

PAUSE = 0.03  # between the statements of a client
DIRECT = "direct"  # the writer that uses no pooler
# A write that the client has given up can still arrive after a later one.
WRITE = "update registers set value = greatest(value, $2::bigint), written_on = (1 / 3::float8)::text where writer = $1 returning value"
READ = "select 1 / 3::float8, array_agg(writer), array_agg(value), array_agg(written_on) from registers"
READ_ONLY_NAME, ROUTED = "NAME_ro", "routed"


def label_members(servers):
    for server in servers:
        direct(server, f"alter system set extra_float_digits = {1 - int(server.name[2:])}")
        direct(server, "select pg_reload_conf()")


def conninfo(server, more=""):
    return f"host={server.address} port=6432 user=app password={PASSWORD} dbname=postgres sslmode=require gssencmode=disable {more}"


def prepare(servers):
    """Once for a cluster."""
    servers[0].psql(f"create role app login password '{PASSWORD}'; create table registers (writer text primary key, value bigint, written_on text); "
                    "grant all on registers to app")


@dataclasses.dataclass(frozen=True)
class Version:
    value: int = 0
    written_on: str = ""


class History:
    """Checks each read when it returns."""

    def __init__(self, writers):
        self.acknowledged = dict.fromkeys(writers, 0)
        self.replicated = dict.fromkeys(writers, Version())  # the newest that a replica has returned
        self.stale, self.backwards = [], []
        self.reads, self.replica_reads = collections.Counter(), collections.Counter()  # by kind
        self.last_success = {}  # by client: when its statement began
        self._changed = threading.Condition()

    def acknowledge(self, writer, value):
        with self._changed:
            self.acknowledged[writer] = value
            self._changed.notify_all()

    def wait_for_write(self, own_pooler):
        """Returns what a read must include. The wait is short, because reads also go on while no write succeeds."""
        def others():
            return sum(value for writer, value in self.acknowledged.items() if writer != own_pooler)

        with self._changed:
            before = others()
            self._changed.wait_for(lambda: others() > before, PAUSE)
            return dict(self.acknowledged), dict(self.replicated)

    def check_read(self, kind, reader, known, member, versions):
        acknowledged, replicated = known
        with self._changed:
            self.reads[kind] += 1
            self.replica_reads[kind] += all(version.written_on not in (member, "none") for version in versions.values())
            for writer, version in versions.items():
                read = f"{time.strftime('%T', time.gmtime())} {reader} read {version.value} of writer {writer} on member {member}"
                if version.value < acknowledged[writer]:
                    self.stale.append(f"{read}, after {acknowledged[writer]} was acknowledged")
                elif version.value < replicated[writer].value and member != replicated[writer].written_on:
                    self.backwards.append(f"{read}, after a replica returned {replicated[writer].value}")
                if version.value > self.replicated[writer].value and member != version.written_on:
                    self.replicated[writer] = version

    def wait_for_all_clients(self):
        now = time.monotonic()
        wait_until("every client has succeeded", 120, lambda: min(self.last_success.values()) > now)

    def check(self):
        promise(not self.stale, f"{len(self.stale)} stale values:\n" + "\n".join(self.stale[:20]))
        promise(not self.backwards, f"{len(self.backwards)} values went back in time:\n" + "\n".join(self.backwards[:20]))

    def __str__(self):
        reads = ", ".join(f"{count} reads {kind} ({self.replica_reads[kind]} on replicas)" for kind, count in sorted(self.reads.items()))
        return f"{reads}; {len(self.stale)} stale values, {len(self.backwards)} went back in time"


def write(history, writer, values, client):
    value = next(values)
    row = client.row(WRITE, writer, value)
    if row:
        history.acknowledge(writer, value)
    return row


def read(history, kind, pooler, client):
    known = history.wait_for_write(pooler)
    row = client.row(READ)
    if row:
        writers, values, labels = (array.strip("{}").split(",") for array in row[1:])
        history.check_read(kind, f"{kind} through {pooler}", known, row[0], dict(zip(writers, map(Version, map(int, values), labels))))
    return row


@contextlib.contextmanager
def checked_clients(servers, max_staleness=None):
    """Yields the History of clients on another host, which no partition separates from a server. `max_staleness` applies to NAME_ro."""
    writers = {server.name: conninfo(server) for server in servers}
    writers[DIRECT] = conninfo(servers[0], f"host={','.join(server.address for server in servers)} port=5432 target_session_attrs=read-write")
    staleness = f"options='-c pgdba.max_staleness={max_staleness}'" if max_staleness else ""
    kinds = {READ_ONLY_NAME: f"dbname=postgres_ro {staleness}", ROUTED: ROUTING}
    history = History(writers)
    label_members(servers)
    rows = ", ".join(f"('{writer}', 0, 'none')" for writer in writers)
    servers[0].psql(f"delete from registers; insert into registers values {rows}")
    for server in servers:  # a read of the control may be stale, but must not return the values of an earlier history
        wait_until(f"{server.name} has the new rows", 60, lambda: direct(server, "select sum(value) from registers").out == "0\n")

    actions = [(target, functools.partial(write, history, writer, itertools.count(1))) for writer, target in writers.items()]
    # Clients of NAME_ro are distributed in turn, so two of them use both replicas.
    actions += [(conninfo(server, more), functools.partial(read, history, kind, server.name)) for server in servers for kind, more in kinds.items()] * 2
    clients = {Reconnecting(target): action for target, action in actions}
    history.last_success = dict.fromkeys(clients, 0.0)

    def step(client):
        began = time.monotonic()
        if clients[client](client):
            history.last_success[client] = began
        time.sleep(PAUSE)

    with contextlib.closing(Server(servers[0].switch, 9)) as host, network_of(host):
        try:
            with busy_primary(*map(conninfo, servers)), repeating(*(functools.partial(step, client) for client in clients)):
                history.wait_for_all_clients()
                yield history
        finally:
            for client in clients:
                client.close()
            errors = sum((client.errors for client in clients), collections.Counter())
            print(history, *(f"{count} times: {text}" for text, count in errors.most_common(12)), sep="\n")
