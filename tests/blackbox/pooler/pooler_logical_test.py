"""A logical consumer received commits that no standby had, and kept them after a failover had discarded them.

The standbys are two pg_receivewal processes, which the tests suspend.
"""
import contextlib
import itertools
import os
import select
import signal
import struct
import time

import pytest

from harness.pooler import BIN, USER, Pooler, give, open_folder, running_postgres
from harness.processes import memory_kib, paused
from harness.servers import Server
from harness.waiting import stays, wait_until
from harness.wire import SYNC, Failed, Wire, bind, execute, parse, query

SCHEMA = """
    create role feeder login replication;
    create table parcels (note text);
    create function list_changes(slot name) returns setof text language sql
        as 'select data from pg_logical_slot_peek_changes(slot, null, null)';
    create function list_more_changes(slot name) returns setof text language plpgsql
        as 'begin return query select list_changes(slot); end';
    create view pending as select data from pg_logical_slot_peek_changes('feed', null, null);
    create function answer() returns int language sql as 'select 42';
    grant all on pending, parcels to feeder"""
PEEK = "select data from pg_logical_slot_peek_changes('feed', null, null)"
QUORUM = 'ANY 1 (first_standby, "Second-Standby")'
HELD = 0.5  # seconds for which a test watches that nothing arrives
NOTES = itertools.count()


class Primary:
    def __init__(self, server):
        self.server, self.sql, self.standbys = server, server.sql, []

    def add_standby(self, name, slot):
        directory = f"{self.server.folder}/{name}"
        os.mkdir(directory)
        give(directory)
        if slot:
            self.sql(f"select pg_create_physical_replication_slot('{slot}')")
        source = f"host=127.0.0.1 port={self.server.port} user=postgres application_name={name}"
        arguments = [f"{BIN}/pg_receivewal", "-D", directory, "--synchronous", "-d", source, *(["-S", slot] if slot else [])]
        self.standbys.append(Server(name, arguments, f"{directory}.log", USER).start())
        wait_until(f"{name} streams", 30, lambda: self.sql(f"select 1 from pg_stat_replication where application_name = '{name}' and flush_lsn is not null"))

    def set_standbys(self, names):
        self.sql(f"alter system set synchronous_standby_names = '{names}'")
        self.sql("select pg_reload_conf()")
        wait_until("the new setting", 30, lambda: self.sql("show synchronous_standby_names") == [(names,)])

    def write(self, rows=1, size=1):
        """Commits without waiting for the standbys. Returns a text that only these changes contain."""
        note = f"note-{next(NOTES)}-"
        self.sql(f"set synchronous_commit = local; insert into parcels select '{note}' || repeat('x', {size}) from generate_series(1, {rows})")
        return note.encode()

    @contextlib.contextmanager
    def stalled(self, *numbers):
        with contextlib.ExitStack() as stack:
            for number in numbers or (0, 1):
                stack.enter_context(paused(self.standbys[number].pid))
            yield


@pytest.fixture(scope="module")
def running_primary(program):
    with running_postgres("wal_level=logical") as server:
        server.sql(SCHEMA)
        made = Primary(server)
        try:
            for name, slot in (("first_standby", "first"), ("second-standby", "second"), ("without_slot", None)):
                made.add_standby(name, slot)
            yield made
        finally:
            for standby in made.standbys:
                standby.kill()


@pytest.fixture
def primary(running_primary):
    running_primary.set_standbys(QUORUM)
    running_primary.sql("select pg_create_logical_replication_slot('feed', 'test_decoding')")
    yield running_primary
    wait_until("the slot is dropped", 30, lambda: running_primary.sql("select pg_drop_replication_slot('feed')"))


@pytest.fixture
def start(primary):
    """Returns a function that starts a pooler. The consumer occupies its only server connection."""
    with open_folder() as directory, contextlib.ExitStack() as stack:
        def start(server=primary.server, **settings):
            made = Pooler(directory, {"postgres": f"host=127.0.0.1 port={server.port}"}, '"feeder" ""\n"postgres" ""\n',
                          **{"pool_mode": "transaction", "default_pool_size": 1, "server_tls_sslmode": "disable", **settings})
            stack.callback(made.quit)
            return made.start()

        yield start


