"""One PostgreSQL server and one pooler. Each concurrent client has a lane: its own database, pooler entry and relay.

PostgreSQL keeps running. For the pooler, a backend that exits behind the relay is the same as one that is lost in a crash, and a COMMIT that
does not arrive is the same as one that was not replicated. The relay sends the warning that the server has sent in a real crash.
"""
import collections
import contextlib
import dataclasses
import os
import signal

from harness import wire
from harness.cluster import PROGRAM
from harness.pooler import BIN, Pooler, console, open_folder, running_postgres
from harness.waiting import wait_until

from ..arguments import TRACKING_VALUES
from ..testbed import PRIMARY_STARTS
from . import schema
from .client import Client
from .cuts import CRASH, SECONDS, Cut, CutSequence, counts_for
from .generator import CONFIGURATIONS
from .oracle import Oracle, Violation, check_reads_are_retried

SERVER_SETTINGS = ("max_connections=300", "shared_buffers=64MB", "max_worker_processes=0", "jit=off", "max_wal_size=64MB", "autovacuum=off",
                   PRIMARY_STARTS)  # without it, the pooler resolves no commit
STAMP_QUERY = "SELECT xmin x FROM pg_class"  # part of the query with which each refresh of the catalog begins
KEYS_PER_RUN = 50
CASES_PER_VACUUM = 200
RECOVERY_OUTCOMES = ("committed", "retried", "replayed", "restored", "aborted", "unknown", "disconnected")


@dataclasses.dataclass
class Verdict:
    cuts: int = 0
    kind: str = ""  # of the violation, if there is one
    account: str = ""


class Lane:
    def __init__(self, database, configuration, postgres, crash_warning):
        self.database, self.configuration = database, configuration
        postgres.sql(f"create database {database} template outcomes strategy file_copy")
        self.administrator = wire.Wire(postgres.port, database=database, seconds=SECONDS)
        self.relay = CutSequence(postgres.port, crash_warning)
        self.cases = 0
        self.unread_ddl_at = None

    def close(self):
        self.relay.close()
        self.administrator.close()

    def entry(self):
        return "host=127.0.0.1 port={} session_tracking={} transaction_recovery={}".format(self.relay.port, *self.configuration)

    def prepare(self, case, first_key):
        tables = ("effects", "requests", "deferred_inbox", *schema.KEY_TABLES)
        commands = [f"delete from {table}" for table in tables]
        commands += [f"insert into requests values ({first_key + write.slot}, '{write.behavior}')" for write in case.writes]
        commands += [f"insert into {table} select key from requests" for table in schema.KEY_TABLES]
        self.administrator.sql("; ".join(commands))

    def define(self, case, phase):
        if case.changing and (phase == 0 or case.states[phase] != case.states[phase - 1]):
            self.administrator.sql(schema.DEFINITIONS[case.changing][case.states[phase]])

    def show_definitions(self, port):
        """The pooler cannot notice an object that is created and dropped between two of its catalog queries. DDL through it tells it of the change."""
        with wire.Wire(port, schema.ROLE, self.database, seconds=SECONDS) as connection:
            connection.sql("alter role current_user reset work_mem")
        self.unread_ddl_at = self.administrator.value("select clock_timestamp()")

    def await_refresh(self):
        """Until the pooler has read the catalog again after DDL, it cannot prove that a statement only reads. A slow refresh delays the next one."""
        refreshes = (f"select count(*) from pg_stat_activity where datname = current_database() and usename = '{schema.ROLE}' "
                     f"and query_start > '{self.unread_ddl_at}' and query like '%{STAMP_QUERY}%'")
        wait_until("the pooler refreshes its catalog", 60, lambda: int(self.administrator.value(refreshes)))
        self.unread_ddl_at = None

    def retries_reads(self, cuts):
        return [cut.manner for cut in cuts] == [CRASH] and self.configuration[0] != "off"

    def interfere(self, case):
        if case.rival:
            self.administrator.sql("update requests set taken = true")
        self.define(case, 2)

    def effects(self, first_key):
        """The lock waits for a transaction whose client has been disconnected."""
        found = collections.defaultdict(list)
        for slot, result in self.administrator.sql(f"begin; lock effects; select key - {first_key}, result from effects where key > {first_key}; commit"):
            found[int(slot)].append(result)
        return dict(found)

    def run(self, port, case, first_key, cuts):
        """Returns a Verdict, and the direction and type of each relayed message."""
        self.prepare(case, first_key)
        with wire.Wire(port, schema.ROLE, self.database, seconds=SECONDS) as connection:
            connection.rows(wire.SYNC)  # follows the pooler's queries about the login
            self.relay.arm(*cuts)
            exchanges = Client(connection, first_key).run(case)
            messages = self.relay.disarm()
        cuts = [cut for cut in cuts if cut.account]
        for cut in cuts:
            assert cut.finished.wait(2 * SECONDS) and not cut.error, f"seed {case.seed}: the relay could not complete a cut: {cut.error!r}"
        effects = self.effects(first_key)
        try:
            Oracle(case, effects, bool(cuts)).check(exchanges)
            if self.retries_reads(cuts):
                check_reads_are_retried(exchanges)
        except Violation as violation:
            lines = [str(violation), "session_tracking = {}, transaction_recovery = {}".format(*self.configuration),
                     *(exchange.describe(first_key) for exchange in exchanges), *(f"cut {cut.account}" for cut in cuts)]
            if cuts and case.rival:
                lines.append("at the cut, another session has taken all keys")
            if cuts and case.changing:
                lines.append("the {}: {} in an earlier run, {} before the cut, {} after it".format(case.changing, *case.states))
            lines.append(f"stored: {dict((first_key + slot, rows) for slot, rows in effects.items()) or 'nothing'}")
            return Verdict(len(cuts), violation.kind, "\n".join(f"  {line}" for line in lines)), messages
        return Verdict(len(cuts)), messages

    def check(self, port, case):
        """A run without a cut counts the messages, fills the pooler's caches, and confirms that the oracle is right about these statements."""
        self.cases += 1
        if self.cases % CASES_PER_VACUUM == 0:
            self.administrator.sql("vacuum")
        first_key = case.seed * 2 * KEYS_PER_RUN
        self.define(case, 0)
        verdict, messages = self.run(port, case, first_key, [])
        if verdict.kind:
            return dataclasses.replace(verdict, kind=f"without a cut, {verdict.kind}")
        if self.unread_ddl_at and self.retries_reads(case.cuts) and not case.changing:
            self.await_refresh()
        self.define(case, 1)
        if schema.DROPPED in case.states or case.changing == "relation":
            self.show_definitions(port)
        actions = (lambda: self.interfere(case), lambda: None)
        cuts = [Cut(cut.direction, cut.kinds, int(cut.position * sum(counts_for(cut, *each) for each in messages)), cut.manner, action)
                for cut, action in zip(case.cuts, actions)]
        return self.run(port, case, first_key + KEYS_PER_RUN, cuts)[0]


