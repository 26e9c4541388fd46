"""Cuts a connection between the pooler and PostgreSQL in place of delivering a chosen message, in one of four manners."""
import collections
import contextlib
import dataclasses
import select
import socket
import struct
import threading
import time

from harness import wire
from harness.proxy import TO_POOLER, TO_SERVER, MessageLink, Proxy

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


class CutLink(MessageLink):
    """No result is large enough to fill a socket's buffer, so one thread serves both directions."""

    socket_timeout = SECONDS
    cut = None

    def transfer(self):
        with contextlib.suppress(ConnectionError):
            while True:
                for source in select.select([self.client, self.server], [], [])[0]:
                    data = source.recv(65536)
                    if not data or not self.forward(TO_SERVER if source is self.client else TO_POOLER, data):
                        return

    def stops_at(self, direction, message):
        self.cut = self.proxy.inspect(direction, message)
        return self.cut is not None

    def forward(self, direction, data):
        """False: the connection was cut."""
        messages = self.take_messages(direction, data)
        with contextlib.suppress(ConnectionError):
            (self.server if direction == TO_SERVER else self.client).sendall(messages)
        if self.cut:
            self.sever(self.cut)
        return self.cut is None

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
                    self.client.sendall(self.proxy.crash_warning)
                if cut.manner == RESET:
                    self.client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                else:  # closing a socket with unread data would reset it
                    self.client.shutdown(socket.SHUT_WR)
                    while self.client.recv(65536):
                        pass
            self.client.close()
            if cut.manner == DELAYED:
                time.sleep(DELAY_SECONDS)
                self.finish_backend(self.buffers[TO_SERVER])
        except (OSError, wire.Failed) as error:
            cut.error = error
        finally:
            cut.finished.set()


class CutSequence(Proxy):
    def __init__(self, server_port, crash_warning):
        self.crash_warning, self.lock = crash_warning, threading.Lock()
        self.arm()
        super().__init__(server_port, CutLink)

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
                    receiver = "server" if direction == TO_SERVER else "pooler"
                    cut.account = f"{cut.manner}, in place of {describe(message)} to the {receiver}, after: {passed or 'nothing'}"
                    return self.cuts.pop(0)
                cut.remaining -= 1
            self.recent.append((direction, message))
            return None
