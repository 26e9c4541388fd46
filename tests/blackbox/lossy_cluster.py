"""A quorum cluster with a second pooler, whose server connections pass through a relay that can cut them at any protocol message.

The pooler reads the cluster's etcd through a proxy that replaces the port in each member's conn_url. With cluster_api it would not verify pgdba.term.
"""
import base64
import collections
import contextlib
import dataclasses
import http.client
import os
import re
import select
import socket
import socketserver
import threading
import time

from harness import ports
from harness.cluster import Cluster, destroy, fresh_folder
from harness.pooler import Pooler, open_folder
from harness.waiting import wait_until
from harness.wire import Wire

TO_SERVER, TO_POOLER = "to server", "to pooler"
DATABASES = {"postgres": "role=primary", "postgres_ro": "dbname=postgres role=replica"}
CATALOG_COMMENT = b"/* pgdba catalog */"


@dataclasses.dataclass(frozen=True)
class Message:
    direction: str
    kind: str
    body: bytes
    member: str
    link: "Link" = dataclasses.field(repr=False)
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


def shut_down(connection, how=socket.SHUT_WR):
    """By default the peer still receives everything that was sent."""
    with contextlib.suppress(OSError):
        connection.shutdown(how)


class Link:
    """One relayed connection, with a thread for each direction."""

    def __init__(self, relay, member, pooler, server):
        self.relay, self.member, self.pooler, self.server = relay, member, pooler, server
        self.logged_in = self.severed = self.in_catalog_query = False
        self.statements = {}
        self.sending = {TO_SERVER: threading.Lock(), TO_POOLER: threading.Lock()}

    def run(self):
        responses = threading.Thread(target=self.forward, args=(TO_POOLER, self.server, self.pooler), daemon=True)
        responses.start()
        self.forward(TO_SERVER, self.pooler, self.server)
        responses.join()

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

    def take_messages(self, direction, buffer):
        """Removes complete messages from the buffer. Returns the bytes to deliver, and the Cut if one fired."""
        end, cut = 0, None
        if direction == TO_SERVER and not self.logged_in:
            end = len(buffer)
        while len(buffer) >= end + 5 and len(buffer) >= (following := end + 1 + int.from_bytes(buffer[end + 1:end + 5], "big")):
            if not self.logged_in:
                self.logged_in = buffer[end] == ord("Z")
            else:
                message = self.describe(direction, chr(buffer[end]), bytes(buffer[end + 5:following]))
                cut = self.relay.inspect(self, message) if self.relay.armed else None
            if self.severed:
                break
            end = following
        data = buffer[:end]
        del buffer[:end]
        return data, cut

    def forward(self, direction, source, target):
        buffer = bytearray()
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for chunk in self.receive(source):
                if self.severed:
                    continue
                buffer += chunk
                with self.sending[direction], contextlib.suppress(OSError):
                    data, cut = self.take_messages(direction, buffer)
                    target.sendall(data)
                if cut:
                    self.relay.complete(cut)
        if not self.severed:
            shut_down(target)

    def close(self, keep_server):
        with self.sending[TO_POOLER]:
            shut_down(self.pooler)
        if not keep_server:
            with self.sending[TO_SERVER]:
                shut_down(self.server)


class Listener(socketserver.ThreadingTCPServer):
    daemon_threads = allow_reuse_address = True
    request_queue_size = 128

    def __init__(self, handler):
        super().__init__(("127.0.0.1", 0), handler)
        self.port = self.server_address[1]
        threading.Thread(target=self.serve_forever, args=(0.1,), daemon=True).start()

    def close(self):
        self.shutdown()
        self.server_close()


class Relay:
    """Listens on one port per member. `delay` is in seconds, one way. If the member is down, a connection is accepted and then closed."""

    def __init__(self, nodes):
        self.delay, self.armed = 0.0, None
        self.links, self.closing, self.lock = set(), {}, threading.Lock()
        self.listeners = {node.port: Listener(lambda pooler, *_, node=node: self.serve(node, pooler)) for node in nodes}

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
                    shut_down(link.pooler, socket.SHUT_RDWR)
                    shut_down(link.server, socket.SHUT_RDWR)

    def serve(self, node, pooler):
        with contextlib.suppress(ConnectionError), socket.create_connection(("127.0.0.1", node.port)) as server:
            link = Link(self, node.name, pooler, server)
            with self.lock:
                self.links.add(link)
            link.run()
            with self.lock:
                self.links.remove(link)

    def inspect(self, link, message):
        with self.lock:
            cut = self.armed
            if link.severed or not cut or not cut.triggered_by(message):
                return None
            self.armed = None
            self.closing[cut] = list(self.links) if cut.all_connections else [link]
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
        for listener in self.listeners.values():
            listener.close()
        self.disconnect()


