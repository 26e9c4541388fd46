"""Network partitions between the servers of lan.py, and the writes that each must allow or prevent."""
import concurrent.futures
import itertools
import threading
import time

from .nodes import CONFIG_DIR, listed
from .promises import promise
from .waiting import wait_until

ALL = [""]
ETCD = ["tcp dport 2379-2380", "tcp sport 2379-2380"]
POSTGRES = ["tcp dport 5432", "tcp sport 5432"]
REST = ["tcp dport 8008", "tcp sport 8008"]
# The blocked directions ("12": from db1 to db2), the blocked packets, the servers whose poolers must accept writes, and those whose poolers must not.
KINDS = {
    "primary alone": ("12 21 13 31", ALL, "23", "1"),
    "replica alone": ("13 31 23 32", ALL, "12", "3"),
    "each alone": ("12 21 13 31 23 32", ALL, "", "123"),
    "primary hears nobody": ("21 31", ALL, "23", "1"),
    "nobody hears the primary": ("12 13", ALL, "23", "1"),
    "primary and one replica": ("12 21", ALL, "3", ""),
    "between the replicas": ("23 32", ALL, "123", ""),
    "primary without etcd": ("12 21 13 31", ETCD, "123", ""),
    "primary without replication": ("12 21 13 31", POSTGRES, "23", "1"),
    "no replica lease and primary alone": ("12 21 13 31", ALL, "23", "1"),
    "no replica lease and primary without etcd": ("12 21 13 31", ETCD, "23", ""),
    "no replica lease and primary without replication": ("12 21 13 31", POSTGRES, "1", ""),
    "no REST": ("12 21 13 31 23 32", REST, "123", ""),
}


def drop(source, target, packets):
    target.command("nft", "add table ip cut; add chain ip cut in { type filter hook input priority 0; }")
    for match in packets:
        target.command("nft", f"add rule ip cut in ip saddr {source.address} {match} drop")


def psql(server, sql, more=""):
    return server.command("env", f"PGPASSFILE={CONFIG_DIR}/pgpass", "timeout", 5, "psql", "-XAtqc", sql, f"{server.target()} {more}", code=None)


def check_partition(members, kind, seconds):
    """The first of the three members is the primary."""
    ways, packets, writing, silent = KINDS[kind]
    db = dict(zip("123", members))
    wait_until("both replicas confirm", 30, lambda: db["1"].psql("select count(*) from pg_stat_replication where sync_state = 'quorum'").out.strip() == "2")
    numbers, over, acknowledged, newest = itertools.count(), threading.Event(), set(), dict.fromkeys(db, 0.0)

    def client(name):
        while not over.wait(0.3):
            number, began = next(numbers), time.monotonic()
            if psql(db[name], f"insert into t values ({number})").code == 0:
                acknowledged.add(str(number))
                newest[name] = began

    def wait_for_writes(names, when):
        now = time.monotonic()
        for name in names:
            wait_until(f"a write through {db[name].name} {when}", 90, lambda: newest[name] > now)
        print(f"writes {when}: after {time.monotonic() - now:.1f} s")

    with concurrent.futures.ThreadPoolExecutor() as pool:
        clients = [pool.submit(client, name) for name in db]
        try:
            wait_for_writes(db, "before the partition")
            for source, target in ways.split():
                drop(db[source], db[target], packets)
            cut = time.monotonic()
            time.sleep(seconds)
            wait_for_writes(writing, "in the partition")
            promise(not [name for name in silent if newest[name] > cut], "a server that is cut off has acknowledged a write")
            for target in {way[1] for way in ways.split()}:
                db[target].command("nft", "delete table ip cut")
            wait_for_writes(db, "after the partition")
            wait_until("all are back", 120, lambda: sorted(entry["postgresql"] for entry in listed(db["2"]).values()) == ["primary", "streaming", "streaming"],
                       every=0.5)
        finally:
            over.set()
    for ended in clients:
        ended.result()
    for server in db.values():
        wait_until(f"{server.name} has all that was acknowledged", 30, lambda: acknowledged <= set(psql(server, "table t", "port=5432").out.split()))