class Stream(Wire):
    def __init__(self, port, user="feeder", **parameters):
        super().__init__(port, user, replication="database", **parameters)
        self.changes, self.keepalives = bytearray(), []
        self.send(query("START_REPLICATION SLOT feed LOGICAL 0/0"))
        self.until("W")

    def read(self):
        kind, body = self.until("d")[-1]
        if body[:1] == b"k":
            self.keepalives.append(struct.unpack("!qq?", body[1:]))
        else:
            self.changes += body[25:]

    def has(self, note):
        while self.received or select.select([self.socket], [], [], 0)[0]:
            self.read()
        return note in self.changes

    def receives(self, note):
        wait_until(f"the stream has {note}", 30, lambda: self.has(note))


def is_silent(client):
    return not client.received and not select.select([client.socket], [], [], HELD)[0]


@pytest.mark.parametrize("user", ["feeder", "postgres"], ids=["positions of slots", "positions of senders"])
def test_a_stream_follows_the_standbys_that_commits_wait_for(primary, start, user):
    cases = [(QUORUM, (0,), True), (QUORUM, (1,), True), (QUORUM, (0, 1), False), (QUORUM.replace("1", "2"), (1,), False),
             ('first_standby, "second-standby"', (1,), True), ('first_standby, "second-standby"', (0,), False),
             ('FIRST 1 (absent, "second-standby", first_standby)', (0,), True), ("2 (absent, first_standby)", (2,), False), ("", (0, 1, 2), True)]
    with Stream(start().port, user) as stream:
        for names, stalled, passes in cases:
            primary.set_standbys(names)
            with primary.stalled(*stalled):
                note = primary.write()
                if passes:
                    stream.receives(note)
                else:
                    stays(f"{names} withholds the change", HELD, lambda: not stream.has(note))
            if "2 (absent" in names:
                primary.set_standbys(QUORUM)
            stream.receives(note)


def test_a_waiting_stream_receives_keepalives_with_a_safe_position_and_causes_no_write(primary, start):
    with Stream(start(failover_hold_timeout=1).port) as stream:
        stream.receives(primary.write())
        with primary.stalled():
            note = primary.write()
            [(replicated, next_xid)] = primary.sql(
                "select max(flush_lsn - '0/0'), pg_snapshot_xmax(pg_current_snapshot()) from pg_stat_replication where application_name ~ 'standby'")
            before = len(stream.keepalives)
            wait_until("two keepalives request a reply", 30, lambda: stream.has(note) or sum(reply for *_, reply in stream.keepalives[before:]) >= 2)
            assert not stream.has(note) and max(position for position, *_ in stream.keepalives) <= replicated
            assert abs(stream.keepalives[-1][1] / 1e6 + 946684800 - time.time()) < 30
            assert primary.sql("select pg_snapshot_xmax(pg_current_snapshot())") == [(next_xid,)]
        stream.receives(note)


def test_a_large_transaction_waits_in_bounded_memory(primary, start):
    pooler = start()
    with Stream(pooler.port) as stream:
        stream.receives(primary.write())
        before = memory_kib(pooler.pid)["RssAnon"]
        with primary.stalled():
            note = primary.write(rows=100, size=1_000_000)
            wait_until("the sender is blocked", 60, lambda: primary.sql("select 1 from pg_stat_activity where wait_event ~* 'WalSenderWriteData'"))
            assert not stream.has(note) and memory_kib(pooler.pid)["RssAnon"] - before < 50_000
        stream.receives(primary.write())
        assert stream.changes.count(note) == 100


def test_a_new_slot_is_returned_only_when_the_standbys_have_its_snapshot(primary, start):
    with Wire(start().port, "feeder", replication="database") as client:
        with primary.stalled():
            primary.write()
            client.send(query("CREATE_REPLICATION_SLOT first_copy TEMPORARY LOGICAL test_decoding"))
            wait_until("the slot exists", 30, lambda: primary.sql("select 1 from pg_replication_slots where temporary and confirmed_flush_lsn is not null"))
            assert is_silent(client)
        assert client.rows()[0][0] == "first_copy"


