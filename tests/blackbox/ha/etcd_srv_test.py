"""Discovery of etcd by SRV records. The DNS server, etcd and the agent run in a network namespace that has only loopback."""
import contextlib
import json
import os
import pathlib
import shlex

import pytest

from harness.apart import Apart
from harness.waiting import wait_until

pytestmark = [pytest.mark.timeout(300), pytest.mark.skipif(os.geteuid() != 0, reason="needs root")]

# Serves one SRV record, whose name and port it reads from a file for each query.
DNS_SERVER = r"""
import socket, struct, sys
def encode(name):
    return b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0"
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(("127.0.0.1", 53))
while True:
    query, client = server.recvfrom(512)
    question = query[12:query.index(0, 12) + 5]
    name, port = open(sys.argv[1]).read().split()
    found = question == encode(name) + struct.pack(">HH", 33, 1)
    data = struct.pack(">HHH", 0, 0, int(port)) + encode("localhost")
    answer = struct.pack(">HHHIH", 0xC00C, 33, 1, 1, len(data)) + data if found else b""
    server.sendto(query[:2] + struct.pack(">5H", 0x8580 if found else 0x8583, 1, found, 0, 0) + question + answer, client)
"""


@pytest.mark.parametrize("etcd, service, port", [({"srv": "db.test"}, "_etcd-client", 2379),
                                                 ({"discovery_srv": "db.test", "srv_suffix": "x"}, "_etcd-server-x", 2380)], ids=["client", "peer"])
def test_agent_waits_for_correct_records(program, etcd, service, port):
    with contextlib.closing(Apart()) as host:
        base = pathlib.Path(host.base)

        def start(*command):
            host.command("sh", "-c", f"{shlex.join(map(str, command))} >> {base}/log 2>&1 &")

        def publish(record):
            (base / "draft").write_text(record)
            (base / "draft").rename(base / "record")

        def logged(text):
            wait_until(text, 60, lambda: text in (base / "log").read_text())

        (base / "resolv.conf").write_text("nameserver 127.0.0.1\n")
        host.command("mount", "--bind", base / "resolv.conf", "/etc/resolv.conf")
        host.command("install", "-d", "-o", "postgres", "/var/lib/a")
        (base / "patroni.yml").write_text(json.dumps({
            "scope": "s", "name": "a", "etcd3": etcd, "restapi": {"listen": "127.0.0.1:8008"}, "bootstrap": {"delay": 0},
            "postgresql": {"listen": "127.0.0.1:5432", "data_dir": "/var/lib/a/data", "authentication": {"replication": {"username": "r"}}}}))
        publish("other.test 1")
        start("python3", "-c", DNS_SERVER, base / "record")
        start("etcd", "--data-dir", "/var/lib/etcd", "--logger", "zap", "--log-level", "error")
        start(program, "agent", base / "patroni.yml")
        try:
            logged("there are no SRV records")
            publish(f"{service}._tcp.db.test 2399")
            logged("http://localhost:2399")
            publish(f"{service}._tcp.db.test {port}")
            wait_until("a primary", 90, lambda: host.command("curl", "-fs", "http://127.0.0.1:8008/primary", code=None).code == 0)
        finally:
            print((base / "log").read_text())
