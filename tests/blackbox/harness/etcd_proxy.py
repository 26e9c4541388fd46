"""A proxy for etcd that replaces the members' ports in the responses.

It is a process in a session of its own, which gives it a share of the processor. Among a test's threads, it misses the pooler's timeouts.
"""
import base64
import contextlib
import functools
import http.client
import io
import json
import pathlib
import re
import select
import socket
import ssl
import subprocess
import sys

from .proxy import Link, Proxy, shut_down


class Responses(io.RawIOBase):
    """Reads from etcd, and forwards the pooler's bytes while it waits: a watch sends and receives at once, and only one thread may use TLS."""

    def __init__(self, client, server):
        self.client, self.server = client, server

    def readable(self):
        return True

    def readinto(self, buffer):
        while True:
            self.server.setblocking(False)
            with contextlib.suppress(ssl.SSLWantReadError):
                return self.server.recv_into(buffer)
            if self.client in select.select([self.client, self.server], [], [])[0]:
                if not (data := self.client.recv(65536)):
                    raise ConnectionAbortedError("the pooler has closed the connection")
                self.server.setblocking(True)
                self.server.sendall(data)


class EtcdLink(Link):
    """The pooler's side has no TLS."""

    def __init__(self, ports, context, proxy, client):
        super().__init__(proxy, client)
        self.ports = ports
        self.server = context.wrap_socket(self.server, server_hostname="127.0.0.1", do_handshake_on_connect=False)

    def rewrite(self, match):
        value = base64.b64decode(match[0])
        for port, replacement in self.ports:
            value = value.replace(b"127.0.0.1:%d/" % port, b"127.0.0.1:%d/" % replacement)
        return base64.b64encode(value)

    def makefile(self, mode):
        """The input of HTTPResponse."""
        return io.BufferedReader(Responses(self.client, self.server))

    def transfer(self):
        with contextlib.suppress(OSError, http.client.HTTPException):
            self.server.do_handshake()
            while True:
                with http.client.HTTPResponse(self) as response:
                    response.begin()
                    self.client.sendall(f"HTTP/1.1 {response.status} {response.reason}\r\nTransfer-Encoding: chunked\r\n\r\n".encode())
                    for line in response:  # a watch sends one JSON document per line
                        line = re.sub(rb'(?<="value":")[^"]+', self.rewrite, line)
                        # The pooler would otherwise discover etcd's own addresses and bypass the proxy.
                        line = re.sub(rb'(?<="clientURLs":\[)[^]]+', b'"http://127.0.0.1:%d"' % self.proxy.port, line)
                        self.client.sendall(b"%x\r\n%s\r\n" % (len(line), line))
                    self.client.sendall(b"0\r\n\r\n")
        shut_down(self.client, socket.SHUT_RDWR)


class EtcdProxy:
    """`ports` has pairs of a member's port and its replacement."""

    def __init__(self, cluster, ports):
        arguments = [int(cluster.etcd_endpoints()[0].rpartition(":")[2]), ports, *map(str, cluster.etcd_files())]
        self.child = subprocess.Popen([sys.executable, "-m", __name__, json.dumps(arguments)], cwd=pathlib.Path(__file__).parents[1],
                                      stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True)
        assert select.select([self.child.stdout], [], [], 60)[0], "the etcd proxy did not start"
        self.port = int(self.child.stdout.readline())

    def close(self):
        self.child.communicate(timeout=60)


def serve(target, ports, authority, certificate, key):
    """Returns when the test closes the standard input, or exits."""
    context = ssl.create_default_context(cafile=authority)
    context.load_cert_chain(certificate, key)
    print(Proxy(target, functools.partial(EtcdLink, ports, context)).port, flush=True)
    sys.stdin.read()


if __name__ == "__main__":
    serve(*json.loads(sys.argv[1]))
