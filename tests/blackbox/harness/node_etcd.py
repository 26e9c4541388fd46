"""Reads and suspends the etcd of a `pgdba node` cluster."""
import contextlib
import json

from .nodes import CONFIG_DIR
from .waiting import wait_until

TTL = 10
LONG_TTL = 40  # outlasts a failover on a slow machine


def etcdctl(server, *words):
    return server.command("env", "ETCDCTL_API=3", "etcdctl", f"--endpoints=https://{server.address}:2379", f"--cacert={CONFIG_DIR}/ca.crt",
                          f"--cert={CONFIG_DIR}/server.crt", f"--key={CONFIG_DIR}/server.key", *words)


def member_ids(server):
    return {member.get("name"): member["ID"] for member in etcdctl(server, "member", "list", "-w", "json").json()["members"]}


def term(server):
    return json.loads(etcdctl(server, "get", "--print-value-only", "/service/prod/pgdba/term").out)


def etcd_status(server):
    return etcdctl(server, "endpoint", "status", "-w", "json").json()[0]["Status"]


def leads_etcd(server):
    status = etcd_status(server)
    return status["header"]["member_id"] == status["leader"]


def leader_lease(server):
    """The state of the etcd lease that holds the leader key."""
    return lease_state(server, etcdctl(server, "get", "-w", "json", "/service/prod/leader").json()["kvs"][0]["lease"])


def lease_state(server, lease):
    """`ttl` is the remaining time, or -1 after the lease has expired."""
    return etcdctl(server, "lease", "timetolive", "-w", "json", format(lease, "x")).json()


@contextlib.contextmanager
def etcd_suspended(cluster):
    for server in cluster:
        server.command("sh", "-ec", "kill -STOP $(pidof etcd)")
    try:
        yield
    finally:
        for server in cluster:
            server.command("sh", "-ec", "kill -CONT $(pidof etcd)")


@contextlib.contextmanager
def long_etcd_lease(primary):
    """Yields the ID of the leader's etcd lease."""
    primary.pgdba("cluster", "config", "set", f"ttl={LONG_TTL}", "--yes")
    try:
        wait_until("the leader has a longer lease", 60, lambda: leader_lease(primary)["granted-ttl"] == LONG_TTL)
        yield leader_lease(primary)["id"]
    finally:
        primary.pgdba("cluster", "config", "set", f"ttl={TTL}", "--yes")
