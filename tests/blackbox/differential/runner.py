"""Executes a program, one step at a time.

The direct run comes first. It skips the steps that could wait for a lock or for a free server connection, and those of clients that are
not connected. Every subsequence of a program is therefore a valid program. The second run repeats exactly the steps that were executed.
"""
import time

from harness.wire import Failed

from . import schema
from .program import Administer, Connect, Disconnect, Inspect, Send, role_of
from .reparsing import Reparsing
from .session import TIMEOUT, Answer, Session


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
        if isinstance(step, Administer) or isinstance(step, Send) and step.exclusive:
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
            return answer
        if isinstance(step, Connect):
            self.sessions[step.client] = Session(self.port, self.seconds)
        session = self.sessions[step.client]
        answer = session.login(step) if isinstance(step, Connect) else session.send(step)
        if not session.open:
            del self.sessions[step.client]
            if expected is None or answer.events == expected.events:
                answer.held = self.held(expected)
        return answer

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
