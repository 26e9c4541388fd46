"""A quorum cluster with a second pooler, whose server connections pass through a relay that can cut them at any protocol message.

The pooler reads the cluster's etcd through a proxy that replaces the port in each member's conn_url. With cluster_api it would not verify pgdba.term.
"""
import base64
import contextlib
import functools
import http.client
import io
import os
import re
import select
import socket
import ssl

from . import ports
from .cluster import Cluster, destroy, fresh_folder
from .pooler import Pooler, open_folder
from .proxy import Link, Proxy, shut_down
from .relay import Relay
from .waiting import TimedOut, wait_until
from .wire import Wire

DATABASES = {"postgres": "role=primary", "postgres_ro": "dbname=postgres role=replica"}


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
    """Replaces the members' ports in etcd's responses with those of the relay. The pooler's side has no TLS."""

    def __init__(self, relay, context, proxy, client):
        super().__init__(proxy, client)
        self.relay = relay
        self.server = context.wrap_socket(self.server, server_hostname="127.0.0.1", do_handshake_on_connect=False)

    def rewrite(self, match):
        value = base64.b64decode(match[0])
        for port, proxy in self.relay.proxies.items():
            value = value.replace(b"127.0.0.1:%d/" % port, b"127.0.0.1:%d/" % proxy.port)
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
        self.etcd = Proxy(int(cluster.etcd_endpoints()[0].rpartition(":")[2]), functools.partial(EtcdLink, self.relay, cluster.etcd_context()))

    @contextlib.contextmanager
    def pooler(self, databases=DATABASES, relayed=True, roles=(), **settings):
        """A running pooler in transaction mode. It trusts the user postgres, the user admin on the console, and `roles`, whose password is "secret"."""
        with open(self.cluster.endpoints.passfile) as file:
            password = re.search(r"^(?:[^:\n]*:){3}postgres:(.*)", file.read(), re.M)[1]
        etcd = {"cluster_dcs": f"etcd://127.0.0.1:{self.etcd.port}"} if relayed else self.cluster.etcd_pooler_settings()
        defaults = {**etcd, "cluster_scope": self.cluster.name, "pool_mode": "transaction", "max_prepared_statements": 200,
                    "server_tls_sslmode": "disable", "admin_users": "admin"}
        with open_folder() as directory:
            users = f'"postgres" "{password}"\n"admin" ""\n' + "".join(f'"{role}" "secret"\n' for role in roles)
            pooler = LossyPooler(directory, dict(databases), users, **{**defaults, **settings})
            try:
                pooler.start()
                try:
                    wait_until("the pooler reaches the cluster", 30, lambda: pooler.value(database=next(iter(databases))))
                except TimedOut as error:
                    raise TimedOut(f"{error}\n{pooler.tail()}") from error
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
