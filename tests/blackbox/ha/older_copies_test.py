"""Servers return as older copies of themselves, as restored virtual machines do (H6, R8, R9, D7).

An older copy of the last leader used to resume, and the replicas were then cloned from it.
"""
import json
import pathlib
import shutil
import signal
import subprocess

import pytest

from harness.commands import switch_over
from harness.waiting import stays, wait_until

pytestmark = pytest.mark.timeout(400)
ROWS = "select count(*) from orders"


class Snapshot:
    """A stopped cluster whose `leader` has an empty table in the copy, and 100 rows on every member now."""

    def __init__(self, cluster, running=False, switchover=False):
        self.cluster, self.directory = cluster, pathlib.Path(cluster.base, "snapshot")
        cluster.up()
        self.leader = cluster.wait_healthy()
        self.replica, self.newest = (node for node in cluster.nodes.values() if node is not self.leader)
        self.leader.sql("create table orders (id int)")
        self.leader.sql("create unlogged table cache as select 1")
        self.directory.mkdir()
        if running:
            self.copy_running()
        else:
            cluster.down()
            self.copy([*self.etcd_names(), *cluster.nodes])
            cluster.up()
        assert cluster.wait_healthy() is self.leader and self.leader.sql("table cache")[0] == "1", "taking the copy caused an election"
        if switchover:
            switch_over(cluster, seconds=120, verify=False)
        cluster.wait_healthy().sql("insert into orders select generate_series(1, 100)")
        wait_for_rows(cluster, 100)
        cluster.down()

    def copy(self, names, processes=()):
        """The processes stand still meanwhile, so that the copy is one of a single moment."""
        for process in processes:
            process.send(signal.SIGSTOP)
        try:
            subprocess.run(["cp", "-a", *names, self.directory], cwd=self.cluster.data_dir, check=True, timeout=120)
        finally:
            for process in processes:
                process.send(signal.SIGCONT)

    def copy_running(self):
        """Only etcd and the replicas. The longer ttl lets the primary keep its lock meanwhile."""
        self.cluster.run("cluster", "config", "set", "ttl=30", "--yes")
        wait_until("the lock has the longer lease", 60, lambda: "moving the leader lock" in self.cluster.run("logs", self.leader.name).out)
        wait_for_rows(self.cluster, 0)
        self.copy(self.etcd_names(), self.cluster.etcds())
        for node in (self.replica, self.newest):
            self.copy([node.name], node.processes())

    def etcd_names(self):
        return [member["name"] for member in json.loads(pathlib.Path(self.cluster.data_dir, "cluster.json").read_text())["etcd"]]

    def restore(self, *nodes, etcd=False):
        for name in (*(node.name for node in nodes), *(self.etcd_names() if etcd else ())):
            shutil.rmtree(pathlib.Path(self.cluster.data_dir, name))
            (self.directory / name).rename(pathlib.Path(self.cluster.data_dir, name))

    def start(self, *nodes):
        for name in ("etcd1", "etcd2", "etcd3", *(node.name for node in nodes)):
            self.cluster.act("start", name)


def wait_for_rows(cluster, count):
    for node in cluster.nodes.values():
        wait_until(f"{node.name} has {count} rows", 90, lambda: node.sql(ROWS)[0] == str(count))


@pytest.mark.parametrize("restored", ["leader", "two members", "two members and etcd"])
def test_the_newest_member_leads(make_cluster, restored):
    cluster = make_cluster()
    snapshot = Snapshot(cluster)
    nodes = [snapshot.leader] if restored == "leader" else [snapshot.leader, snapshot.replica]
    snapshot.restore(*nodes, etcd="etcd" in restored)
    cluster.up()
    assert cluster.wait_healthy() not in nodes
    wait_for_rows(cluster, 100)


