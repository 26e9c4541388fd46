"""Cuts the server connections of a pooler at a chosen protocol message, delays them, or records their messages."""
import collections
import contextlib
import dataclasses
import functools
import select
import socket
import threading
import time

from .proxy import TO_POOLER, TO_SERVER, MessageLink, Proxy, shut_down

CATALOG_COMMENT = b"/* pgdba catalog */"


@dataclasses.dataclass(frozen=True)
class Message:
    direction: str
    kind: str
    body: bytes
    member: str
    link: "RelayLink" = dataclasses.field(repr=False)
    sql: bytes = dataclasses.field(repr=False)  # the statement of a Query, Parse or Bind
    catalog: bool  # part of a periodic catalog query of the pooler, which can occur at any time


class Cut:
    """Returned by Relay.arm(). `passed` has the messages of both directions before the cut, and `message` is the one that triggered it."""

    def __init__(self, direction, number, when, before_close, all_connections, keep_server):
        self.direction, self.remaining, self.when = direction, number, when
        self.before_close, self.all_connections, self.keep_server = before_close, all_connections, keep_server
        self.passed, self.message, self.error = [], None, None
        self.closed = threading.Event()

    @property
    def fired(self):
        return self.message is not None

    def triggered_by(self, message):
        if not message.catalog and self.direction in (None, message.direction) and self.when(message):
            self.remaining -= 1
            if self.remaining == 0:
                self.message = message
                return True
        self.passed.append(message)
        return False

    def wait(self, seconds=60):
        """Waits until the connections are closed, and raises the callback's exception if there was one."""
        assert self.closed.wait(seconds), f"no connection was cut; messages: {self.passed}"
        if self.error:
            raise self.error


class RelayLink(MessageLink):
    """Has a thread for each direction."""

    def __init__(self, relay, member, proxy, client):
        super().__init__(proxy, client)
        self.relay, self.member = relay, member
        self.severed = self.in_catalog_query = False
        self.statements, self.fired = {}, {}
        self.sending = {TO_SERVER: threading.Lock(), TO_POOLER: threading.Lock()}

    def transfer(self):
        responses = threading.Thread(target=self.forward, args=(TO_POOLER, self.server, self.client), daemon=True)
        responses.start()
        self.forward(TO_SERVER, self.client, self.server)
        responses.join()
        shut_down(self.client)

    def receive(self, source):
        """Yields each chunk when its delay has passed. The delays of successive chunks overlap, as on a network."""
        queue, sources = collections.deque(), [source]
        while sources or queue:
            if select.select(sources, [], [], max(0, queue[0][0] - time.monotonic()) if queue else None)[0]:
                if chunk := source.recv(65536):
                    queue.append((time.monotonic() + self.relay.delay, chunk))
                else:
                    sources = []
            while queue and queue[0][0] <= time.monotonic():
                yield queue.popleft()[1]

    def describe(self, direction, kind, body):
        sql = b""
        if direction == TO_SERVER and kind in "QPB":
            first, second = body.split(b"\0", 2)[:2]
            if kind == "P":
                self.statements[first] = second
            sql = {"Q": first, "P": second, "B": self.statements.get(second, b"")}[kind]
        catalog = self.in_catalog_query or CATALOG_COMMENT in sql
        self.in_catalog_query = catalog and (direction, kind) != (TO_POOLER, "Z")
        return Message(direction, kind, body, self.member, self, sql, catalog)

    def stops_at(self, direction, message):
        described = self.describe(direction, chr(message[0]), message[5:])
        self.fired[direction] = self.relay.inspect(self, described) if self.relay.armed else None
        return self.severed

    def forward(self, direction, source, target):
        with contextlib.suppress(OSError):
            for chunk in self.receive(source):
                if self.severed:
                    continue
                with self.sending[direction], contextlib.suppress(OSError):
                    target.sendall(self.take_messages(direction, chunk))
                if cut := self.fired.pop(direction, None):
                    self.relay.complete(cut)
        if not self.severed:
            shut_down(target)

    def close(self, keep_server):
        with self.sending[TO_POOLER]:
            shut_down(self.client)
        if not keep_server:
            with self.sending[TO_SERVER]:
                shut_down(self.server)


class Relay:
    """Has one Proxy per member. `delay` is in seconds, one way. If the member is down, a connection is accepted and then closed."""

    def __init__(self, nodes):
        self.delay, self.armed = 0.0, None
        self.closing, self.lock = {}, threading.Lock()
        self.proxies = {node.port: Proxy(node.port, functools.partial(RelayLink, self, node.name)) for node in nodes}

    @property
    def links(self):
        return [link for proxy in self.proxies.values() for link in list(proxy.links)]

    def arm(self, direction=None, number=1, when=lambda message: True, before_close=None, all_connections=False, keep_server=False):
        """Cuts once, in place of delivering the number-th message in this direction (None: either) for which when(message) is true.

        Messages after login count, on all connections, including the pooler's own queries except those of the catalog.
        With number=0, messages are only recorded.
        The connection is silent while before_close() runs, which may arm the next cut. With keep_server, the backend stays connected until disconnect().
        """
        cut = Cut(direction, number, when, before_close, all_connections, keep_server)
        with self.lock:
            self.armed = cut
        return cut

    def disarm(self):
        with self.lock:
            self.armed = None

    def disconnect(self, only_severed=False):
        """Closes all connections now, or only those that keep_server left open."""
        with self.lock:
            for link in self.links:
                if link.severed or not only_severed:
                    shut_down(link.client, socket.SHUT_RDWR)
                    shut_down(link.server, socket.SHUT_RDWR)

    def inspect(self, link, message):
        with self.lock:
            cut = self.armed
            if link.severed or not cut or not cut.triggered_by(message):
                return None
            self.armed = None
            self.closing[cut] = self.links if cut.all_connections else [link]
            for affected in self.closing[cut]:
                affected.severed = True
            return cut

    def complete(self, cut):
        try:
            if cut.before_close:
                cut.before_close()
        except Exception as error:
            cut.error = error
        for link in self.closing.pop(cut):
            link.close(cut.keep_server)
        cut.closed.set()

    def close(self):
        for proxy in self.proxies.values():
            proxy.close()
        self.disconnect()
