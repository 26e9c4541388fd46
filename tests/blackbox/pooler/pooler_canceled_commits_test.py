"""A cancel ended a commit's wait for the standby, and the pooler passed PostgreSQL's success on. A failover then lost the commit.

The server's synchronous standby does not exist, so commits wait until the test clears synchronous_standby_names.
"""
import contextlib
import select
import struct

import pytest

from harness.pooler import Pooler, open_folder, running_postgres
from harness.processes import paused
from harness.waiting import wait_until
from harness.wire import COPY_DONE, FLUSH, SYNC, Failed, Wire, bind, data, execute, parse, query

WRITE = "insert into writes values (1)"
QUIET = "-c client_min_messages=error"
SCHEMA = f"""
    create role joe login;
    create table writes (key int);
    grant all on writes to joe;
    create function add() returns int language sql as '{WRITE} returning 1';
    create view writing as select add();
    grant all on writing to joe;
    create procedure commits() language plpgsql as 'begin {WRITE}; commit; end'"""


def extended(sql):
    return parse("", sql) + bind("") + execute()


# What runs first, the requests that commit, and the first CommandComplete that is withheld.
COMMITS = [
    (None, query(WRITE), "INSERT 0 1"),
    (None, extended(WRITE) + SYNC, "INSERT 0 1"),
    (None, query("select * from writing"), "SELECT 1"),
    (None, query("copy writes from stdin") + data(b"1\n") + COPY_DONE, "COPY 1"),
    (None, query("call commits()"), "CALL"),
    (None, extended(WRITE) + SYNC + extended("select 1") + SYNC, "INSERT 0 1"),
    (None, query(f"begin; {WRITE}; commit; begin"), "COMMIT"),
    (f"begin; {WRITE}", query("commit"), "COMMIT"),
    (f"begin; {WRITE}", extended("commit") + FLUSH, "COMMIT"),
    (f"begin; {WRITE}", query("commit and chain"), "COMMIT"),
    (f"begin; {WRITE}", query("prepare transaction 'first'"), "PREPARE TRANSACTION"),
    (f"begin; {WRITE}; prepare transaction 'second'", query("commit prepared 'second'"), "COMMIT PREPARED"),
]


@pytest.fixture(scope="module")
def postgres(program):
    with running_postgres("max_prepared_transactions=2") as server:
        server.sql(SCHEMA)
        yield server


def waiting_commits(postgres):
    return {pid for pid, in postgres.sql("select pid from pg_stat_activity where wait_event = 'SyncRep'")}


def set_standbys(postgres, names):
    postgres.sql(f"alter system set synchronous_standby_names = '{names}'")
    postgres.sql("select pg_reload_conf()")


@contextlib.contextmanager
def absent_standby(postgres):
    def commit_waits():  # the checkpointer applies the setting
        with Wire(postgres.port) as probe:
            pid = struct.unpack("!i", probe.key[:4])[0]
            probe.send(query("select lo_unlink(lo_create(0))"))
            wait_until("the commit ends or waits", 30, lambda: has_response(probe) or pid in waiting_commits(postgres))
            waits = not has_response(probe)
            probe.cancel()
            probe.finish()
            return waits

    set_standbys(postgres, "absent")
    try:
        wait_until("commits wait for the standby", 30, commit_waits)
        yield
    finally:
        set_standbys(postgres, "")
        wait_until("no commit waits", 30, lambda: not waiting_commits(postgres))


@pytest.fixture
def start(postgres):
    """Returns a function that starts a pooler."""
    postgres.sql("truncate writes")
    with open_folder() as directory, contextlib.ExitStack() as stack:
        def start(name="pooler", **settings):
            made = Pooler(directory, {"postgres": f"host=127.0.0.1 port={postgres.port}"}, '"joe" ""\n', name,
                          **{"pool_mode": "transaction", "server_tls_sslmode": "disable", **settings})
            stack.callback(made.quit)
            return made.start()

        yield start


def has_response(*clients):
    return bool(select.select([client.socket for client in clients], [], [], 0)[0])


def send_commit(postgres, client, requests):
    """Returns the process ID of the waiting backend."""
    before = waiting_commits(postgres)
    client.send(requests)
    [pid] = wait_until("the commit waits", 30, lambda: waiting_commits(postgres) - before)
    return pid


