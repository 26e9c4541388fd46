"""The server connection is cut at every protocol message of a transaction. The reference is the same exchange without recovery and without a cut."""
import base64
import concurrent.futures
import contextlib
import http.client
import itertools
import json

import pytest

from harness.lossy_cluster import LossyCluster, lossy_cluster
from harness.wire import COPY_DONE, FLUSH, SYNC, bind, close, data, execute, fields_of, message, parse, query

pytestmark = pytest.mark.timeout(1500)

SCHEMA = """
    create table writes (key int);
    create table counted (n int); insert into counted select generate_series(1, 3);
    create function add(key int) returns int language plpgsql as 'begin insert into writes values (key); return 7; end';
    create function double(n int) returns int language plpgsql as 'begin return 2 * n; end'"""
KEYS = itertools.count(1)
INSERT = "insert into writes values ($1) returning 7"


def run(sql, *values):
    return parse("", sql) + bind("", *values) + message(b"D", b"P\0") + execute()


def insert(key):
    return query(INSERT.replace("$1", str(key)))


# Each scenario returns its steps. A step is the bytes to send, or those together with the message types that end its responses.
TRANSPARENT = {
    "simple read": (0, lambda key: [query("select * from counted")]),
    "prepared read": (0, lambda key: [parse("s", "select * from counted") + bind("s") + execute() + SYNC, bind("s") + execute() + close("s") + SYNC]),
    "pipelined reads": (0, lambda key: [(run("select 1") + SYNC + query("select 2") + parse("s", "select 3") + bind("s") + execute() + SYNC, "ZZZ")]),
    "simple write": (1, lambda key: [insert(key)]),
    "two writes in one query": (2, lambda key: [query(f"insert into writes values ({key}); select 1; insert into writes values ({key})")]),
    "extended write": (1, lambda key: [run(INSERT, key) + SYNC]),
    "described write": (1, lambda key: [(parse("s", INSERT) + message(b"D", b"Ss\0") + FLUSH, "T"), bind("s", key) + execute() + SYNC]),
    "simple function write": (1, lambda key: [query(f"select add({key})")]),
    "extended function write": (1, lambda key: [run("select add($1)", key) + SYNC]),
    "function read": (0, lambda key: [query("select double(2)")]),
    "failing write": (0, lambda key: [query(f"insert into writes values ({key} / 0)")]),
    "block in one batch": (1, lambda key: [run("begin") + run(INSERT, key) + run("commit") + SYNC]),
    "settings": (0, lambda key: [query("set work_mem = '7MB'; set timezone = 'Asia/Tokyo'"), query("show work_mem"), query("show timezone")]),
    "PREPARE": (1, lambda key: [query(f"prepare p as {INSERT}"), query(f"execute p({key})")]),
    "read and write in a pipeline": (1, lambda key: [(run("select 1") + SYNC + run(INSERT, key) + SYNC + query("select 2"), "ZZZ")]),
}
BLOCKS = {
    "simple block": (1, lambda key: [query("begin isolation level serializable"), query("select * from counted"), insert(key), query("commit")]),
    "extended block": (1, lambda key: [run("begin") + parse("s", INSERT) + bind("s", key) + execute() + SYNC, run("commit") + SYNC]),
    "function block": (1, lambda key: [query("begin"), query("set local timezone = 'Asia/Tokyo'"), query(f"select add({key})"), query("commit")]),
    "reading block": (0, lambda key: [query("begin"), query("select * from counted"), run("commit") + SYNC]),
    "savepoint": (1, lambda key: [query("begin; savepoint s"), insert(key), query("rollback to s"), insert(key), query("commit")]),
    "rollback": (0, lambda key: [query("begin"), insert(key), run("rollback") + SYNC]),
    "flushed write": (1, lambda key: [(run(INSERT, key) + FLUSH, "C"), SYNC]),
}
COPY = {"COPY": (1, lambda key: [(query("copy writes from stdin"), "G"), data(b"%d\n" % key) + COPY_DONE])}
SCENARIOS = {**TRANSPARENT, **BLOCKS, **COPY}
# The cut can fall between two rows of these, after which only a replay is transparent.
STREAMED = {"simple read", "function read", "prepared read", "pipelined reads", "read and write in a pipeline"}


def exchange(client, steps):
    """Returns the responses, or None after 40001."""
    responses = []
    for step in steps:
        requests, ends = step if isinstance(step, tuple) else (step, "Z")
        client.send(requests)
        for end in ends:
            responses += client.until(end) if end == "Z" else client.until(end, "E")
        if any(kind == "E" and fields_of(body)["C"] == "40001" for kind, body in responses):
            if responses[-1][0] != "Z":
                client.send(SYNC if requests.endswith(FLUSH) else b"")
                client.until("Z")
            if client.status != "I":
                assert client.status == "E" and b"commit" not in requests
                client.rows(run("rollback"), SYNC)
            return None
    return [response for response in responses if response[0] != "S"]


