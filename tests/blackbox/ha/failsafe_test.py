"""failsafe_mode on real PostgreSQL and etcd, also with members that run Patroni. Member `a` is the first leader."""
import contextlib
import dataclasses
import json
import pathlib
import re
import signal
import subprocess
import time

import pytest

from harness.mixed import PASSWORD, SLOTS, MixedCluster
from harness.pooler import Pooler
from harness.proxy import Proxy
from harness.servers import http
from harness.traffic import Traffic
from harness.waiting import stays, wait_until

pytestmark = pytest.mark.timeout(400)
TTL = 6


class FailsafeCluster(MixedCluster):
    def __init__(self, directory, release, agents, **dynamic):
        self.links = {}
        super().__init__(directory, release, agents, failsafe_mode=True, **dynamic)
        self.ttl = self.dynamic["ttl"]

    def _member_config(self, name, port, rest):
        config = super()._member_config(name, port, rest)
        self.links[name] = Proxy(self.etcd.client_ports[0])
        config["etcd3"] = {"hosts": [f"127.0.0.1:{self.links[name].port}"], "use_proxies": True}
        config["restapi"]["allowlist_include_members"] = True
        return config

    def stop(self):
        super().stop()
        for link in self.links.values():
            link.stop()

    def key(self, name):
        command = ["etcdctl", "--endpoints", self.etcd.endpoints[0], "get", "--print-value-only", f"/service/{self.scope}/{name}"]
        return subprocess.run(command, capture_output=True, text=True, timeout=20, check=True).stdout.strip()

    def wait_listed(self, names):
        wanted = {name: self.url(name) + "/patroni" for name in names}
        wait_until("the failsafe key", 60, lambda: all(self.status(name, "/failsafe") == wanted for name in names), every=0.2)

    def wait_active(self):
        wait_until("failsafe mode", 60, lambda: all(self.status(name).get("failsafe_mode_is_active") for name in self.names), every=0.2)

    def code(self, name, path):
        return http(self.url(name) + path, seconds=20)[0]

    def in_recovery(self, name):
        return self.sql(name, "select pg_is_in_recovery()")[0] == "t"

    def stop_etcd(self):
        self.etcd.stop()
        return self.etcd.start

    def freeze_etcd(self):
        self.etcd.members[0].child.send_signal(signal.SIGSTOP)
        return lambda: self.etcd.members[0].child.send_signal(signal.SIGCONT)

    def disconnect_leader(self):
        link = self.links["a"]
        link.refusing = True
        wait_until("the leader key expires", 90, lambda: not self.key("leader"), every=0.5)
        return lambda: setattr(link, "refusing", False)

    @contextlib.contextmanager
    def outage(self, begin):
        """The same postmaster remains the primary for longer than ttl, and holds the lock afterwards."""
        postmaster = self.postmaster("a")
        end = getattr(self, begin)()
        self.wait_active()
        stays("a is the primary", self.ttl, lambda: self.code("a", "/primary") == 200, every=0.5)
        yield
        end()
        wait_until("a holds the lock", 90, lambda: self.key("leader") == "a" and not self.status("a").get("cluster_unlocked"), every=0.3)
        self.wait_ready()
        assert postmaster.alive() and self.leader() == "a"

    @contextlib.contextmanager
    def pooled_writes(self, source):
        urls = {"cluster_dcs": "etcd://" + self.etcd.endpoints[0], "cluster_api": self.url(self.names[-1])}
        pooler = Pooler(self._own(source), {"postgres": "role=primary"}, users=f'"postgres" "{PASSWORD}"\n', cluster_scope=self.scope,
                        pool_mode="transaction", **{source: urls[source]}).start()
        try:
            with Traffic(dataclasses.replace(self.endpoints, ports=(pooler.port,)), writers=2, pause=0.1) as journal:
                journal.wait_steady()
                yield journal
                journal.settle()
            assert journal.errors() == []
            journal.verify().check(at_least=8)
        finally:
            pooler.stop_and_check()

    def wait_slots_advance(self, replica):
        """The consumers of both declared slots proceed on the primary, and the replica's copies follow."""
        self.sql("a", "create table if not exists filler as select 1")
        target = self.sql("a", "select pg_current_wal_lsn()")[0]
        self.sql("a", "select pg_switch_wal()")
        for slot in SLOTS:
            self.sql("a", f"select pg_replication_slot_advance('{slot}', pg_current_wal_flush_lsn())")

        def advanced():
            return self.sql(replica, f"select count(*) from pg_replication_slots where slot_name in {tuple(SLOTS)} "
                                     f"and coalesce(confirmed_flush_lsn, restart_lsn) >= '{target}'")[0] == "2"
        wait_until("the slots advance", 60, advanced, every=0.5)


@pytest.fixture
def start(program, folder):
    with contextlib.ExitStack() as stack:
        def started(names, release=None, patroni="", ttl=TTL, slots=None, **dynamic):
            agents = {name: "patroni" if name in patroni else "pgdba" for name in names}
            cluster = stack.enter_context(FailsafeCluster(folder, release, agents, ttl=ttl, **dynamic))
            stack.callback(lambda: print(*(f"--- {name}\n{agent.tail(40)}" for name, agent in cluster.agents.items())))
            cluster.wait_listed(names)
            if slots:  # a replica cannot copy a logical slot that is older than its base backup
                cluster.configure({"slots": slots})
                copied = f"select count(*) from pg_replication_slots where slot_name in {tuple(SLOTS)}"
                wait_until("b has the slots", 90, lambda: cluster.sql("b", copied)[0] == "2", every=0.5)
                cluster.wait_ready()
            return cluster
        yield started