def wait_for_confirmation(postgres, canceled):
    wait_until("only the pooler's own commit waits", 30, lambda: (waiting := waiting_commits(postgres)) and not waiting & canceled)


def completions(client):
    """Those that have arrived."""
    found = []
    client.socket.settimeout(0.05)
    with contextlib.suppress(TimeoutError):
        while True:
            kind, body = client.next()
            assert kind != "E", body
            if kind in "CZ":
                found.append(body.rstrip(b"\0").decode())
    client.socket.settimeout(30)
    return found


def error_of(client):
    with pytest.raises(Failed) as failure:
        while True:
            assert client.until("C", "Z")[-1][0] not in "CZ", "the client has received a success"
    return failure.value


@pytest.mark.parametrize("settings", [{}, {"transaction_recovery": "retry", "workers": 2}, {"pool_mode": "session"}], ids=["plain", "recovery", "session"])
def test_every_kind_of_commit_is_withheld_although_the_pool_is_full(postgres, start, settings):
    pooler = start(default_pool_size=len(COMMITS), max_db_connections=len(COMMITS), **settings)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(Wire(pooler.port, "joe", options=QUIET)) for _ in COMMITS]
        for client, (first, _, _) in zip(clients, COMMITS):
            client.sql(first or "select 1")
        with absent_standby(postgres):
            backends = [send_commit(postgres, client, requests) for client, (_, requests, _) in zip(clients, COMMITS)]
            for client, backend in zip(clients, backends):
                with paused(backend):  # PostgreSQL sends two signals, and the second could cancel what follows the commit
                    client.cancel()
            wait_for_confirmation(postgres, set(backends))
            early = [completions(client) for client in clients]
            assert [tags for tags in early if tags] == [["BEGIN", "INSERT 0 1"]], "only statements within a block have completed"
        for client, (_, _, tag) in zip(clients, COMMITS):
            kind, body = client.until("C", "E")[-1]
            assert (kind, body) == ("C", tag.encode() + b"\0")
            client.send(SYNC, query("select 'usable'"))
            while not (response := client.until("D", "E")[-1])[1].endswith(b"usable"):
                assert response[0] == "D", response
    with Wire(pooler.port, "joe") as client:
        client.sql("commit prepared 'first'")
    assert postgres.sql("select count(*) from writes") == [(len(COMMITS),)]


@pytest.mark.parametrize("way", ["peer", "login process ID", "backend process ID"])
def test_the_outcome_is_unknown_after_the_hold_timeout(postgres, start, way):
    pooler = start(peer_id=1, failover_hold_timeout=1)
    peer = start("peer", peer_id=2, more=f"[peers]\n1 = host=127.0.0.1 port={pooler.port}\n")
    with Wire(pooler.port, "joe", options="" if way == "backend process ID" else QUIET) as client, absent_standby(postgres):
        backend = send_commit(postgres, client, query(WRITE))
        if way == "peer":
            client.cancel(peer.port)
        else:
            with Wire(pooler.port, "joe") as other:
                other.sql(f"select pg_cancel_backend({backend if way == 'backend process ID' else struct.unpack('!i', client.key[:4])[0]})")
        assert error_of(client).sqlstate == "08007"
        wait_until("the pooler's own commit has ended", 30, lambda: not waiting_commits(postgres))


def test_query_timeout_reports_no_success(postgres, start):
    with Wire(start(query_timeout=2).port, "joe", options=QUIET) as client, absent_standby(postgres):
        send_commit(postgres, client, query(WRITE))
        client.cancel()
        assert error_of(client).words == "query timeout"


def test_a_canceled_statement_fails_without_a_standby(postgres, start):
    statement = f"begin; {WRITE}; select pg_sleep(60)"
    with Wire(start().port, "joe") as client, absent_standby(postgres):
        client.send(query(statement))
        postgres.wait_sleeping(statement)
        client.cancel()
        with pytest.raises(Failed, match="57014"):
            client.finish()
        assert client.sql("rollback; select 1") == [("1",)]


def test_success_is_passed_on_where_commits_do_not_wait(postgres, start):
    statement = f"do $$ begin perform pg_sleep(60); exception when query_canceled then {WRITE}; end $$"
    with Wire(start(default_pool_size=1).port, "joe") as client:
        client.send(query(statement))
        postgres.wait_sleeping(statement)
        client.cancel()
        assert client.finish()[0] == ("C", b"DO\0") and client.value("select count(*) from writes") == "1"