def test_a_synchronous_subscriber_does_not_wait_for_itself(primary, start):
    primary.set_standbys("subscriber")
    with Stream(start().port, application_name="subscriber") as stream, primary.stalled():
        stream.receives(primary.write())
        assert primary.sql("select 1 from pg_locks where locktype = 'advisory' and classid = 1885823842")


def test_an_unreadable_position_is_an_error_that_names_the_remedy(primary, start):
    primary.set_standbys("without_slot")
    pooler = start(failover_hold_timeout=1)
    with pytest.raises(Failed, match='grant pg_read_all_stats to role "feeder"'), Stream(pooler.port) as stream:
        primary.write()
        while True:
            stream.read()
            assert not stream.changes
    wait_until("the slot is free", 30, lambda: primary.sql("select 1 from pg_replication_slots where slot_name = 'feed' and not active"))
    with Stream(pooler.port, "postgres") as stream:
        stream.receives(primary.write())


def test_a_stream_survives_the_loss_of_the_observer(primary, start):
    pooler = start()
    observers = "from pg_stat_activity where usename = 'feeder' and backend_type = 'client backend'"
    with Stream(pooler.port) as stream:
        stream.receives(primary.write())
        assert primary.sql(f"select pg_terminate_backend(pid) {observers}") == [(True,)]
        stream.receives(primary.write())
    wait_until("the observer is closed", 30, lambda: not primary.sql(f"select 1 {observers}"))


def test_a_shutdown_does_not_wait_for_a_stream(start):
    with running_postgres("wal_level=logical", "wal_sender_timeout=0", "synchronous_standby_names=absent", "synchronous_commit=local") as server:
        server.sql("select pg_create_logical_replication_slot('feed', 'test_decoding')")
        with Stream(start(server, failover_hold_timeout=600).port, "postgres") as stream:
            server.sql("create table parcels as select 1")
            wait_until("the stream waits", 30, lambda: stream.has(b"parcels") or stream.keepalives)
            server.child.send_signal(signal.SIGINT)
            with pytest.raises(Failed, match="shutting down"):
                while not stream.changes:
                    stream.read()
            assert server.child.wait(30) == 0


# What runs first, and the requests that return the changes.
READS = [
    (b"", query(PEEK)),
    (b"", query(PEEK.replace("peek", "GET").replace("pg_", "pg_catalog.PG_"))),
    (b"", query(f"/* {'x' * 3_000_000} */ {PEEK}")),
    (b"", query(f"copy ({PEEK}) to stdout")),
    (parse("changes", PEEK) + SYNC, bind("changes") + execute() + SYNC),
    (query(f"prepare changes as {PEEK}"), query("execute changes")),
    (query(f"begin; declare changes cursor for {PEEK}"), query("fetch all changes")),
]
HIDDEN_READS = [(b"", query(text)) for text in ("select list_changes('feed')", "select * from list_more_changes('feed')", "select * from pending")]


@pytest.mark.parametrize("mode", ["transaction", "session"])
def test_changes_read_by_sql_wait_for_the_standbys(primary, start, mode):
    pooler = start(pool_mode=mode)
    for first, requests in READS + (HIDDEN_READS * 2 if mode == "transaction" else []):
        with Wire(pooler.port, "feeder") as client:
            if first:
                client.rows(first)
            with primary.stalled():
                note = primary.write()
                client.send(requests)
                assert is_silent(client), requests[:100]
            assert any(note in body for _, body in client.finish()), requests[:100]


def test_other_statements_do_not_wait(primary, start):
    with Wire(start().port, "feeder") as client:
        statements = ["select answer()", "select count(*) from parcels", "select count(*) from pg_replication_slots"]
        client.sql("select * from pending")
        expected = [client.sql(statement) for statement in statements]
        with primary.stalled():
            primary.sql("set synchronous_commit = local; select pg_logical_emit_message(true, 'test', '')")
            assert [client.sql(statement) for statement in statements] == expected