@pytest.mark.parametrize("outage", ["stop_etcd", "freeze_etcd", "disconnect_leader"])
def test_an_asynchronous_cluster_serves_without_etcd(start, outage):
    cluster = start("ab", slots=SLOTS)
    with cluster.pooled_writes("cluster_dcs") as journal, cluster.outage(outage):
        journal.settle()
        cluster.wait_slots_advance("b")
        for name, paths in (("a", ["/leader", "/read-write"]), ("b", ["/replica", "/read-only"])):
            assert {cluster.code(name, path) for path in [*paths, "/health", "/readiness", "/liveness"]} == {200}
            assert re.findall(r"^patroni_failsafe_\S+ (\d)$", http(cluster.url(name) + "/metrics")[1], re.M) == ["1"] * 3
        cluster.pgdba("cluster", "connect", "--name", cluster.scope, "--patroni-url", cluster.url("a"))
        assert "a remains the primary in failsafe mode" in cluster.pgdba("status", "--name", cluster.scope)


@pytest.mark.parametrize("failure_timeout", [0, 3])
@pytest.mark.parametrize("names", ["a", "abc"])
def test_a_synchronous_cluster_serves_without_etcd(start, names, failure_timeout):
    cluster = start(names, synchronous_mode="quorum", failure_timeout=failure_timeout)
    with cluster.pooled_writes("cluster_dcs") as journal, cluster.outage("disconnect_leader"):
        journal.settle()


def test_a_replica_restarts_while_only_the_leader_lacks_etcd(start):
    cluster = start("ab", ttl=20, loop_wait=14, synchronous_mode=True)
    with cluster.pooled_writes("cluster_api") as journal, cluster.outage("disconnect_leader"):
        code, text = http(cluster.url("b") + "/recovery", "POST", "", seconds=30)
        assert code == 409 and "failsafe mode" in text
        cluster.kill_node("b")
        cluster.start_agent("b")
        wait_until("b streams", 60, lambda: cluster.status("b").get("replication_state") == "streaming")
        journal.settle()


def test_the_primary_becomes_read_only_when_a_member_stops(start):
    cluster = start("ab")
    cluster.stop_etcd()
    cluster.wait_active()
    cluster.agents["b"].stop(60)
    assert cluster.agents["b"].child.returncode == 0
    wait_until("a is read-only", 60, lambda: cluster.in_recovery("a"), every=0.2)
    assert cluster.code("a", "/primary") == 503
    assert "failsafe mode requires the consent of b" in cluster.agents["a"].tail(1000)
    cluster.start_agent("b")
    cluster.etcd.start()
    cluster.wait_ready()


def test_only_a_listed_member_leads_after_a_restart_of_the_cluster(start):
    cluster = start("abc")
    cluster.agents["c"].stop(60)
    cluster.wait_listed("ab")
    cluster.stop_etcd()
    wait_until("failsafe mode", 60, lambda: cluster.status("a").get("failsafe_mode_is_active"))
    cluster.agents["a"].stop(60)
    assert cluster.agents["a"].child.returncode == 0
    cluster.kill_node("b")
    cluster.etcd.start()
    cluster.start_agent("c")
    wait_until("c reports why it waits", 60, lambda: "not in the failsafe key" in cluster.agents["c"].tail(1000) and cluster.in_recovery("c"))
    stays("there is no leader", TTL * 2, lambda: not cluster.key("leader"), every=0.5)
    cluster.start_agent("b")
    wait_until("b is the primary", 60, lambda: cluster.code("b", "/primary") == 200)
    cluster.wait_listed("bc")


def test_a_consent_outlasts_the_agent(start):
    cluster = start("ab", synchronous_mode=True)

    def post(name, **extension):
        body = {"name": "a", "conn_url": f"postgres://127.0.0.1:{cluster.ports[0]}/postgres", "api_url": cluster.url("a"), "pgdba": extension}
        return http(cluster.url(name) + "/failsafe", "POST", json.dumps(body), seconds=20)

    assert post("a") == (500, "Running as a leader")
    assert [post("b", **wrong)[0] for wrong in ({"to": "c"}, {"ttl_ms": -1}, {"ttl_ms": 2**62})] == [409, 400, 400]
    assert http(cluster.url("b") + "/failsafe", "POST", "{}")[0] == 400
    assert post("b", ttl_ms=TTL * 4000) == (200, "Accepted")
    [record] = pathlib.Path(cluster.folder, "b").rglob("failsafe-consent")
    cluster.agents["b"].kill()
    cluster.kill_node("a")
    wait_until("the leader key expires", 60, lambda: not cluster.key("leader"), every=0.5)
    restarted = time.monotonic()
    cluster.start_agent("b")
    wait_until("b is the leader", 90, lambda: cluster.key("leader") == "b", every=0.5)
    assert time.monotonic() - restarted >= TTL * 4
    wait_until("the record is removed", 30, lambda: not record.exists())
    assert http(cluster.url("b") + "/config", "PATCH", '{"failsafe_mode": false}', seconds=20)[0] == 200
    wait_until("requests are refused", 30, lambda: post("b")[0] == 502)
    assert cluster.code("b", "/failsafe") == 200


@pytest.mark.parametrize("patroni", ["a", "b"])
def test_with_patroni(start, tree13, patroni):
    cluster = start("ab", release=tree13, patroni=patroni, ttl=20, slots=SLOTS)
    with cluster.pooled_writes("cluster_dcs") as journal:
        for outage in ("stop_etcd", "disconnect_leader"):
            cluster.wait_listed("ab")
            with cluster.outage(outage):
                journal.settle()
                cluster.wait_slots_advance("b")
