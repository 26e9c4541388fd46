"""DNS names as the addresses of servers, and service names. Names resolve through each server's own /etc/hosts, in its namespace."""
import contextlib
import os
import types

import pytest

from harness.lan import IPV6, Server, Switch
from harness.nodes import CONFIG_DIR, STATE, Writer, assert_repeatable, create, end_of, install, listed, shell, sign, write
from harness.releases import wait_healthy
from harness.sites import Sites
from harness.waiting import wait_until

pytestmark = [pytest.mark.timeout(900), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]

SERVICE, SECOND = "db.example.test", "reports.example.test"


def dns_name(server):
    return f"{server.name}.example.test"


def resolve(servers, *lines):
    """These lines become the only source of names. Each server has a private overlay on /etc."""
    for server in servers:
        assert shell(server, "findmnt -no TARGET,FSTYPE --target /etc/nsswitch.conf").split()[-2:] == ["/etc", "overlay"]
        shell(server, "sed -i 's/^hosts:.*/hosts: files/' /etc/nsswitch.conf; echo 'multi on' > /etc/host.conf")
        server.command("env", "TEXT=" + "\n".join(["127.0.0.1 localhost", *lines, ""]), "sh", "-ec", 'printf %s "$TEXT" > /etc/hosts')


def records(servers):
    return [f"{server.address} {dns_name(server)}" for server in servers]


def join_by_name(server, issuer, role="data"):
    token = issuer.pgdba("node", "token", "--role", role).out.split()[-1]
    server.pgdba("node", "join", token, "--role", role, "--address", dns_name(server), "--timeout", 120, seconds=150)
    return token


def verifies(client, host, name):
    """Whether libpq accepts the certificate of this host's pooler for the name."""
    done = client.command("env", f"PGPASSFILE={CONFIG_DIR}/pgpass", "psql", "-XAtc", "select 1",
                          f"{client.target()} host={name} hostaddr={host.address} sslmode=verify-full", code=None)
    assert done.code == 0 or "does not match host name" in done.err, done
    return done.code == 0


def change(server, *words, code=0):
    return server.pgdba("node", "service-name", *words, "--yes", "-o", "json", code=code, seconds=120).json()


def service_names(server):
    return server.pgdba("node", "service-name", "list").out.split()


def by_rank(data):
    """The leader comes first."""
    leader = wait_healthy(data[0], replicas=len(data) - 1)
    return sorted(data, key=lambda server: server.name != leader)


def reboot(server):
    server.boot()
    server.pgdba("node", "start", seconds=150)


def test_unsuitable_names_are_refused(servers):
    def plan(*options, code=0):
        return db1.pgdba("node", "create", "--cluster", "prod", "--dry-run", *options, code=code)

    (db1,) = servers(1)
    shell(db1, "ip address add fd00:77::1/64 dev eth0 nodad")
    resolve([db1], "127.0.1.1 loop.test", "10.77.0.9 other.test shared.test", "10.77.0.1 both.test shared.test", "fd00:77::1 both.test six.test")
    assert "db1 at both.test (10.77.0.1)," in plan("--address", "Both.Test.").out
    assert "https://[fd00:77::1]:2380" in plan("--address", "six.test").out
    for name, reason in (("loop.test", "127.0.1.1, which other servers cannot reach"), ("other.test", "but this machine has 10.77.0.1"),
                         ("shared.test", "only one IPv4 address"), ("missing.test", "could not resolve"), ("10.77.0", "not an IP address or a DNS name")):
        assert reason in plan("--address", name, code=2).err
    for name in ("*.example.test", "10.77.0.100", "a,b", ""):
        assert "is not a DNS name" in plan("--service-name", name, code=2).err
    assert plan("--service-name", SERVICE, "--service-name", SECOND).out.count("in every pooler's certificate") == 2


