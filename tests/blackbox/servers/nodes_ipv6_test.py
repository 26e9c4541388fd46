"""`pgdba node` on servers that have only IPv6, or both address families."""
import contextlib
import os
import pathlib
import shutil
import tempfile
import types

import pytest

from harness.lan import IPV6, Server, Switch
from harness.node_leader import leader_first
from harness.nodes import CONFIG_DIR, assert_repeatable, create, install, join, listed, votes, write
from harness.sites import Sites, swap
from harness.waiting import wait_until

pytestmark = [pytest.mark.timeout(900), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]


def add_address(server, address):
    server.command("ip", "address", "add", address, "dev", "eth0", *(["nodad"] if ":" in address else []))


def test_the_address_is_chosen_by_family(servers):
    def plan(*options, code=0):
        return db1.pgdba("node", "create", "--cluster", "prod", "--dry-run", *options, code=code)

    (db1,) = servers(1)
    add_address(db1, "fd00:77::1/64")
    assert "db1 at 10.77.0.1," in plan().out and "0.0.0.0:8008" in plan().out
    assert "https://[fd00:77::1]:2380" in plan("--address", "[FD00:77:0::01]").out
    assert "not reachable" in plan("--address", "fe80::1", code=2).err
    db1.command("ip", "address", "delete", "10.77.0.1/24", "dev", "eth0")
    assert "db1 at fd00:77::1," in plan().out
    add_address(db1, "fd00:77::2/64")
    assert "several addresses" in plan(code=2).err


@pytest.fixture(scope="module")
def hosts(program):
    """db3 also has an IPv4 address, which it must not choose."""
    with contextlib.ExitStack() as stack:
        switch = stack.enter_context(contextlib.closing(Switch()))
        *data, pooler, client = (stack.enter_context(contextlib.closing(Server(switch, number, IPV6))) for number in range(1, 6))
        add_address(data[2], "10.77.0.3/24")
        token = create(data[0])
        assert "uses IPv6 addresses" in data[2].pgdba("node", "join", token, "--address", "10.77.0.3", code=2).err
        for server in data[1:]:
            join(server, token)
        pooler.pgdba("node", "join", "--role", "pooler", data[0].pgdba("node", "token", "--role", "pooler").out.split()[-1], seconds=150)
        data[0].psql("create table t (id int)")
        yield types.SimpleNamespace(data=data, pooler=pooler, client=client, token=token)


def test_the_cluster_is_healthy(hosts):
    db1, db2, _ = leader_first(hosts.data)
    assert [listed(db1)[server.name]["address"] for server in hosts.data] == [server.address for server in hosts.data]
    assert votes(db1).count("voter") == 3
    assert_repeatable(db2, "join", hosts.token, "--address", f"[{db2.address.upper()}]")
    for host in (*hosts.data, hosts.pooler):
        host.pgdba("status", "--check")
    assert not [finding for finding in db1.pgdba("doctor", "--json", code=None).json()["findings"] if "could not" in str(finding)]
    assert "could not" not in db1.pgdba("top", "--once").err


def test_printed_urls_and_access_rules(hosts):
    def login(host, url):
        host.command("mkdir", "-p", "/run/client")
        host.command("sh", "-c", 'printf %s "$0" > /run/client/ca.crt', created["ca_certificate"])
        url = url.replace(created["ca_file"], "/run/client/ca.crt").replace("verify-ca", "verify-full")
        return host.command("env", f"PGPASSWORD={owner['password']}", "psql", "-XAtc", "select pg_is_in_recovery()", url, code=None)

    db1, db2, _ = leader_first(hosts.data)
    created = db1.pgdba("app", "create", "shop", "-o", "json").json()
    (owner,) = created["roles"]
    assert f"[{db2.address}]:6432" in owner["jdbc_url"]
    install(db1, "rules.yml", f"postgresql: {{pg_hba: ['hostssl shop shop {hosts.client.address}/128 scram-sha-256']}}")
    db1.pgdba("cluster", "config", "set", "--file", f"{CONFIG_DIR}/rules.yml", "--yes")
    assert [login(hosts.client, owner[name]).out for name in ("url", "replica_url")] == ["f\n", "t\n"]
    assert f'no pg_hba.conf entry for host "{db2.address}"' in login(db2, owner["url"]).err
    db1.pgdba("cluster", "config", "set", "postgresql.pg_hba=null", "--yes")


def test_monitoring_and_password_rotation(hosts):
    db1 = hosts.data[0]
    targets = db1.pgdba("node", "monitoring", "enable", "-o", "json", seconds=120).json()
    assert len(targets["targets"]) == 13 and all("://[fd00:77::" in target["url"] for target in targets["targets"])
    install(db1, "prometheus.yml", targets["prometheus_config"])
    db1.command("promtool", "check", "config", f"{CONFIG_DIR}/prometheus.yml")
    assert db1.pgdba("cluster", "rotate-passwords", "--superuser", "change", "--yes", "-o", "json", seconds=200).json()["pending"] == []
    db1.pgdba("node", "monitoring", "disable", seconds=120)


def test_a_backup_is_read_from_a_replica(hosts):
    db1 = hosts.data[0]
    with tempfile.TemporaryDirectory(dir=pathlib.Path(db1.base).parent) as repository:
        shutil.chown(repository, "postgres")
        db1.pgdba("backup", "enable", "--repo", repository, "--yes", seconds=300)
        leader, *replicas = leader_first(hosts.data)
        taken = db1.pgdba("backup", "-o", "json", seconds=120)
        assert taken.json()["read_from"] in [replica.name for replica in replicas], taken
        db1.pgdba("backup", "drill", seconds=200)
        db1.pgdba("backup", "disable", "--yes", seconds=200)


def test_switchover_failover_and_a_new_address(hosts):
    leader_first(hosts.data)[0].pgdba("cluster", "switchover", "--yes", seconds=90)
    lost, other, _ = leader_first(hosts.data)
    lost.power_off()
    write(other)
    lost.address = IPV6 + ":99"
    lost.boot()
    lost.pgdba("node", "set-address", "--yes", seconds=200)
    wait_until("it follows", 60, lambda: listed(other)[lost.name]["postgresql"] == "streaming")
    assert listed(other)[lost.name]["address"] == lost.address and lost.psql("select count(*) from t").out == "1\n"


def test_two_sites_swap_their_roles(program):
    with Sites() as sites:
        sites.create_first(1, subnet=IPV6)
        sites.create_second()
        swap(sites.first, sites.second)
        sites.second.db1.psql("insert into t values (7)")
        sites.first.wait_for("table t", "7")
