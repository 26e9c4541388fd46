"""The clients of recovery_crashes_test.py. They never retry and never reconnect.

The workload is defined here, once for all drivers. For each URL, a driver's program opens a database connection and then a control connection to the
test. Requests and responses are lines of tab-separated fields. A request has the SQL text and an optional integer for $1. A response has the SQLSTATE,
the row count, and either the comma-separated values of the first column or the error message.
"""
import dataclasses
import itertools
import os
import random
import re
import signal
import socket
import subprocess
import threading
import time

from .journal import CheckedThread
from .pooler import BIN
from .servers import Server
from .toolchains import golang, java, node, python

PASSWORD = "app-Passw0rd"
DEADLINE = 60
DRIVERS = {"psycopg 3": (python, "crashes_psycopg3.py"), "JDBC": (java, "CrashesJdbc.java"), "pgx": (golang, "crashes_pgx.go"),
           "node-postgres": (node, "crashes_pg.mjs")}
# Without a unique key, a repeated write is visible. The deferred triggers prolong commits so that crashes interrupt them.
SCHEMA = f"""
create role app login password '{PASSWORD}';
create table writes (id int, part int);
create index on writes (id);
create table parts as select generate_series(1, 2) as part;
create function write_parts(id int) returns int language plpgsql as 'begin insert into writes select id, part from parts, pg_sleep(0.02); return id; end';
create function slow_commit() returns trigger language plpgsql as 'begin perform pg_sleep(0.02); return null; end';
create constraint trigger slow_commit after insert on writes initially deferred for each row when (new.part = 1) execute function slow_commit();
create constraint trigger slow_commit after insert on pgbench_history initially deferred for each row execute function slow_commit();
grant all on all tables in schema public to app;
"""


@dataclasses.dataclass(frozen=True)
class Kind:
    """One operation, as steps of SQL text, expected row count and expected values. Both $1 and {id} stand for the operation's unique number."""

    name: str
    steps: list
    parts: tuple = (1, 2)  # the rows that it stores
    mode: str = "retry"
    database: str = "postgres"
    allowed_error: str = ""
    simple: bool = False


INSERT = "insert into writes select $1::int, part from parts, pg_sleep(0.02)"
READ = [("select $1::int || ':' || part from parts, pg_sleep(0.03) order by part", 2, "{id}:1,{id}:2")]
TRANSACTION = [("begin", 0, ""), (INSERT, 2, ""), ("select part from writes, pg_sleep(0.01) where id = $1::int order by part", 2, "1,2"),
               ("update writes set part = part + 1 where id = $1::int and part > 1 returning part", 1, "3"), ("commit", 0, "")]
KINDS = [
    Kind("write with parameters", [(INSERT, 2, "")]),
    Kind("write as simple query", [(INSERT.replace("$1", "{id}"), 2, "")], simple=True),
    Kind("write with RETURNING", [(INSERT + " returning id || ':' || part", 2, "{id}:1,{id}:2")]),
    Kind("write in a function", [("select write_parts($1::int)", 1, "{id}")]),
    Kind("read", READ, parts=()),
    Kind("read on a replica", READ, parts=(), database="postgres_ro"),
    Kind("transaction, retry", TRANSACTION, parts=(1, 3), allowed_error="40001"),
    Kind("transaction, replay", TRANSACTION, parts=(1, 3), mode="replay"),
]


def url(port, database="postgres", mode="retry"):
    return f"postgresql://127.0.0.1:{port}/{database}?user=app&sslmode=disable&options=-c%20pgdba.transaction_recovery%3D{mode}"


def timestamp():
    """In UTC, like the cluster's logs."""
    now = time.time()
    return time.strftime("%H:%M:%S", time.gmtime(now)) + f".{int(now % 1 * 1000):03}"


class Campaign:
    """State that all clients share. They pause between operations unless `busy` is set."""

    def __init__(self):
        self.ids = itertools.count(1)
        self.busy, self.stopping = threading.Event(), threading.Event()
        self.fault = "no fault yet"


