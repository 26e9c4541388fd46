"""A program is a sequence of steps by several clients. Each step can print itself and list its simpler variants for the shrinker."""
import dataclasses
import re
import struct

from harness import wire

frozen = dataclasses.dataclass(frozen=True)


def without_each(items):
    return [items[:index] + items[index + 1 :] for index in range(len(items))]


def abbreviated(text):
    """On one line, with the padding of long statements replaced by its length."""
    return re.sub(r"(.)\1{63,}", lambda run: f"<{len(run[0])} times {run[1]}>", text).replace("\n", "<LF>").replace("\r", "<CR>").replace("\f", "<FF>")


def role_of(client):
    """Clients are named after their role: ann1, ann2."""
    return client.rstrip("0123456789")


def terminated(text, codec="ascii"):
    return text.encode(codec, "replace") + b"\0"


@frozen
class Query:
    statements: tuple

    def encode(self, codec):
        return wire.message(b"Q", terminated("; ".join(self.statements), codec))

    def __str__(self):
        return "; ".join(self.statements)


@frozen
class Parse:
    name: str
    sql: str
    types: tuple = ()

    def encode(self, codec):
        types = struct.pack(f"!h{len(self.types)}i", len(self.types), *self.types)
        return wire.message(b"P", terminated(self.name) + terminated(self.sql, codec) + types)

    def __str__(self):
        return f"Parse {self.name!r} {list(self.types) if self.types else ''}<{self.sql}>"


@frozen
class Bind:
    """A value of type bytes is sent in binary format."""

    name: str
    values: tuple = ()
    portal: str = ""
    binary_result: bool = False

    def encode(self, codec):
        count = len(self.values)
        body = terminated(self.portal) + terminated(self.name)
        body += struct.pack(f"!h{count}hh", count, *(isinstance(value, bytes) for value in self.values), count)
        for value in self.values:
            data = value.encode(codec, "replace") if isinstance(value, str) else value
            body += struct.pack("!i", -1) if data is None else struct.pack("!i", len(data)) + data
        return wire.message(b"B", body + struct.pack("!hh", 1, self.binary_result))

    def __str__(self):
        options = [list(self.values), self.portal and f"portal {self.portal}", self.binary_result and "binary result"]
        return " ".join([f"Bind {self.name!r}", *map(str, filter(None, options))])


@frozen
class Plain:
    """A message whose bytes do not depend on the client encoding."""

    text: str
    data: bytes

    def encode(self, _codec):
        return self.data

    def __str__(self):
        return self.text


SYNC, FLUSH = Plain("Sync", wire.SYNC), Plain("Flush", wire.FLUSH)


def describe_statement(name):
    return Plain(f"Describe statement {name!r}", wire.message(b"D", b"S" + terminated(name)))


def describe_portal(portal=""):
    return Plain(f"Describe portal {portal!r}", wire.message(b"D", b"P" + terminated(portal)))


def execute(portal="", rows=0):
    return Plain(f"Execute {portal!r} ({rows} rows)" if portal or rows else "Execute", wire.execute(portal, rows))


def close(name):
    return Plain(f"Close {name!r}", wire.close(name))


@frozen
class CopyIn:
    """COPY FROM STDIN together with its data, which PostgreSQL ignores if the command fails."""

    sql: str
    rows: str

    def encode(self, codec):
        return Query((self.sql,)).encode(codec) + wire.data(self.rows.encode(codec, "replace")) + wire.COPY_DONE

    def __str__(self):
        return f"{self.sql} <{self.rows}>"


def ends_request(message):
    """Whether the server answers this message with ReadyForQuery."""
    return message == SYNC or isinstance(message, (Query, CopyIn))


@frozen
class Connect:
    client: str
    parameters: tuple = ()  # pairs of name and value
    options: tuple = ()     # the switches in the parameter "options"
    family = "connect"

    def startup_parameters(self):
        return dict(self.parameters) | ({"options": " ".join(self.options)} if self.options else {})

    def simpler(self):
        return [*(dataclasses.replace(self, parameters=each) for each in without_each(self.parameters)),
                *(dataclasses.replace(self, options=each) for each in without_each(self.options))]

    def __str__(self):
        return f"{self.client}: connect {self.startup_parameters() or ''}".rstrip()


@frozen
class Disconnect:
    client: str
    terminate: bool = True
    family = "disconnect"

    def simpler(self):
        return [] if self.terminate else [Disconnect(self.client)]

    def __str__(self):
        return f"{self.client}: disconnect" + ("" if self.terminate else " without Terminate")


@frozen
class Send:
    """Messages that are sent at once. The last one ends a request."""

    client: str
    messages: tuple
    family: str = ""
    pins: bool = False       # the client may be pinned from now on
    exclusive: bool = False  # could wait for a lock if any transaction is open
    slow: bool = False       # the client pauses before it reads the answer

    def simpler(self):
        variants = [each for each in without_each(self.messages) if each and ends_request(each[-1])]
        # After an error PostgreSQL skips a Query that precedes the next Sync, so the number of answers would be unknown.
        variants = [each for each in variants
                    if all(ends_request(first) or second == SYNC or not ends_request(second) for first, second in zip(each, each[1:]))]
        for index, message in enumerate(self.messages):
            if isinstance(message, Query):
                variants += [(*self.messages[:index], Query(each), *self.messages[index + 1 :]) for each in without_each(message.statements) if each]
        return [dataclasses.replace(self, messages=each) for each in variants]

    def __str__(self):
        return f"{self.client}: " + abbreviated(" | ".join(map(str, self.messages))) + ("  (reads slowly)" if self.slow else "")


@frozen
class Die:
    """The client sends a request, and its connection breaks while the request waits for a lock on the table `items`."""

    client: str
    messages: tuple
    resets: bool  # by RST instead of FIN
    family = "dying"

    def simpler(self):
        return []

    def __str__(self):
        return f"{Send(self.client, self.messages)}  (the connection {'is reset' if self.resets else 'closes'} while it waits for a lock)"


@frozen
class Administer:
    """SQL from a superuser who does not use the pooler. It runs only while no transaction is open."""

    sql: str
    family: str = ""
    disconnects: tuple = ()  # the clients of these roles disconnect first
    redefines: bool = False  # it changes what a function can do, which the pooler notices within a second
    client = "administrator"

    def simpler(self):
        return []

    def __str__(self):
        return f"{self.client}: {self.sql}" + (f"  (after all clients of {', '.join(self.disconnects)} have disconnected)" if self.disconnects else "")


@frozen
class Inspect:
    """The last step of every run: all clients disconnect, and the administrator reads the tables."""

    client = "administrator"
    family = "final contents"

    def __str__(self):
        return f"{self.client}: read the tables"


@frozen
class Program:
    pool_size: int
    steps: tuple

    def with_steps(self, steps):
        return Program(self.pool_size, tuple(steps))

    def __str__(self):
        return "\n".join([f"  default_pool_size = {self.pool_size}", *(f"  {step}" for step in self.steps)])
