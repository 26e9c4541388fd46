"""One PostgreSQL server, on which each program runs twice.

Every run starts with the same tables and roles, without sessions, and with a new pooler process. Its result therefore does not depend
on earlier programs.
"""
import contextlib
import dataclasses
import os
import time

from harness.cluster import PROGRAM
from harness.pooler import BIN, SUPERUSER, Pooler, answers, open_folder, running_postgres
from harness.servers import Server
from harness.waiting import wait_until
from harness.wire import Wire

from . import schema
from .comparison import Difference, compare, ends_comparison
from .program import Connect, Inspect, Program
from .runner import Run
from .settings import read_settings

MAX_CONNECTIONS = 30
# As in src/model/published_settings.h.
PRIMARY_STARTS = "pgdba.starts_as_written_by_the_agent_which_no_role_or_database_can_override=1:3"
# Programs may enable parallel query and JIT compilation, which would only cost time. Autovacuum would invalidate plans at random.
SERVER_SETTINGS = (f"max_connections={MAX_CONNECTIONS}", "autovacuum=off", "max_worker_processes=0", "jit_provider=none", "max_wal_size=64MB",
                   PRIMARY_STARTS)  # without it, transaction recovery holds no commit
OTHER_SESSIONS = "from pg_stat_activity where backend_type = 'client backend' and datname = current_database() and pid <> pg_backend_pid()"
RESETS_PER_VACUUM = 40


@dataclasses.dataclass(frozen=True)
class Catalog:
    """What the generator needs to know about the server."""

    settings: dict
    seeded_values: tuple  # the first results of random() after setseed(0.5), as integers


@dataclasses.dataclass(frozen=True)
class Failure:
    program: Program  # ends with the step whose answers differ
    difference: Difference

    def __str__(self):
        return f"{self.program}\n{self.difference}"


class Testbed:
    __test__ = False
    login_wait = float("inf")  # a login that takes more seconds ends the comparison (late-login)

    def __init__(self, postgres, administrator, pooler, seconds, recovery):
        """Without a `pooler`, the second run is direct too."""
        self.postgres, self.administrator, self.pooler, self.seconds = postgres, administrator, pooler, seconds
        self.held_query = schema.HELD_WITH_IDS if recovery == "off" else schema.HELD
        self.resets = self.compared_steps = 0
        administrator.sql(schema.SETUP)
        self.create_temporary_schemas()
        seeded = administrator.sql("select setseed(0.5); select (random() * 1e12)::bigint from generate_series(1, 4)")[1:]
        self.catalog = Catalog(read_settings(administrator), tuple(row[0] for row in seeded))

    def create_temporary_schemas(self):
        """The first temporary table of each backend slot creates a schema, which invalidates the prepared statements of all sessions."""
        self.end_sessions()
        with contextlib.ExitStack() as stack:
            for _ in range(MAX_CONNECTIONS - 1):
                stack.enter_context(Wire(self.postgres.port, database=schema.DATABASE)).sql("create temp table first ()")

    def end_sessions(self):
        wait_until("all sessions have ended", 60, lambda: self.administrator.value(f"select count(pg_terminate_backend(pid)) {OTHER_SESSIONS}") == "0",
                   every=0.003)

    def reset(self):
        self.end_sessions()
        self.administrator.sql(schema.RESET)
        self.resets += 1
        if self.resets % RESETS_PER_VACUUM == 0:
            self.administrator.sql("vacuum")
            os.truncate(self.postgres.log, 0)

    @contextlib.contextmanager
    def second_port(self, pool_size):
        if self.pooler is None:
            yield self.postgres.port
            return
        self.pooler.put(self.pooler.log, "")
        self.pooler.write(default_pool_size=pool_size, server_round_robin=int(pool_size == 2))  # otherwise two clients rarely change servers
        Server.start(self.pooler)  # Pooler.start() polls too slowly for one start per program
        try:
            wait_until("the pooler answers", 30, lambda: answers(self.pooler.port) or not self.pooler.running(), every=0.003)
            assert self.pooler.running(), self.pooler.logged()
            yield self.pooler.port
        finally:
            self.pooler.stop()

    def crash(self):
        if self.pooler is None or self.pooler.running():
            return None
        return Difference("the pooler exited", (), (f"exit status {self.pooler.child.returncode}", *self.pooler.tail(10).splitlines()))

    def check(self, program, seconds=None):
        """Runs the program twice and returns a Failure or None. `seconds` overrides the time limit for each answer of the second run."""
        self.reset()
        with Run(self.administrator, self.postgres.port, self.seconds, self.held_query) as run:
            transcript = run.record(program)
        self.reset()
        with self.second_port(program.pool_size) as port, Run(self.administrator, port, seconds or self.seconds, self.held_query) as run:
            for count, (step, expected) in enumerate(transcript, 1):
                began = time.monotonic()
                try:
                    answer = run.execute(step, expected)
                except ConnectionRefusedError:
                    self.pooler.ended()
                    answer = expected
                if isinstance(step, Connect) and time.monotonic() - began > self.login_wait and not self.crash():
                    break
                self.compared_steps += 1
                difference = self.crash() or compare(expected, answer)
                if difference and ends_comparison([each for each, _ in transcript[:count]], expected, answer):
                    break
                if difference:
                    return Failure(program.with_steps(step for step, _ in transcript[:count] if step != Inspect()), difference)
        return None


def make_pooler(directory, entry, program, recovery, tracking, **settings):
    users = "".join(f'"{role}" ""\n' for role in (*schema.LOGIN_ROLES, SUPERUSER))
    pooler = Pooler(directory, {"*": entry}, users, pool_mode="transaction", transaction_recovery=recovery, session_tracking=tracking,
                    server_login_retry=0, **settings)  # login-revoked
    pooler.arguments[0] = os.path.abspath(program)
    return pooler


@contextlib.contextmanager
def running_testbed(binaries=BIN, program=PROGRAM, pooled=True, seconds=20, recovery="off", tracking=None, **settings):
    with running_postgres(*SERVER_SETTINGS, binaries=binaries) as postgres, open_folder() as directory:
        postgres.sql(f"create database {schema.DATABASE}")
        pooler = make_pooler(directory, f"host=127.0.0.1 port={postgres.port}", program, recovery, tracking, **settings) if pooled else None
        with Wire(postgres.port, database=schema.DATABASE, seconds=120) as administrator:
            yield Testbed(postgres, administrator, pooler, seconds, recovery)