def test_wal_from_the_archive_is_not_kept(make_cluster):
    """The others restored the last leader's final segment after the takeover, kept it as newer data, and left a strict leader without standbys."""
    cluster = make_cluster()
    cluster.up()
    archive = pathlib.Path(cluster.base, "archive")
    archive.mkdir()
    shutil.chown(archive, pathlib.Path(cluster.data_dir, "pg-primary", "data").owner())
    settings = ("archive_mode=on", f"archive_command=cp %p {archive}/%f.new && mv {archive}/%f.new {archive}/%f", f"restore_command=cp {archive}/%f %p")
    cluster.run("cluster", "config", "set", *(f"postgresql.parameters.{setting}" for setting in settings), "--yes")
    cluster.run("cluster", "restart", "--pending", "--yes", seconds=120)
    snapshot = Snapshot(cluster)
    snapshot.restore(snapshot.leader)
    cluster.up()
    cluster.wait_healthy(120)
    wait_for_rows(cluster, 100)


def test_an_older_leader_waits_for_a_newer_member(make_cluster):
    cluster = make_cluster()
    snapshot = Snapshot(cluster)
    snapshot.restore(snapshot.leader, snapshot.replica)
    snapshot.start(snapshot.leader, snapshot.replica)
    wait_until("status names the cause", 60, lambda: "older than the cluster's" in cluster.run("status", code=None).out)
    stays("there is no leader", 7, lambda: not cluster.primaries())
    cluster.act("start", snapshot.newest.name)
    assert cluster.wait_healthy() is snapshot.newest
    wait_for_rows(cluster, 100)


@pytest.mark.parametrize("choice", ["recover", "reinit"])
def test_a_newer_member_that_returns_later_keeps_its_writes(make_cluster, choice):
    cluster = make_cluster()
    snapshot = Snapshot(cluster)
    leader, newest = snapshot.leader, snapshot.newest
    snapshot.restore(leader, snapshot.replica, etcd=True)
    snapshot.start(leader, snapshot.replica)
    wait_until("the copy accepts writes", 60, lambda: leader.sql(ROWS)[0] == "0" and leader.is_primary())
    leader.sql("insert into orders select generate_series(1, 5000)", seconds=30)  # its WAL is now longer than that of the newest member
    cluster.act("start", newest.name)
    wait_until("status names both ways out", 60, lambda: all(
        command in cluster.run("status", "--check", code=2).out for command in (f"--leader {newest.name}", f"cluster reinit {newest.name}")))
    wait_until("the member serves its own data", 60, lambda: newest.sql(ROWS)[0] == "100")

    if choice == "reinit":
        cluster.run("cluster", "reinit", newest.name, "--yes", seconds=120)
    else:
        for node in (snapshot.replica, leader):
            cluster.act("stop", node.name)
        cluster.run("cluster", "recover", "--leader", newest.name, "--yes", seconds=120)
        cluster.up()
    assert cluster.wait_healthy(120) is (leader if choice == "reinit" else newest)
    wait_for_rows(cluster, 5000 if choice == "reinit" else 100)


def test_the_newest_member_leads_although_etcd_lacks_a_promotion(make_cluster):
    cluster = make_cluster()
    snapshot = Snapshot(cluster, switchover=True)
    snapshot.restore(snapshot.leader, snapshot.replica, etcd=True)
    cluster.up()
    assert cluster.wait_healthy() is snapshot.newest
    wait_for_rows(cluster, 100)


@pytest.mark.parametrize("late", [False, True])
def test_the_primary_keeps_its_writes_when_copies_of_both_running_replicas_return(make_cluster, late):
    cluster = make_cluster()
    snapshot = Snapshot(cluster, running=True)
    primary, replicas = snapshot.leader, (snapshot.replica, snapshot.newest)
    snapshot.restore(*replicas, etcd=True)
    if late:
        snapshot.start(*replicas)
        wait_until("a copy is elected", 60, lambda: cluster.primary().sql(ROWS)[0] == "0")
        cluster.act("start", primary.name)
        wait_until("status names both ways out", 60, lambda: all(
            command in cluster.run("status", "--check", code=None).out for command in (f"--leader {primary.name}", f"cluster reinit {primary.name}")))
        cluster.run("status", "--check", code=2)
        for node in sorted(replicas, key=lambda node: node.is_primary()):
            cluster.act("stop", node.name)
        cluster.run("cluster", "recover", "--leader", primary.name, "--yes", seconds=120)
    cluster.up()
    assert cluster.wait_healthy(120) is primary
    wait_for_rows(cluster, 100)
