"""`pgdba node monitoring` with a real Prometheus, and `pgdba app` with TLS. The hosts are two data servers, a witness and a pooler host."""
import contextlib
import os
import pathlib
import types

import pytest

from harness.lan import Server, Switch
from harness.manual import manual
from harness.nodes import CONFIG_DIR, Writer, create, install, join
from harness.prometheus import Prometheus, rules
from harness.releases import Servers, _network_of, supervised_pid
from harness.servers import Server as Process
from harness.waiting import stays, wait_until

pytestmark = [pytest.mark.timeout(900), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]
JOBS = ("pgdba", "pooler", "postgres", "etcd")
TARGETS = {(job, host) for job in JOBS for host in ("db1", "db2")} | {("etcd", "db3"), ("pooler", "db4")}
EXPORTER = "/usr/bin/prometheus-postgres-exporter"


def enable(server, *words, **options):
    return server.pgdba(*manual("sudo pgdba node monitoring enable").split()[2:], *words, seconds=120, **options)


def join_as(role, host, issuer):
    host.pgdba("node", "join", "--role", role, issuer.pgdba("node", "token", "--role", role).out.split()[-1], seconds=150)


@pytest.fixture(scope="module")
def hosts(program):
    with contextlib.ExitStack() as stack:
        switch = stack.enter_context(contextlib.closing(Switch()))
        db1, db2, witness, pooler, client = (stack.enter_context(contextlib.closing(Server(switch, number))) for number in range(1, 6))
        join(db2, create(db1, "--require-tls"))
        join_as("witness", witness, db1)
        join_as("pooler", pooler, db1)
        db1.psql("create table t (id int)")
        yield types.SimpleNamespace(db1=db1, db2=db2, witness=witness, pooler=pooler, client=client, all=(db1, db2, witness, pooler))


@contextlib.contextmanager
def running_on(host, *words):
    """A program in the host's network and file system."""
    process = Process(words[0], ["nsenter", f"--target={host.first}", "--net", "--mount", *words], os.path.join(host.base, "program.log")).start()
    try:
        yield
    finally:
        process.kill()
        print(process.tail(5))


@contextlib.contextmanager
def prometheus_for(server, config, targets):
    """Runs on another machine, which has only the two public files."""
    with contextlib.closing(Server(server.switch, 9, server.address.rpartition(".")[0])) as host:
        host.command("mkdir", "-p", CONFIG_DIR)
        for name in ("ca.crt", "alert-rules.yml"):
            install(host, name, server.command("runuser", "-u", "nobody", "cat", f"{CONFIG_DIR}/{name}").out)
        install(host, "prometheus.yml", config)
        with running_on(host, "prometheus", f"--config.file={CONFIG_DIR}/prometheus.yml", f"--storage.tsdb.path={host.base}/tsdb"), _network_of(host):
            prometheus = Prometheus(9090)
            wait_until("all targets are up", 90, lambda: prometheus.targets() == dict.fromkeys(targets, True), every=1)
            yield prometheus


def assert_no_alerts(prometheus):
    """Pending alerts count too."""
    def evaluated():
        return {rule["name"] for rule in prometheus.get("rules")["groups"][0]["rules"] if rule["health"] == "ok"}

    wait_until("all rules are evaluated", 60, lambda: evaluated() == set(rules()) and not prometheus.get("alerts")["alerts"], every=1)
    stays("no alert", 12, lambda: not prometheus.get("alerts")["alerts"], every=1)


def metrics_ports(host):
    return {line.split()[3].rpartition(":")[2] for line in host.command("ss", "-Hltn").out.splitlines()} & {"2381", "9127", "9187", "9188"}


def test_refusals_and_dry_run(hosts):
    assert "up --monitoring" in enable(hosts.client, code=3).err
    for host in (hosts.witness, hosts.pooler):
        assert "data server" in enable(host, code=3).err
    assert "pooler on db4" in enable(hosts.db1, "--dry-run", "-o", "json").json()["plan"]
    hosts.db1.pgdba("node", "monitoring", "config", code=1)
    hosts.db1.psql("create role pgdba_monitor login password 'of another exporter'")
    assert "--yes" in enable(hosts.db1, code=3).err
    hosts.db1.psql("drop role pgdba_monitor")
    assert not any(map(metrics_ports, hosts.all))


def test_app_works_from_another_machine(hosts):
    created = hosts.db2.pgdba(*manual("sudo pgdba app create shop").split()[2:], "--read-only", "-o", "json").json()
    certificate = pathlib.Path(hosts.client.home, "ca.crt")
    certificate.write_text(created["ca_certificate"])
    for role in created["roles"]:
        for url in (role["url"], role["replica_url"]):
            assert "verify-ca" in url
            hosts.client.command("env", f"PGPASSWORD={role['password']}", "psql", "-Xc", "select 1", url.replace(created["ca_file"], str(certificate)))
    print(hosts.db1.pgdba("app", "rotate", "shop", "--yes"))
    assert "data server" in hosts.pooler.pgdba("app", "list", code=3).err


