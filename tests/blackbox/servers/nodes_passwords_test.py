"""`pgdba cluster rotate-passwords` with two data servers (db1, db2), a witness (db3) and a pooler host (db4)."""
import base64
import concurrent.futures
import json
import os
import pathlib
import ssl
import subprocess
import time
import urllib.error
import urllib.request

import pytest

from harness.client import ask
from harness.manual import manual
from harness.node_etcd import term
from harness.nodes import CONFIG_DIR, join, silent
from harness.releases import _network_of
from harness.rotation import INSERT, SETUP, accepts, application, login, new_role
from harness.waiting import wait_until

pytestmark = [pytest.mark.timeout(600), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]


def path(host, name):
    return pathlib.Path(f"/proc/{host.first}/root{CONFIG_DIR}/{name}")


def secrets(host):
    return {file.name: file.read_text().strip() for file in path(host, "secrets").glob("*") if not file.suffix}


def pooler(host):
    return f"host={host.address} port=6432"


def rotate(host, code=0):
    return host.pgdba(*manual("sudo pgdba cluster rotate-passwords").split()[2:], "--superuser", "change", "--yes", "-o", "json", seconds=300, code=code)


def wait_ok(host):
    wait_until("status is OK", 120, lambda: host.pgdba("status", "--check").out, every=0.5)


@pytest.fixture(scope="module")
def prepared(hosts):
    hosts.db1.psql(SETUP)
    return hosts


@pytest.fixture
def cluster(prepared):
    """Afterward, each host must have the same passwords, and only those of its role."""
    wait_ok(prepared.db1)
    leader = prepared.db1.pgdba("status", "-o", "json").json()["leader"]
    prepared.replica, prepared.primary = sorted((prepared.db1, prepared.db2), key=lambda host: host.name == leader)
    with _network_of(prepared.spare):
        yield prepared
    wait_ok(prepared.db1)
    current = secrets(prepared.db1)
    assert secrets(prepared.db2) == current and secrets(prepared.app) == {"pooler": current["pooler"]} and not secrets(prepared.witness)
    for host in (prepared.db1, prepared.db2, prepared.app):
        logs = host.command("sh", "-c", "find /var/lib/pgdba/prod -name '*.log' -exec cat {} +").out
        assert not any(secret in logs for secret in current.values())


def test_rotation_under_load(cluster):
    old, before = secrets(cluster.db1), term(cluster.db1)["term"]
    cluster.db1.psql(INSERT)
    with application(*map(pooler, (cluster.db1, cluster.db2, cluster.app))):
        done = rotate(cluster.replica)
    assert "used by psql in database postgres;" in cluster.db1.pgdba("cluster", "rotate-passwords", "--dry-run", code=3).err
    assert done.json()["pending"] == [] and term(cluster.db1)["term"] == before
    assert not set(old.values()) & set(secrets(cluster.db1).values()) and not accepts(pooler(cluster.app), "postgres", old["superuser"])
    for host in (cluster.app, cluster.witness):
        assert "on a data server" in rotate(host, code=3).err
    cluster.primary.pgdba("cluster", "switchover", "--yes")


def test_keepers_give_each_host_only_its_passwords(cluster):
    def fetch(host, name, signer=None):
        message = json.dumps({"from": name, "to": cluster.db1.address})
        signature = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", path(signer or host, "server.key")], input=message.encode())
        body = {"message": message, "signature": base64.b64encode(signature).decode(), "certificate": path(host, "server.crt").read_text()}
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=path(host, "ca.crt")))
        try:
            with _network_of(host), urllib.request.build_opener(urllib.request.ProxyHandler({}), tls).open(
                    f"https://{cluster.db1.address}:7432/pgdba/passwords", json.dumps(body).encode(), 10) as response:
                return sorted(json.load(response)["passwords"])
        except urllib.error.HTTPError as error:
            return error.code

    rotate(cluster.db1)
    assert "superuser" in fetch(cluster.db2, "db2") and fetch(cluster.app, "db4") == ["pooler"]
    assert fetch(cluster.witness, "db3") == fetch(cluster.witness, "db2") == fetch(cluster.app, "db2") == fetch(cluster.db2, "db2", cluster.app) == 403


def test_a_former_primary_and_a_pooler_host_miss_two_rotations(cluster):
    former, leader = cluster.primary, cluster.replica
    former.pgdba("stop", "keeper")
    assert f"the keeper of {former.name}" in rotate(leader, code=3).err
    cluster.app.pgdba("node", "stop", "--yes")
    with silent(former):
        former.command("psql", "-h", "/var/lib/pgdba/prod/run", "-U", "postgres", "-c", "set synchronous_commit = local; create table diverged ()")
        wait_until("the failover", 90, lambda: leader.psql(INSERT), every=0.5)
        former.pgdba("stop", former.name)
        with application(pooler(leader)):
            for _ in range(2):
                assert rotate(leader).json()["pending"] == [former.name, "db4"]
    cluster.app.pgdba("node", "start")
    assert ask(login(pooler(cluster.app), new_role(pooler(leader)), "app"), INSERT, 30)
    # A client that arrives before the keeper has fetched the passwords must wait instead of failing.
    with concurrent.futures.ThreadPoolExecutor() as pool:
        early = pool.submit(ask, login(pooler(former), new_role(pooler(leader)), "app"), INSERT, 60)
        time.sleep(3)
        former.pgdba("node", "start", seconds=150)
        assert early.result()
    log = former.command("cat", "/var/lib/pgdba/prod/log/agent.log").out
    assert "rewind" in log.rpartition(" starts member=")[2] and "cloning" not in log.rpartition(" starts member=")[2]


@pytest.mark.parametrize("phase", [1, 2])
def test_a_failover_in_the_middle(cluster, phase):
    """In phase 1 the command survives. In phase 2 it is lost with the primary, and another server finishes."""
    origin = cluster.replica if phase == 1 else cluster.primary
    state = path(cluster.replica, "secrets/rotation.json")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        first = pool.submit(rotate, origin, None)
        wait_until("the phase begins", 60, lambda: json.loads(state.read_text())["phase"] == phase)
        with silent(cluster.primary):
            done = (first.result() if phase == 1 else rotate(cluster.replica)).json()
            assert done.get("pending") == [cluster.primary.name] and done["resumed"] == (phase == 2), done
            assert ask(login(pooler(cluster.app), new_role(pooler(cluster.app)), "app"), INSERT, 30)


def test_a_server_joins_later(cluster):
    rotate(cluster.db1)
    join(cluster.spare, cluster.db2.pgdba("node", "token").out.split()[-1])
    assert rotate(cluster.spare).json()["pending"] == [] and secrets(cluster.spare) == secrets(cluster.db1)
