"""The process ID that a client of the pooler receives at login works for cancel, terminate and notifications."""
import contextlib
import socket
import struct

import pytest

from harness import scenarios
from harness.proxy import Proxy
from harness.scenarios import Site, notifications, outcome, run, running_pooler, site
from harness.waiting import stays, wait_until
from harness.wire import CANCEL, Wire, message, parse, query

postgres, same = scenarios.postgres, scenarios.same  # fixtures

SLOW_INSERT = "insert into orders (v) select 1 from pg_sleep(60)"
SLEEPING = "select count(*) from pg_stat_activity where wait_event = 'PgSleep'"
SIGNAL_FORMS = {
    "literal": lambda function, pid: query(f"select {function}({pid})"),
    "quoted literal": lambda function, pid: query(f"SELECT pg_catalog.{function.upper()}( '{pid}' );"),
    "text parameter": lambda function, pid: parse("", f"select {function}($1)") + run("", str(pid)),
    "binary parameter": lambda function, pid: parse("", f"select {function}($1)") + run("", struct.pack("!i", pid)),
    "named statement": lambda function, pid: parse("s", f"select {function}($1::int)") + message(b"D", b"Ss\0") + run("s", str(pid)),
}


def login_pid(client):
    return struct.unpack_from("!i", client.key)[0]


def start_slow_insert(at):
    client = at.connect()
    client.send(query(SLOW_INSERT))
    at.postgres.wait_sleeping(SLOW_INSERT)
    return client


@pytest.mark.parametrize("form", SIGNAL_FORMS)
@pytest.mark.parametrize("function, sqlstate", [("pg_cancel_backend", "57014"), ("pg_terminate_backend", "57P01")], ids=["cancel", "terminate"])
def test_login_pid_stops_a_running_statement(same, function, sqlstate, form):
    def scenario(at):
        slow = start_slow_insert(at)
        assert outcome(at.connect(), SIGNAL_FORMS[form](function, login_pid(slow))) == "t"
        return outcome(slow), at.administer("select count(*) from orders")
    same(scenario, (f"error {sqlstate}", [(0,)]))


@pytest.mark.parametrize("function", ["pg_cancel_backend", "pg_terminate_backend"])
def test_role_without_the_privilege_cannot_signal(same, function):
    def scenario(at):
        slow = start_slow_insert(at)
        answer = outcome(at.connect("other"), f"select {function}({login_pid(slow)})")
        return answer, at.administer(SLEEPING)
    same(scenario, ("error 42501", [(1,)]))


def test_cancel_of_an_idle_client_does_not_hit_the_next_user_of_its_server(same):
    def scenario(at):
        idle = at.connect()
        idle.sql("select 1")
        start_slow_insert(at)
        answer = outcome(at.connect(), f"select pg_cancel_backend({login_pid(idle)})")
        stays("the other client's statement runs", 0.3, lambda: at.administer(SLEEPING) == [(1,)])
        return answer, outcome(idle, "select 1")
    same(scenario, ("t", "1"))


def test_terminate_closes_an_idle_client(same):
    def scenario(at):
        idle = at.connect()
        idle.sql("select 1")
        assert outcome(at.connect(), f"select pg_terminate_backend({login_pid(idle)})") == "t"
        return outcome(idle)
    same(scenario, "error 57P01")


def test_unknown_pid_returns_false(same):
    def scenario(at):
        return [outcome(at.connect(), f"select {function}(2147483001)") for function in ("pg_cancel_backend", "pg_terminate_backend")]
    same(scenario, ["f", "f"])


def test_listener_recognizes_its_own_notifications(same):
    def scenario(at):
        listener = at.connect()
        listener.sql("listen news")
        listener.send(query("notify news"))
        senders = [struct.unpack_from("!i", body)[0] for kind, body in listener.finish() if kind == "A"]
        at.connect().sql("notify news")
        return [sender == login_pid(listener) for sender in senders + notifications(listener)]
    same(scenario, [True, False])


def test_login_pids_are_distinct_and_cannot_belong_to_a_backend(postgres, program):
    """Linux assigns process IDs below 2^22. A random 31-bit number is in that range once in 512 times."""
    pids = []
    with site(postgres, pooled=True, log_connections=0, log_disconnections=0) as at:
        connected = [login_pid(at.connect()) for _ in range(50)]
        for _ in range(2000):
            with Wire(at.port, "shop", "test") as client:
                pids.append(login_pid(client))
    assert len(set(connected)) == len(connected) and not set(connected) & set(pids)
    assert min(connected + pids) >= 2**22


def test_cancel_request_that_timed_out_is_not_logged_as_sent(postgres, program):
    """The proxy keeps its existing link, but its port then belongs to a listener that never answers."""
    proxy = Proxy(postgres.port)
    with site(postgres, pooled=False), contextlib.ExitStack() as stack:
        stack.callback(proxy.cut, "rst")
        pooler = stack.enter_context(running_pooler(proxy.port, cancel_wait_timeout=1))
        client = start_slow_insert(Site(postgres, pooler.port, stack))
        proxy.listener.shutdown(socket.SHUT_RDWR)
        proxy.listener.close()
        stack.enter_context(wait_until("the port is free", 10, lambda: socket.create_server(("127.0.0.1", proxy.port))))
        with socket.create_connection(("127.0.0.1", pooler.port), 30) as requester:
            requester.sendall(struct.pack("!ii", 16, CANCEL) + client.key)
            pooler.wait_logged(rf":{requester.getsockname()[1]} closing because")
        assert "successfully sent cancel request" not in pooler.logged()
