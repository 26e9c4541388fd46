"""One client connection, and its answers in a form that can be compared between runs."""
import contextlib
import dataclasses
import re
import socket
import struct
import time

from harness import wire

from .program import ends_request, role_of
from .schema import DATABASE

CODECS = {"LATIN1": "latin1", "WIN1252": "cp1252", "SJIS": "shift_jis", "BIG5": "big5", "GBK": "gbk", "GB18030": "gb18030", "EUC_JP": "euc_jp"}
NAMES = {"1": "ParseComplete", "2": "BindComplete", "3": "CloseComplete", "n": "NoData", "s": "PortalSuspended", "I": "EmptyQueryResponse",
         "G": "CopyInResponse", "H": "CopyOutResponse", "d": "CopyData", "c": "CopyDone", "C": "CommandComplete", "Z": "ReadyForQuery"}
CLOSED, TIMEOUT = ("connection closed",), ("no answer",)
SLOW_READER_PAUSE = 0.5  # twice the idle_in_transaction_session_timeout of a slow reader


@dataclasses.dataclass
class Answer:
    events: list = dataclasses.field(default_factory=list)         # tuples that begin with the kind of message
    notifications: list = dataclasses.field(default_factory=list)  # apart, because their position among the events depends on timing
    parameters: dict = dataclasses.field(default_factory=dict)     # the ParameterStatus values in effect afterwards
    reports: list = dataclasses.field(default_factory=list)        # the ParameterStatus messages, each with the number of events before it
    held: list = dataclasses.field(default_factory=list)           # after a disconnection: the remaining locks and temporary tables


def printable(data):
    return None if data is None else data.decode(errors="backslashreplace")


def columns(body):
    """Name, type, type modifier and format. The table's OID differs between runs."""
    found, at = [], 2
    while at < len(body):
        end = body.index(b"\0", at)
        _table, _column, type_oid, _size, modifier, binary = struct.unpack_from("!ihihih", body, end + 1)
        found.append((printable(body[at:end]), type_oid, modifier, binary))
        at = end + 19
    return found


def report(kind, body):
    fields = {part[:1]: printable(part[1:]) for part in body.split(b"\0") if part}
    severity = fields.get(b"V") or fields[b"S"]
    if severity in ("LOG", "DEBUG"):  # backend-identity
        return None
    text = re.sub(r"pg_temp_\d+", "pg_temp_N", fields[b"M"])  # backend-identity
    return "error" if kind == "E" else "notice", fields[b"C"], severity, re.sub(r"(OID:? |relation |role )\d{5,}", r"\1N", text)


def event(kind, body):
    if kind in "EN":
        return report(kind, body)
    if kind == "D":
        return "row", *map(printable, wire.values_of(body))
    if kind == "T":
        return "RowDescription", *columns(body)
    if kind == "t":
        return "ParameterDescription", *struct.unpack_from(f"!{len(body) // 4}i", body, 2)
    if kind in "KR":
        return None
    return NAMES.get(kind, kind), *([printable(body.rstrip(b"\0"))] if body else [])


class Session:
    def __init__(self, port, seconds):
        self.wire = wire.Wire(port, login=False, seconds=seconds)
        self.open, self.may_be_pinned = True, False

    @property
    def in_transaction(self):
        return self.wire.status != "I"

    def login(self, step):
        answer = self.exchange(wire.startup(role_of(step.client), DATABASE, **step.startup_parameters()), 1)
        answer.events = [each for each in answer.events if each[0] != "notice"]  # login-warnings
        if not self.open:
            answer.parameters = {}
        answer.reports = []  # their order at login differs between PostgreSQL versions
        return answer

    def encode(self, messages):
        codec = CODECS.get(self.wire.parameters.get("client_encoding"), "utf-8")
        return b"".join(message.encode(codec) for message in messages)

    def send(self, step, pauses=False):
        self.may_be_pinned |= step.pins
        return self.exchange(self.encode(step.messages), sum(map(ends_request, step.messages)), SLOW_READER_PAUSE * pauses)

    def exchange(self, data, requests, pause=0):
        answer = Answer()
        try:
            self.wire.send(data)
            if pause:
                time.sleep(pause)
            while requests:
                kind, body = self.wire.next()
                requests -= kind == "Z"
                if kind == "A":
                    sender = "own" if body[:4] == self.wire.key[:4] else "foreign"
                    answer.notifications.append((sender, *map(printable, body[4:].split(b"\0")[:2])))
                elif kind == "S":
                    answer.reports.append((len(answer.events), *map(printable, body.split(b"\0")[:2])))
                elif found := event(kind, body):
                    if found[0] == "error" and answer.events and answer.events[-1][0] == "ParameterDescription":
                        answer.events.pop()  # the first half of the answer to a Describe that failed
                    answer.events.append(found)
        except (wire.Failed, TimeoutError) as error:
            answer.events.append(TIMEOUT if isinstance(error, TimeoutError) else CLOSED)
            self.close()
        answer.parameters = dict(self.wire.parameters)
        return answer

    def disconnect(self, terminate=True):
        """Waits for the other side to close. PostgreSQL does so only after it has released the session's resources."""
        with contextlib.suppress(wire.Failed, OSError):
            if terminate:
                self.wire.send(wire.TERMINATE)
            self.wire.socket.shutdown(socket.SHUT_WR)
            while True:
                self.wire.more()
        self.close()

    def close(self):
        self.open = False
        self.wire.close()