def cut_everywhere(cluster, name, mode, before_close=None, after_round=lambda: None):
    """Returns the number of cuts."""
    writes, steps = SCENARIOS[name]
    may_abort = name in COPY or (mode == "retry" and (name in BLOCKS or name in STREAMED))
    with contextlib.closing(LossyCluster(cluster)) as lossy, lossy.pooler(workers=1, default_pool_size=1, query_wait_notify=0) as pooler:
        with pooler.wire("off") as client:
            expected, parameters = exchange(client, steps(next(KEYS))), client.parameters
        for number in itertools.count(1):
            key = next(KEYS)
            with pooler.wire(mode) as client:
                client.sql("select 1")
                cut = lossy.relay.arm(number=number, before_close=before_close)
                try:
                    responses = exchange(client, steps(key))
                    client.rows(SYNC)  # follows the pooler's query about the session
                    lossy.relay.disarm()
                    assert responses == expected or (responses is None and may_abort)
                    assert client.parameters == parameters and client.status == "I"
                    found = int(client.value(f"select count(*) from writes where key = {key}"))
                    assert found == (writes if responses else 0)
                except Exception as error:
                    raise AssertionError(f"{name}, {mode}, message {number}, {cut.message}: {error!r}\n{pooler.tail(6)}") from error
            if not cut.fired:
                return number - 1
            cut.wait()
            after_round()


@pytest.fixture(scope="module")
def prepared(program):
    with lossy_cluster() as lossy:
        lossy.cluster.primary().sql(f"do $$ begin {SCHEMA}; end $$", 60)
        yield lossy.cluster


def test_the_etcd_proxy_serves_a_watch(prepared):
    """Otherwise each pooler reconnects several times a second."""
    request = {"create_request": {"key": base64.b64encode(b"/unused").decode()}}
    with contextlib.closing(LossyCluster(prepared)) as lossy, contextlib.closing(http.client.HTTPConnection("127.0.0.1", lossy.etcd.port, timeout=20)) as etcd:
        line = json.dumps(request).encode() + b"\n"
        chunk = b"%x\r\n%s\r\n" % (len(line), line)
        etcd.request("POST", "/v3/watch", chunk, {"Transfer-Encoding": "chunked", "Connection": "close"})
        response = etcd.getresponse()
        assert json.loads(response.readline())["result"]["created"]
        etcd.send(chunk)
        assert json.loads(response.readline())["result"]["watch_id"] == "1"


ALL_CASES = [(name, "replay") for name in [*STREAMED, *BLOCKS]] + [(name, "retry") for name in SCENARIOS if name != "read and write in a pipeline"]
MAIN_CASES = [("simple write", "retry"), ("extended write", "retry"), ("extended block", "retry"), ("simple block", "replay"), ("pipelined reads", "replay")]


@pytest.mark.parametrize("cases", [MAIN_CASES, ALL_CASES], ids=["main", "all"])
def test_broken_connection(prepared, cases):
    """The scenarios run concurrently, because each cut is followed by a pause. More threads would starve the relays, which share this process."""
    with concurrent.futures.ThreadPoolExecutor(5) as threads:
        results = [threads.submit(cut_everywhere, prepared, name, mode) for name, mode in cases]
    failures = [str(result.exception()) for result in results if result.exception()]
    assert not failures, "\n\n".join(failures)
    assert all(result.result() > 5 for result in results)


@pytest.mark.parametrize("name", ["simple write", "extended write", "simple block"])
def test_crash(prepared, name):
    killed = []

    def kill():
        killed.append(prepared.primary().name)
        prepared.act("kill", killed[-1])

    def restart():
        prepared.act("start", killed[-1])
        prepared.wait_healthy()

    assert cut_everywhere(prepared, name, "replay" if name in BLOCKS else "retry", kill, restart) > 5


def test_a_parameter_that_the_commit_resets_is_reported(prepared):
    """The report was waiting for the ReadyForQuery that was lost."""
    with contextlib.closing(LossyCluster(prepared)) as lossy, lossy.pooler(workers=1, default_pool_size=1) as pooler, pooler.wire("retry") as client:
        before = dict(client.parameters)
        for sql in ("begin", "set local timezone = 'Asia/Tokyo'", f"select add({next(KEYS)})"):
            client.sql(sql)
        seen = []

        def follows_report(message):
            seen.append(message.kind == "S" and message.body.startswith(b"TimeZone"))
            return message.kind == "Z" and any(seen)

        cut = lossy.relay.arm(when=follows_report)
        client.sql("commit")
        assert cut.fired and client.parameters == before