def test_all_targets_are_up_without_an_alert_or_a_restart(hosts):
    def pids():
        return [supervised_pid(host, "etcd") for host in hosts.all[:3]] + [supervised_pid(host, "pooler") for host in (hosts.db1, hosts.pooler)]

    install(hosts.db1, "access.yml", "postgresql: {pg_hba: [hostssl shop all all scram-sha-256]}")
    hosts.db1.pgdba("cluster", "config", "set", "--file", f"{CONFIG_DIR}/access.yml", "--yes")
    before = pids()
    with Writer(hosts.db1) as writer:
        config = enable(hosts.db2).out
    assert writer.errors == [] and pids() == before
    assert hosts.pooler.pgdba("node", "monitoring", "config").out == config
    with prometheus_for(hosts.db1, config, TARGETS) as prometheus:
        assert_no_alerts(prometheus)
        assert len(prometheus.ask("etcd_server_has_leader == 1")) == 3
        assert len(prometheus.ask('pg_database_ids_age{datname="postgres"}')) == 2
        hosts.witness.pgdba("stop", "etcd", "--yes")
        wait_until("the etcd target is down", 60, lambda: not prometheus.targets()["etcd", "db3"], every=1)
        hosts.witness.pgdba("node", "start")


def test_only_metrics_are_served(hosts):
    enable(hosts.db1)
    curl = ("curl", "-sS", "--cacert", f"{CONFIG_DIR}/ca.crt")
    for path in ("2381/version", "9187/probe"):
        assert "only GET /metrics" in hosts.db1.command(*curl, f"https://{hosts.db2.address}:{path}").out
    assert "alert" in hosts.db1.command(*curl, "--tls-max", "1.2", "https://127.0.0.1:9188/metrics", code=35).err  # a refusal during the handshake


def test_exporters_follow_a_new_password_and_a_power_failure(hosts):
    enable(hosts.db1)
    hosts.db2.power_off()
    hosts.db1.psql("alter role pgdba_monitor password 'rotated'", seconds=90)
    hosts.db1.command("sh", "-c", f"echo rotated > {CONFIG_DIR}/secrets/monitor")
    hosts.db1.psql("select pg_terminate_backend(pid) from pg_stat_activity where usename = 'pgdba_monitor'")
    assert "on db2" in enable(hosts.db1, "--timeout", 1, code=6).err
    hosts.db2.boot()
    hosts.db2.pgdba("node", "start", seconds=120)
    enable(hosts.db1, "--timeout", 90)
    assert hosts.db2.command("cat", f"{CONFIG_DIR}/secrets/monitor").out == "rotated\n"


def test_disable_then_enable_with_obstacles(hosts):
    enable(hosts.db1)
    assert hosts.db1.pgdba("node", "monitoring", "disable", "-o", "json").json()["done"]
    assert not any(map(metrics_ports, hosts.all))
    hosts.db1.command("mount", "--bind", "/etc/passwd", EXPORTER)
    other = ("env", "DATA_SOURCE_NAME=host=/nonexistent", EXPORTER)
    with running_on(hosts.db2, *other), running_on(hosts.pooler, *other, "--web.listen-address=:9127"):
        wait_until("the ports are taken", 30, lambda: metrics_ports(hosts.db2) and metrics_ports(hosts.pooler))
        error = enable(hosts.db1, "--timeout", 20, "-o", "json", code=6).json()["error"]
        assert "apt-get install" in error and "systemctl disable" in error and "pooler on db4" in error, error
        hosts.pooler.pgdba("stop", "pooler")
        hosts.pooler.pgdba("node", "start")
    hosts.db1.command("umount", EXPORTER)
    enable(hosts.db1)


def test_a_new_server_is_monitored(hosts):
    enable(hosts.db1)
    join_as("data", hosts.client, hosts.db1)
    hosts.db1.psql("reload", "pgbouncer")  # the join has regenerated pooler.ini
    config = hosts.db1.pgdba("node", "monitoring", "config").out
    with prometheus_for(hosts.db1, config, TARGETS | {(job, "db5") for job in JOBS}) as prometheus:
        assert_no_alerts(prometheus)


def test_the_exporter_runs_in_the_keepers_systemd_unit(booted):
    with open(EXPORTER, "rb") as exporter:
        booted.command("sh", "-ec", f"cat > {EXPORTER}; chmod 755 {EXPORTER}", stdin=exporter)
    create(booted)
    enable(booted)
    booted.command("systemctl", "stop", "pgdba-prod-keeper")
    assert metrics_ports(booted) == {"9127"}
    booted.command("systemctl", "start", "pgdba-prod-keeper")
    enable(booted)


def test_a_cluster_that_was_created_without_monitoring_support(program):
    with Servers() as servers:
        servers.unpack(servers.release.original_archives())
        first = servers.start()
        with prometheus_for(first, enable(first).out, {(job, server.name) for job in JOBS for server in servers.all}) as prometheus:
            assert_no_alerts(prometheus)
        first.pgdba("app", "create", "shop", "--read-only")