class StatementError(Exception):
    def __init__(self, sqlstate, message, sql):
        super().__init__(f"SQLSTATE {sqlstate}: {message} (in: {sql})")
        self.sqlstate = sqlstate


class Client:
    """One connection. It stops at its first unexpected response, which is stored in `failure`."""

    def __init__(self, campaign, driver, kind, control):
        self.campaign, self.driver, self.kind = campaign, driver, kind
        self.control, self.responses = control, control.makefile()
        self.operations = {}  # ID: (SQLSTATE, description)
        self.successes, self.failure = 0, None
        self.thread = CheckedThread(self.run)
        control.settimeout(DEADLINE)

    def describe(self, text):
        return f"{timestamp()} {self.driver}, {self.kind.name}: {text} [{self.campaign.fault}]"

    def execute(self, number, sql, count, values):
        sql, expected = sql.format(id=number), [str(count), values.format(id=number)]
        try:
            self.control.sendall(f"{sql}\t{number if '$1' in sql else ''}\n".encode())
            line = self.responses.readline()
        except OSError as error:
            raise StatementError("none", f"no response: {error}", sql) from None
        if not line:
            raise StatementError("none", "the driver's program exited", sql)
        sqlstate, *result = line.rstrip("\n").split("\t", 2)
        if sqlstate != "00000":
            raise StatementError(sqlstate, result[1], sql)
        if result != expected:
            raise StatementError("none", f"row count and values are {result}, expected {expected}", sql)

    def operate(self, number):
        for sql, count, values in self.kind.steps:
            try:
                self.execute(number, sql, count, values)
            except StatementError as error:
                self.operations[number] = (error.sqlstate, self.describe(error))
                if error.sqlstate != self.kind.allowed_error:
                    raise
                if sql != "commit":
                    self.execute(number, "rollback", 0, "")
                return
            time.sleep(random.uniform(0, 0.01))  # crashes must also find sessions idle in a transaction
        self.operations[number] = ("00000", self.describe("acknowledged"))
        self.successes += 1

    def run(self):
        try:
            while not self.campaign.stopping.is_set():
                self.operate(next(self.campaign.ids))
                self.campaign.busy.wait(random.uniform(0.3, 0.9))
        except StatementError as error:
            self.failure = self.describe(error)


def connect_driver(cleanup, campaign, driver, directory, port):
    """Builds and starts the driver's program. Returns a Client for each kind, not yet running."""
    build, file = DRIVERS[driver]
    urls = [url(port, kind.database, kind.mode) for kind in KINDS]
    if driver == "JDBC":  # the other drivers send a statement without parameters as a simple query
        urls = [f"jdbc:{text}" + ("&preferQueryMode=simple" if kind.simple else "") for text, kind in zip(urls, KINDS)]
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(DEADLINE)
        process = subprocess.Popen([*build(directory, file), str(listener.getsockname()[1]), *urls], env={**os.environ, "PGPASSWORD": PASSWORD})
        cleanup.enter_context(process)
        cleanup.callback(process.kill)
        return [Client(campaign, driver, kind, cleanup.enter_context(listener.accept()[0])) for kind in KINDS]


class Pgbench(Server):
    """TPC-B. pgbench counts 40001 and 40P01, and exits on any other error."""

    def __init__(self, directory, port, protocol):
        command = [f"{BIN}/pgbench", "-n", "-M", protocol, "-R", 6, "-T", 86400, "--failures-detailed", url(port)]
        super().__init__(protocol, command, f"{directory}/pgbench-{protocol}.log", environment={"PGPASSWORD": PASSWORD})

    def finish(self):
        """SIGALRM ends the run after the current transaction. Returns whether 40001 was the only error."""
        self.child.send_signal(signal.SIGALRM)
        try:
            return self.child.wait(DEADLINE) == 0 and self.count("deadlock failures") == 0 and "error:" not in self.tail(100)
        except subprocess.TimeoutExpired:
            return False

    def count(self, name):
        found = re.search(rf"number of {name}: (\d+)", self.tail(100))
        return int(found[1]) if found else 0
