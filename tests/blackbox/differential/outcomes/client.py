"""Sends the requests of a case, and records what the client is told."""
import dataclasses

from harness import wire

from ..program import SYNC, Bind, Parse, Query, describe_portal, execute
from .generator import NAMED, SIMPLE, Command, Request

ROLLBACK = Request((Command("rollback"),), SIMPLE)
CLOSED, TIMEOUT = "connection closed", "no answer"


@dataclasses.dataclass
class Result:
    rows: list  # the first column
    tag: str


@dataclasses.dataclass
class Exchange:
    """A request that was sent, and its responses."""

    request: Request
    round: int
    results: list = dataclasses.field(default_factory=list)  # of the commands that have completed
    error: str = ""     # SQLSTATE of an ERROR
    status: str = ""    # of ReadyForQuery
    ending: str = ""    # SQLSTATE of a FATAL error, CLOSED or TIMEOUT
    begun: bool = False  # a response other than an error or ReadyForQuery has arrived
    text: str = ""      # of the last error

    def describe(self, first_key):
        commands = "; ".join(sql_of(each, first_key) + ("" if each.plain else f" /* {each.behavior} */") for each in self.request.commands)
        told = [*(f"{result.rows or ''} {result.tag}".strip() for result in self.results), self.error and f"ERROR {self.error}",
                self.status and f"ready {self.status}", self.ending, self.text and f"({self.text})"]
        return f"round {self.round}, {self.request.protocol}: {commands}\n      -> {', '.join(filter(None, told)) or 'nothing'}"


def sql_of(command, first_key):
    return command.sql.replace("KEY", f"{first_key + command.slot}::bigint")


class Client:
    def __init__(self, connection, first_key):
        self.connection, self.first_key = connection, first_key
        self.exchanges = []
        self.prepared, self.parsing = {}, {}  # statement names by SQL text
        self.names = 0

    def encode(self, request):
        if request.protocol == SIMPLE:
            return Query(tuple(sql_of(command, self.first_key) for command in request.commands)).encode("ascii")
        messages = []
        for command in request.commands:
            binds = request.binds_keys and command.path
            sql = command.sql.replace("KEY", "$1::bigint") if binds else sql_of(command, self.first_key)
            name = self.prepared.get(sql, "") if request.protocol == NAMED else ""
            if not name:
                self.names += 1
                name = f"s{self.names}" if request.protocol == NAMED else ""
                messages.append(Parse(name, sql))
                self.parsing[sql] = name
            messages += [Bind(name, (str(self.first_key + command.slot),) if binds else ()), describe_portal(), execute()]
        return b"".join(message.encode("ascii") for message in (*messages, SYNC))

    def receive(self, exchange):
        rows = []
        try:
            while not exchange.status and not exchange.ending:
                kind, body = self.connection.next()
                exchange.begun |= kind not in "EZNS"
                if kind == "D":
                    rows.append(wire.values_of(body)[0].decode())
                elif kind == "C":
                    exchange.results.append(Result(rows, body[:-1].decode()))
                    rows = []
                elif kind == "Z":
                    exchange.status = body.decode()
                elif kind == "E":
                    fields = wire.fields_of(body)
                    exchange.text = fields["M"]
                    if fields["S"] == "ERROR":
                        exchange.error = fields["C"]
                    else:
                        exchange.ending = fields["C"]
        except (wire.Failed, TimeoutError) as error:
            exchange.ending = TIMEOUT if isinstance(error, TimeoutError) else CLOSED

    def send_round(self, requests):
        """False: the connection has closed."""
        number = self.exchanges[-1].round + 1 if self.exchanges else 1
        exchanges = [Exchange(request, number) for request in requests]
        self.exchanges += exchanges
        self.parsing = {}
        self.connection.send(*map(self.encode, requests))
        for exchange in exchanges:
            self.receive(exchange)
            if exchange.ending:
                return False
        if not any(exchange.error for exchange in exchanges):  # an error may have skipped a Parse
            self.prepared |= self.parsing
        return True

    def run(self, case):
        """Returns the exchanges. An application that notices a failed block rolls it back and stops."""
        for requests in case.rounds:
            if not self.send_round(requests):
                return self.exchanges
            if self.connection.status == "E" and not case.ignores_errors:
                break
        if self.connection.status != "I":
            self.send_round([ROLLBACK])
        return self.exchanges
