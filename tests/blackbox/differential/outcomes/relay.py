"""A TCP relay between the pooler and PostgreSQL that cuts a connection in place of delivering a chosen message."""
import collections
import contextlib
import dataclasses
import select
import socket
import struct
import threading
import time

from harness import wire

TO_SERVER, TO_POOLER = "to the server", "to the pooler"
CRASH, SILENT, RESET = "with the warning of a crash", "without a message", "by a reset"
DELAYED = "without a message, and the server receives the rest later"
DELAY_SECONDS = 0.8  # longer than the pooler's pause before a recovery
SECONDS = 60


@dataclasses.dataclass
class Cut:
    direction: str
    kinds: str            # the message types that count; empty for all
    remaining: int        # how many of them still pass
    manner: str
    action: object        # called after the backend has exited, and before the pooler notices the loss
    account: str = ""     # set when the cut happens
    error: Exception = None
    finished: threading.Event = dataclasses.field(default_factory=threading.Event)


def counts_for(cut, direction, kind):
    return direction == cut.direction and (not cut.kinds or kind in cut.kinds)


def describe(message):
    kind, body = chr(message[0]), message[5:]
    text = body.replace(b"\0", b" ").decode("ascii", "replace").strip() if kind in "QPC" else ""
    return f"{kind}({' '.join(text.split())[:60]})" if text.isprintable() and text else kind


class Link:
    """One relayed connection. No result is large enough to fill a socket's buffer, so one thread serves both directions."""

    def __init__(self, relay, pooler, server):
        self.relay, self.pooler, self.server = relay, pooler, server
        self.logged_in = False
        self.buffers = {TO_SERVER: bytearray(), TO_POOLER: bytearray()}

    def run(self):
        while True:
            for source in select.select([self.pooler, self.server], [], [])[0]:
                data = source.recv(65536)
                if not data or not self.forward(TO_SERVER if source is self.pooler else TO_POOLER, data):
                    return

    def forward(self, direction, data):
        """False: the connection was cut."""
        buffer, end, cut = self.buffers[direction], 0, None
        buffer += data
        if direction == TO_SERVER and not self.logged_in:
            end = len(buffer)
        while len(buffer) >= end + 5 and len(buffer) >= (following := end + 1 + int.from_bytes(buffer[end + 1 : end + 5], "big")):
            if not self.logged_in:
                self.logged_in = buffer[end] == ord("Z")
            elif cut := self.relay.inspect(direction, bytes(buffer[end:following])):
                break
            end = following
        with contextlib.suppress(ConnectionError):
            (self.server if direction == TO_SERVER else self.pooler).sendall(buffer[:end])
        del buffer[:end]
        if cut:
            self.sever(cut)
        return cut is None

    def finish_backend(self, last_requests=b""):
        """The backend executes all that it has received, and exits. Its responses are lost."""
        with contextlib.suppress(ConnectionError):
            self.server.sendall(last_requests)
            self.server.shutdown(socket.SHUT_WR)
            while self.server.recv(65536):
                pass

    def sever(self, cut):
        try:
            if cut.manner != DELAYED:
                self.finish_backend()
            cut.action()
            with contextlib.suppress(OSError):  # the pooler may have closed the connection
                if cut.manner == CRASH:
                    self.pooler.sendall(self.relay.crash_warning)
                if cut.manner == RESET:
                    self.pooler.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                else:  # closing a socket with unread data would reset it
                    self.pooler.shutdown(socket.SHUT_WR)
                    while self.pooler.recv(65536):
                        pass
            self.pooler.close()
            if cut.manner == DELAYED:
                time.sleep(DELAY_SECONDS)
                self.finish_backend(self.buffers[TO_SERVER])
        except (OSError, wire.Failed) as error:
            cut.error = error
        finally:
            cut.finished.set()


class Relay:
    def __init__(self, server_port, crash_warning):
        self.server_port, self.crash_warning = server_port, crash_warning
        self.lock = threading.Lock()
        self.arm()
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, pooler):
        with contextlib.suppress(ConnectionError), pooler, socket.create_connection(("127.0.0.1", self.server_port)) as server:
            for each in (pooler, server):
                each.settimeout(SECONDS)
                each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            Link(self, pooler, server).run()

    def arm(self, *cuts):
        """The cuts happen one after the other. Messages after login count, on all connections, including the pooler's own queries."""
        with self.lock:
            self.cuts, self.seen, self.recent = list(cuts), [], collections.deque(maxlen=12)

    def disarm(self):
        """Returns the direction and type of each message since arm()."""
        with self.lock:
            self.cuts = []
            return list(self.seen)

    def inspect(self, direction, message):
        with self.lock:
            self.seen.append((direction, chr(message[0])))
            if not self.cuts:
                return None
            cut = self.cuts[0]
            if counts_for(cut, *self.seen[-1]):
                if cut.remaining == 0:
                    passed = " ".join((">" if way == TO_SERVER else "<") + describe(each) for way, each in self.recent)
                    cut.account = f"{cut.manner}, in place of {describe(message)} {direction}, after: {passed or 'nothing'}"
                    return self.cuts.pop(0)
                cut.remaining -= 1
            self.recent.append((direction, message))
            return None

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()