class Testbed:
    __test__ = False

    def __init__(self, postgres, pooler, lanes):
        self.postgres, self.pooler, self.lanes = postgres, pooler, lanes

    def recoveries(self):
        """The pooler's own counts."""
        rows = console(self.pooler, "show recovery")
        return {outcome: sum(int(row[outcome]) for row in rows) for outcome in RECOVERY_OUTCOMES}


def record_crash_warning(postgres):
    """Kills one backend, and returns the message that another one sends before it exits."""
    with wire.Wire(postgres.port) as victim, wire.Wire(postgres.port) as witness:
        # A backend that is interrupted while it still sends a response omits the message.
        state = f"select count(*) from pg_stat_activity where pid = {witness.value('select pg_backend_pid()')} and wait_event = 'ClientRead'"
        wait_until("the witness is idle", 60, lambda: int(victim.value(state)) == 1)
        os.kill(int(victim.value("select pg_backend_pid()")), signal.SIGKILL)
        kind, body = witness.next()
    assert wire.fields_of(body)["C"] == "57P02", body
    wait_until("PostgreSQL has recovered", 60, lambda: postgres.sql("select 1"))
    return wire.message(kind.encode(), body)


@contextlib.contextmanager
def running_testbed(binaries=BIN, program=PROGRAM, tracking=TRACKING_VALUES, clients=2):
    with contextlib.ExitStack() as stack:
        postgres = stack.enter_context(running_postgres(*SERVER_SETTINGS, binaries=binaries))
        crash_warning = record_crash_warning(postgres)
        postgres.sql(f"create role {schema.ROLE} login")
        postgres.sql("create database outcomes")
        postgres.sql(schema.SETUP, "outcomes")
        configurations = [each for each in CONFIGURATIONS if each[0] in tracking] * clients
        lanes = [stack.enter_context(contextlib.closing(Lane(f"lane{number}", each, postgres, crash_warning))) for number, each in enumerate(configurations)]
        pooler = Pooler(stack.enter_context(open_folder()), {lane.database: lane.entry() for lane in lanes}, f'"{schema.ROLE}" ""\n"admin" ""\n',
                        pool_mode="transaction", default_pool_size=1, max_prepared_statements=200, server_tls_sslmode="disable", admin_users="admin",
                        server_login_retry=0, log_connections=0, log_disconnections=0)
        pooler.arguments[0] = os.path.abspath(program)
        stack.callback(pooler.stop_and_check)
        yield Testbed(postgres, pooler.start(), lanes)