def etcd_proxy(endpoint, relay):
    def rewrite(match):
        value = base64.b64decode(match[0])
        for port, listener in relay.listeners.items():
            value = value.replace(b"127.0.0.1:%d/" % port, b"127.0.0.1:%d/" % listener.port)
        return base64.b64encode(value)

    def forward_requests(pooler, etcd):
        with contextlib.suppress(OSError):
            while chunk := pooler.recv(65536):
                etcd.sendall(chunk)
        shut_down(etcd, socket.SHUT_RDWR)

    def serve(pooler, _, listener):
        with contextlib.suppress(OSError, http.client.HTTPException), socket.create_connection(endpoint.removeprefix("http://").split(":")) as etcd:
            for connection in (pooler, etcd):
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=forward_requests, args=(pooler, etcd), daemon=True).start()
            while True:
                with http.client.HTTPResponse(etcd) as response:
                    response.begin()
                    pooler.sendall(f"HTTP/1.1 {response.status} {response.reason}\r\nTransfer-Encoding: chunked\r\n\r\n".encode())
                    for line in response:  # a watch sends one JSON document per line
                        line = re.sub(rb'(?<="value":")[^"]+', rewrite, line)
                        # The pooler would otherwise discover etcd's own addresses and bypass the proxy.
                        line = re.sub(rb'(?<="clientURLs":\[)[^]]+', b'"http://127.0.0.1:%d"' % listener.port, line)
                        pooler.sendall(b"%x\r\n%s\r\n" % (len(line), line))
                    pooler.sendall(b"0\r\n\r\n")

    return Listener(serve)


class LossyPooler(Pooler):
    def wire(self, mode=None, database="postgres", **parameters):
        """A raw protocol client, optionally with this value of pgdba.transaction_recovery."""
        if mode:
            parameters["options"] = f"-c pgdba.transaction_recovery={mode} {parameters.get('options', '')}".strip()
        return Wire(self.port, database=database, **parameters)


class LossyCluster:
    """Adds a relay to a running Cluster."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.relay = Relay(cluster.nodes.values())
        self.etcd = etcd_proxy(cluster.etcd_endpoints()[0], self.relay)

    @contextlib.contextmanager
    def pooler(self, databases=DATABASES, relayed=True, roles=(), **settings):
        """A running pooler in transaction mode. It trusts the user postgres, the user admin on the console, and `roles`, whose password is "secret"."""
        with open(self.cluster.endpoints.passfile) as file:
            password = re.search(r"^(?:[^:\n]*:){3}postgres:(.*)", file.read(), re.M)[1]
        etcd = f"127.0.0.1:{self.etcd.port}" if relayed else self.cluster.etcd_endpoints()[0].removeprefix("http://")
        defaults = {"cluster_dcs": f"etcd://{etcd}", "cluster_scope": self.cluster.name, "pool_mode": "transaction", "max_prepared_statements": 200,
                    "server_tls_sslmode": "disable", "admin_users": "admin"}
        with open_folder() as folder:
            users = f'"postgres" "{password}"\n"admin" ""\n' + "".join(f'"{role}" "secret"\n' for role in roles)
            pooler = LossyPooler(folder, dict(databases), users, **{**defaults, **settings})
            try:
                pooler.start()
                wait_until("the pooler reaches the cluster", 30, lambda: pooler.value(database=next(iter(databases))))
                yield pooler
                pooler.quit()
            finally:
                self.relay.disarm()
                pooler.stop()
                self.relay.disconnect(only_severed=True)

    def close(self):
        self.etcd.close()
        self.relay.close()


@contextlib.contextmanager
def lossy_cluster(profile="standard"):
    """A LossyCluster on a new three-node cluster. The profile "fast" has the 3 s lease."""
    with ports.offset() as offset:
        cluster = Cluster(fresh_folder(), offset=offset, name=f"lossy{os.getpid()}", profile=profile)
        try:
            cluster.up()
            cluster.wait_healthy()
            with contextlib.closing(LossyCluster(cluster)) as lossy:
                yield lossy
        finally:
            destroy(cluster)