@pytest.fixture(scope="module")
def hosts(program):
    """db4 is a data server without the CA key. The tests of this cluster run in order; the last one dissolves it."""
    with contextlib.ExitStack() as stack:
        switch = stack.enter_context(contextlib.closing(Switch()))
        machines = [stack.enter_context(contextlib.closing(Server(switch, number))) for number in range(1, 7)]
        *data, pooler, spare = machines
        resolve(machines, *records(machines))
        create(data[0], "--address", dns_name(data[0]), "--service-name", SERVICE)
        tokens = [join_by_name(server, data[0]) for server in data[1:]]
        join_by_name(pooler, data[0], "pooler")
        data[0].psql("create table t (id int)")
        yield types.SimpleNamespace(data=data, pooler=pooler, spare=spare, poolers=[*data, pooler], all=machines, token=tokens[0])


def test_hosts_join_with_their_names_and_the_service_name(hosts):
    db1, db2, *_ = hosts.data
    for host in hosts.poolers:
        assert (listed(db1)[host.name]["address"], listed(db1)[host.name]["dns_name"]) == (host.address, dns_name(host))
        assert [verifies(db1, host, name) for name in (SERVICE, dns_name(host), SECOND)] == [True, True, False]
        assert service_names(host) == [SERVICE]
    assert not verifies(db1, db2, dns_name(db1))
    assert_repeatable(db1, "create", "--cluster", "prod", "--address", dns_name(db1), "--service-name", SERVICE)
    assert_repeatable(db2, "join", hosts.token, "--address", dns_name(db2))
    assert f"service-name add {SECOND}" in db1.pgdba("node", "create", "--cluster", "prod", "--service-name", SECOND, code=3).err


def test_a_name_belongs_to_one_host(hosts):
    db1 = hosts.data[0]
    resolve([hosts.spare], f"{hosts.spare.address} {dns_name(db1)}")
    token = db1.pgdba("node", "token", "--role", "pooler").out.split()[-1]
    assert "is a name of the server db1" in hosts.spare.pgdba("node", "join", token, "--role", "pooler", "--address", dns_name(db1), code=1).err


def test_printed_urls_have_the_names(hosts):
    db1 = hosts.data[0]
    (owner,) = db1.pgdba("app", "create", "shop", "-o", "json").json()["roles"]
    assert "sslmode=verify-full" in owner["url"] and f"{dns_name(hosts.data[1])}:6432" in owner["jdbc_url"]
    assert db1.command("env", f"PGPASSWORD={owner['password']}", "psql", "-XAtc", "select 1", owner["url"]).out == "1\n"
    scrape = db1.pgdba("node", "monitoring", "enable", "-o", "json", seconds=120).json()
    for printed in (owner, scrape, db1.pgdba("env").out, db1.pgdba("status", "-o", "json").json()["urls"]):
        assert dns_name(db1) in str(printed) and "10.77.0." not in str(printed)
    for target in scrape["targets"]:
        db1.command("curl", "-fsS", "-o", "/dev/null", "--cacert", scrape["ca_file"], target["url"])
    db1.pgdba("node", "monitoring", "disable", seconds=120)


def test_service_names_are_added_and_removed_under_load(hosts):
    db1, db2, *_ = hosts.data
    assert SECOND in db2.pgdba("node", "service-name", "add", SECOND, "--dry-run").out
    assert "data server" in hosts.pooler.pgdba("node", "service-name", "add", SECOND, code=3).err
    with Writer(db1) as writer:
        added = {"schema_version": 1, "done": True, "changed": True, "service_names": [SERVICE, SECOND], "pending": []}
        assert change(db2, "add", SECOND.upper()) == added
        assert all(verifies(db1, host, SECOND) for host in hosts.poolers)
        assert change(db1, "add", SECOND) == {**added, "changed": False}
        assert "--yes" in db1.pgdba("node", "service-name", "remove", SECOND, code=3).err
        assert [change(db1, "remove", SECOND)["changed"] for _ in range(2)] == [True, False]
        assert not any(verifies(db1, host, SECOND) for host in hosts.poolers)
    assert writer.written and not writer.errors


def test_renewal_keeps_the_names(hosts):
    db1 = hosts.data[0]
    renewing = (db1, hosts.data[3], hosts.pooler)
    ends = {}
    for host in renewing:
        certificate = sign(db1, shell(host, f"cat {CONFIG_DIR}/server.crt"), 600, owner=host)
        ends[host] = end_of(host, certificate)
        install(host, "server.crt", certificate)
    for host in renewing:
        wait_until("the renewal", 60, lambda: end_of(host) != ends[host])
        names = shell(host, f"openssl x509 -in {CONFIG_DIR}/server.crt -noout -ext subjectAltName")
        assert f"DNS:{SERVICE}," in names and f"DNS:{dns_name(host)}," in names


