"""etcd as it is: it ends leases that were renewed, it is full. The primary is not to blame, and runs on."""
import base64
import contextlib
import json
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.conditions import await_agreement, problem_codes
from harness.journal import Journal
from harness.processes import paused
from harness.waiting import wait_until


def ask_etcd(context, endpoint, path, **body):
    request = urllib.request.Request(endpoint + path, json.dumps(body).encode(), {"Content-Type": "application/json"})
    with urllib.request.urlopen(request, timeout=10, context=context) as answer:
        return json.load(answer)


def keys(cluster):
    """Below the cluster's prefix: {"leader": (value, create revision), …}."""
    found = json.loads(cluster.etcdctl("get", "--prefix", f"/service/{cluster.name}/", "--write-out=json"))
    texts = [(base64.b64decode(kv["key"]).decode(), base64.b64decode(kv["value"]).decode(), kv["create_revision"]) for kv in found["kvs"]]
    return {key.split("/", 3)[3]: (value, created) for key, value, created in texts}


def started(node):
    return node.sql("select pg_postmaster_start_time(), timeline_id from pg_control_checkpoint()")


@pytest.mark.parametrize("agent_delay", [0, 0.4])
def test_the_lock_is_taken_back_when_etcd_ends_a_renewed_lease(cluster, agent_delay):
    """etcd 3.4.23 did, after its leader had been stalled: the primary stopped, and another one was elected, for nothing."""
    leader = cluster.primary()
    before, since = keys(cluster), started(leader)
    tls = cluster.etcd_context()
    etcd, agent = cluster.etcd_endpoints()[0], leader.agent().pid  # these scan all processes, which must not extend the delay
    with Journal(cluster.endpoints, burst=True) as journal:
        wait_until("some writes before", 30, lambda: journal.count("ok") >= 20)
        leases = ask_etcd(tls, etcd, "/v3/lease/leases")["leases"]
        with paused(agent) if agent_delay else contextlib.nullcontext():
            for lease in leases:
                ask_etcd(tls, etcd, "/v3/lease/revoke", ID=lease["ID"])
            time.sleep(agent_delay)
        wait_until("there is another leader key", 20, lambda: keys(cluster).get("leader", before["leader"]) != before["leader"])
        now = time.monotonic()
        wait_until("writes flow", 20, lambda: journal.acknowledged_since(now))
    after = keys(cluster)
    assert after["leader"][0] == leader.name
    assert after["pgdba/term"][0] == before["pgdba/term"][0], "the primary is the same, so is its term"
    assert started(leader) == since
    journal.verify().check(at_least=20)


def test_a_full_etcd_stops_nobody(cluster):
    """Puts were refused (alarm NOSPACE), so every primary stopped at the end of its lease, and nobody could be elected."""
    leader = cluster.primary()
    since = started(leader)
    tls, etcd = cluster.etcd_context(), cluster.etcd_endpoints()[0]
    member = ask_etcd(tls, etcd, "/v3/maintenance/status")["header"]["member_id"]
    ttl = json.loads(keys(cluster)["config"][0])["ttl"]
    ask_etcd(tls, etcd, "/v3/maintenance/alarm", action="ACTIVATE", memberID=member, alarm="NOSPACE")
    try:
        with Journal(cluster.endpoints, burst=True) as journal:
            full = time.monotonic()
            wait_until("writes flow when the lease of before has ended", 60, lambda: journal.acknowledged_since(full + ttl + 2))
            told = [text for text in cluster.status(code=None)["problems"] if "NOSPACE" in text]
            assert told and "failover is not possible" in told[0] and "etcdctl alarm disarm" in told[0]
            remote = ("status", "--check", "--patroni-url", f"http://127.0.0.1:{leader.rest_port}")
            wait_until("--check fails on the agents' reports alone", 90, lambda: "etcd is full" in cluster.run(*remote, code=1).out, every=1)
            assert problem_codes(await_agreement(f"http://127.0.0.1:{leader.rest_port}", cluster.status, 20)) == {"etcd_full"}
            for action in ["switchover"], ["pause"], ["restart", leader.name]:  # the restart used to run when etcd had space again
                assert cluster.run("cluster", *action, "--yes", "-o", "json", code=3).json()["code"] == "etcd_full"
        assert started(leader) == since
        journal.verify().check(at_least=20)
    finally:
        cluster.etcdctl("alarm", "disarm")
    cluster.wait_healthy()
    wait_until("the agents have noticed", 60, lambda: cluster.run(*remote, code=None).code == 0)


def test_doctor_does_not_advise_recovery_while_etcd_is_full(make_cluster):
    cluster = make_cluster()
    cluster.up()
    leader, tls, etcd = cluster.primary(), cluster.etcd_context(), cluster.etcd_endpoints()[0]
    member = ask_etcd(tls, etcd, "/v3/maintenance/status")["header"]["member_id"]
    ask_etcd(tls, etcd, "/v3/maintenance/alarm", action="ACTIVATE", memberID=member, alarm="NOSPACE")
    cluster.run("kill", leader.name, "--name", cluster.name, "--no-wait", "--yes")
    wait_until("there is no leader", 60, lambda: "no leader" in cluster.status(code=None)["problems"], every=1)
    advice = cluster.run("doctor", "--name", cluster.name, code=None).out
    assert "etcdctl alarm disarm" in advice and "cluster recover" not in advice
    assert "cluster recover" not in cluster.run("status", "--check", "--name", cluster.name, code=2).out


def test_status_names_an_etcd_that_ends_renewed_leases(cluster):
    """Debian 12's 3.4.23 does; a primary that loses its lock for nothing should not be a riddle."""
    version = ask_etcd(cluster.etcd_context(), cluster.etcd_endpoints()[0], "/v3/maintenance/status")["version"]
    if tuple(int(part) for part in version.split("-")[0].split(".")) >= (3, 4, 31):
        pytest.skip(f"needs etcd older than 3.4.31; this is {version}")
    told = " ".join(cluster.status()["etcd_notes"])
    assert f"etcd {version} (etcd1, etcd2, etcd3) can revoke renewed leases" in told


@pytest.mark.parametrize("leader", range(3))
def test_a_configuration_change_survives_a_transfer_of_the_etcd_leadership(cluster, leader):
    """During a transfer, etcd's leader refuses its own clients with "raft proposal dropped", and discards forwarded writes without a response."""
    def status(endpoint):
        return ask_etcd(tls, endpoint, "/v3/maintenance/status")

    def transfer(source, target):
        ask_etcd(tls, source, "/v3/maintenance/transfer-leadership", targetID=ids[target])

    tls, endpoints, node = cluster.etcd_context(), sorted(cluster.etcd_endpoints()), cluster.primary()
    ids = {endpoint: status(endpoint)["header"]["member_id"] for endpoint in endpoints}
    source, target = endpoints[leader], endpoints[leader - 1]
    transfer(next(endpoint for endpoint in endpoints if status(endpoint)["leader"] == ids[endpoint]), source)
    (process,) = (process for process in cluster.etcds() if target in process.command)
    assert node.rest("/config", "PATCH", {"max_timelines_history": 100})[0] == 200
    with ThreadPoolExecutor() as threads:
        with paused(process.pid):  # the transfer lasts until the election timeout
            threads.submit(transfer, source, target)
            time.sleep(0.05)
            code, text = node.rest("/config", "PATCH", {"max_timelines_history": None})
    assert code == 200, text
    assert "max_timelines_history" not in keys(cluster)["config"][0]
    cluster.wait_healthy()
