"""A TCP proxy that cuts: between a pooler and PostgreSQL, so that a server vanishes in a chosen state.

The class of its links decides where it cuts: a ByteLink at a byte pattern, and a MessageLink between two protocol messages."""
import contextlib
import select
import socket
import struct
import threading

TO_SERVER, TO_CLIENT = "to the server", "to the client"
TO_POOLER = TO_CLIENT


def shut_down(connection, how=socket.SHUT_WR):
    """By default the peer still receives everything that was sent."""
    with contextlib.suppress(OSError):
        connection.shutdown(how)


class Trap:
    """The first time that these bytes go this way, `keep` of them still pass; then the connection is cut. "hold" delays them until `released`."""

    def __init__(self, direction, pattern, how, keep=0):
        self.direction, self.pattern, self.how, self.keep = direction, pattern, how, keep
        self.sprung, self.released = threading.Event(), threading.Event()


class Link(threading.Thread):
    """One relayed connection. A subclass defines transfer(); both sockets are closed when it returns."""

    socket_timeout = None

    def __init__(self, proxy, client):
        super().__init__(daemon=True)
        self.proxy, self.client = proxy, client
        self.server = socket.create_connection(("127.0.0.1", proxy.target), 10)
        for each in (self.client, self.server):
            each.settimeout(self.socket_timeout)
            each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def run(self):
        try:
            with self.client, self.server:
                self.transfer()
        finally:
            self.proxy.links.discard(self)


class MessageLink(Link):
    """Divides the traffic after the login into protocol messages. A subclass defines stops_at(direction, message)."""

    def __init__(self, proxy, client):
        super().__init__(proxy, client)
        self.logged_in = False
        self.buffers = {TO_SERVER: bytearray(), TO_CLIENT: bytearray()}

    def take_messages(self, direction, data):
        """Returns the bytes to deliver: the complete messages before the first at which the link stops. The rest stays in the buffer."""
        buffer, end = self.buffers[direction], 0
        buffer += data
        if direction == TO_SERVER and not self.logged_in:
            end = len(buffer)
        while len(buffer) >= end + 5 and len(buffer) >= (following := end + 1 + int.from_bytes(buffer[end + 1 : end + 5], "big")):
            if not self.logged_in:
                self.logged_in = buffer[end] == ord("Z")
            elif self.stops_at(direction, bytes(buffer[end:following])):
                break
            end = following
        taken = buffer[:end]
        del buffer[:end]
        return taken


class ByteLink(Link):
    """Applies Proxy.set(), Proxy.cut() and Proxy.refusing. It works with any protocol."""

    socket_timeout = 0

    def __init__(self, proxy, client):
        super().__init__(proxy, client)
        self.how, self.tails = None, {}

    def transfer(self):
        try:
            while self.how is None and not self.proxy.refusing:
                for source in select.select([self.client, self.server], [], [], 0.02)[0]:
                    data = source.recv(65536)
                    sink, way = (self.server, TO_SERVER) if source is self.client else (self.client, TO_CLIENT)
                    trap, end = self.proxy.trap, self.end_of_trap(way, data)
                    if end is not None and trap.how == "hold":
                        self.proxy.trap = None
                        trap.sprung.set()
                        trap.released.wait(60)
                        self.forward(data, sink)
                    elif end is not None:
                        self.proxy.trap = None
                        self.forward(data[:end], sink)
                        self.how = trap.how
                        trap.sprung.set()
                    elif not data:
                        self.how = "fin"
                    else:
                        self.forward(data, sink)
                    if self.how is not None:
                        break
        except OSError:
            self.how = self.how or "rst"
        finally:
            for each in (self.client, self.server):
                if self.how == "rst":
                    each.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))

    def end_of_trap(self, way, data):
        """How much of this may pass; None: all. What the trap waits for may come in two pieces."""
        trap, before = self.proxy.trap, self.tails.get(way, b"")
        self.tails[way] = (before + data)[-50:]
        if trap is None or trap.direction is not way:
            return None
        at = (before + data).find(trap.pattern, max(0, len(before) - len(trap.pattern) + 1))
        return None if at < 0 else max(0, at - len(before) + trap.keep)

    def forward(self, data, sink):
        rest = memoryview(data)
        while rest and self.how is None:
            try:
                rest = rest[sink.send(rest) :]
            except BlockingIOError:
                select.select([], [sink], [], 0.02)


class Proxy:
    def __init__(self, target, link=ByteLink):
        self.target, self.make_link, self.trap, self.links = target, link, None, set()
        self.refusing = False  # closes every connection at once
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            try:
                client = self.listener.accept()[0]
            except OSError:
                if self.listener.fileno() < 0:
                    return
                continue
            try:
                link = self.make_link(self, client)
            except OSError:  # PostgreSQL has gone
                shut_down(client)
                client.close()
                continue
            self.links.add(link)
            link.start()

    def set(self, direction, pattern, how, keep=0):
        self.trap = Trap(direction, pattern, how, keep)
        return self.trap

    def cut(self, how):
        links = list(self.links)
        for link in links:
            link.how = how
        for link in links:
            link.join(10)

    def close(self):
        """Stops listening. Existing connections stay open."""
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def stop(self):
        self.close()
        self.cut("rst")
