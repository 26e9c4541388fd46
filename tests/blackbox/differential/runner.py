"""Executes a program, one step at a time.

The direct run comes first. It skips the steps that could wait for a lock or for a free server connection, and those of clients that are
not connected. Every subsequence of a program is therefore a valid program. The second run repeats exactly the steps that were executed.
"""
import select
import time

from harness.waiting import wait_until
from harness.wire import Failed

from . import schema
from .program import Administer, Connect, Die, Disconnect, Inspect, Send, role_of
from .reparsing import Reparsing
from .session import TIMEOUT, Answer, Session

REDEFINITION_SECONDS = 1.1  # see Administer.redefines
DEATH_SECONDS = 0.05        # in which the pooler usually notices that a client has gone; the result must be the same if it does not
WAITED = ("waited for the lock",)


class Run:
    def __init__(self, administrator, port, seconds, held_query):
        self.held_query = held_query
        self.administrator, self.port, self.seconds = administrator, port, seconds
        self.sessions = {}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for session in self.sessions.values():
            session.close()

    def can_execute(self, step, pool_size):
        if isinstance(step, (Administer, Die)) or isinstance(step, Send) and step.exclusive:
            if any(session.in_transaction for session in self.sessions.values()):
                return False
        if isinstance(step, (Administer, Inspect)):
            return True
        if (step.client in self.sessions) == isinstance(step, Connect):
            return False
        occupied = sum(session.in_transaction or session.may_be_pinned for client, session in self.sessions.items()
                       if client != step.client and role_of(client) == role_of(step.client))
        return isinstance(step, Disconnect) or occupied < pool_size

    def execute(self, step, expected=None):
        """`expected` is the answer of the direct run, if this is the second one."""
        if isinstance(step, Disconnect):
            return self.disconnect([step.client], expected, step.terminate)
        if isinstance(step, Inspect):
            answer = self.disconnect(list(self.sessions), expected)
            answer.events = [("row", *row) for row in self.administrator.sql(schema.CONTENTS)]
            return answer
        if isinstance(step, Administer):
            answer = self.disconnect([client for client in self.sessions if role_of(client) in step.disconnects], expected)
            try:
                self.administrator.sql(step.sql)
            except Failed as error:
                answer.events.append(("error", error.sqlstate, "ERROR", error.words))
            if step.redefines and expected is not None:
                time.sleep(REDEFINITION_SECONDS)
            return answer
        if isinstance(step, Die):
            return self.die(step, expected)
        if isinstance(step, Connect):
            self.sessions[step.client] = Session(self.port, self.seconds)
        session = self.sessions[step.client]
        answer = session.login(step) if isinstance(step, Connect) else session.send(step, pauses=step.slow and expected is not None)
        if not session.open:
            del self.sessions[step.client]
            if expected is None or answer.events == expected.events:
                answer.held = self.held(expected)
        return answer

    def die(self, step, expected):
        """The answer is the contents of the tables afterwards. A request that fails before it reaches the lock does not wait."""
        session = self.sessions.pop(step.client)
        self.administrator.sql("begin; lock public.items in share mode")
        try:
            session.wire.send(session.encode(step.messages))
            waited = self.waits_for_lock(session, expected)
            if step.resets:
                session.wire.reset()
            else:
                session.close()
            if expected is not None:
                time.sleep(DEATH_SECONDS)
        finally:
            self.administrator.sql("commit")
        if expected is None:
            backend = f"select from pg_stat_activity where pid = {int.from_bytes(session.wire.key[:4], 'big')}"
            wait_until("the backend has exited", 60, lambda: not self.administrator.sql(backend), every=0.003)
        held = self.held(expected)
        return Answer([WAITED] * waited + [("row", *row) for row in self.administrator.sql(schema.CONTENTS)], held=held)

    def waits_for_lock(self, session, expected):
        deadline = time.monotonic() + self.seconds
        while not self.administrator.sql("select from pg_locks where not granted"):
            answered = select.select([session.wire.socket], [], [], 0.003)[0]
            if answered and (expected is None or WAITED not in expected.events) or time.monotonic() > deadline:
                return False
        return True

    def disconnect(self, clients, expected, terminate=True):
        for client in clients:
            self.sessions.pop(client).disconnect(terminate)
        return Answer(held=self.held(expected) if clients else [])

    def held(self, expected):
        """The pooler cleans up after the client has gone, so the second run waits for the expected state."""
        deadline = time.monotonic() + self.seconds
        while True:
            found = [row[0] for row in self.administrator.sql(self.held_query)]
            if expected is None or found == expected.held or time.monotonic() > deadline:
                return found
            time.sleep(0.005)

    def record(self, program):
        """The executed steps with their answers."""
        transcript, pool_size, reparsing = [], program.pool_size, Reparsing()
        for step in (*program.steps, Inspect()):
            if self.can_execute(step, pool_size) and not reparsing.affects(step):
                if step.family == "login_rights_live":
                    pool_size = 1  # the pool may be unable to grow (login-revoked)
                transcript.append((step, self.execute(step)))
                reparsing.note(step, step.client in self.sessions and self.sessions[step.client].in_transaction)
                # A SERIALIZABLE READ ONLY DEFERRABLE transaction waits for other transactions. The program ends before such a step.
                if TIMEOUT in transcript[-1][1].events:
                    return transcript[:-1]
        return transcript