def test_hosts_that_were_down_catch_up(hosts):
    db1, *_, absent = by_rank(hosts.data)
    for host in (absent, hosts.pooler):
        host.power_off()
    partial = change(db1, "add", SECOND, "--timeout", 20, code=6)
    assert (partial["changed"], partial["pending"]) == (True, [absent.name, hosts.pooler.name])
    for host in (absent, hosts.pooler):
        reboot(host)
        wait_until("the new name", 60, lambda: verifies(db1, host, SECOND))


def test_the_cluster_does_not_depend_on_dns(hosts):
    resolve(hosts.all, *(f"{hosts.spare.address} {dns_name(host)}" for host in hosts.data[:2]))
    lost, other, *_ = by_rank(hosts.data)
    lost.power_off()
    write(other)
    reboot(lost)
    assert other.pgdba("cluster", "rotate-passwords", "--superuser", "change", "--yes", "-o", "json", seconds=200).json()["pending"] == []
    assert change(other, "remove", SECOND)["pending"] == []
    assert other.pgdba("psql", "--", "-XAtc", "select 1").out == "1\n"
    other.pgdba("status", "--check")
    resolve(hosts.all, *records(hosts.all))


def test_a_server_changes_its_address_and_its_name(hosts):
    db1, db2, _, db4 = hosts.data
    db4.power_off()
    db4.address = "10.77.0.99"
    db4.boot()
    assert "but this machine has 10.77.0.99" in db4.pgdba("node", "set-address", "--yes", code=2).err
    resolve(hosts.all, *records(hosts.all), f"{db4.address} new.example.test")
    db4.pgdba("node", "set-address", "--yes", seconds=200)
    assert listed(db1)["db4"]["address"] == db4.address and verifies(db1, db4, dns_name(db4)) and verifies(db1, db4, SERVICE)
    db4.pgdba("node", "set-address", "--address", "new.example.test", "--yes", seconds=200)
    assert [verifies(db1, db4, name) for name in ("new.example.test", dns_name(db4), SERVICE)] == [True, False, True]
    db2.pgdba("node", "set-address", "--address", db2.address, "--yes", seconds=200)
    assert listed(db1)["db2"]["dns_name"] is None and not verifies(db1, db2, dns_name(db2))


def test_recovery_commands_keep_the_latest_names(hosts):
    """etcd is rebuilt on the server that missed the last change."""
    db1, *others, stale = by_rank(hosts.data)
    stale.pgdba("stop", "keeper")
    assert change(db1, "add", SECOND, "--timeout", 20, code=6)["pending"] == [stale.name]
    for server in hosts.data:
        server.pgdba("stop", "etcd")
        shell(server, f"rm -r {STATE}/etcd")
    for server in hosts.data:
        server.pgdba("node", "start", "--timeout", 1, code=4)
    assert service_names(stale) == [SERVICE]
    stale.pgdba("node", "rebuild-etcd", "--yes", seconds=300)
    for host in hosts.poolers:
        wait_until("the latest names", 60, lambda: verifies(db1, host, SECOND))

    survivor, *lost = hosts.data
    for server in lost:
        server.power_off()
    survivor.pgdba("node", "recover", "--yes", seconds=200)
    assert change(survivor, "add", SECOND)["changed"] is False
    assert all(verifies(survivor, survivor, name) for name in (SERVICE, SECOND, dns_name(survivor)))


def test_a_second_site_has_its_own_names_on_ipv6(program):
    with Sites() as sites:
        sites.create_first(1, subnet=IPV6)
        first, second = sites.first.db1, sites.second.db1
        resolve([second], *records([second]))
        assert change(first, "add", SERVICE)["changed"]
        second.pgdba("node", "create", "--standby-of", sites.token, "--address", dns_name(second), "--service-name", SECOND, seconds=360)
        sites.wait_healthy()
        assert [verifies(second, second, name) for name in (dns_name(second), SECOND, SERVICE)] == [True, True, False]
