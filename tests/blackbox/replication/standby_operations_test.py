"""The pooler, status and commands in a standby cluster."""
import contextlib
import json
import os
import pathlib

import psycopg
import pytest

from harness import ports
from harness.agents import BIN, TRUST
from harness.data_loss import lose_disk, lose_etcd, missing
from harness.nodes import create, join, listed
from harness.patroni import PatroniCluster
from harness.pooler import Pooler, open_folder
from harness.servers import http
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(500)

ARCHIVE_ONLY = "standby_cluster.restore_command=/bin/false"


def command(cluster, line, code=0):
    result = cluster.run(*line.split(), "--name", cluster.name, code=code, seconds=180)
    return result.out + result.err


def configure(cluster, settings, code=0):
    return command(cluster, f"cluster config set {settings} --yes", code)


def healthy(cluster):
    def status():
        report = cluster.status(code=None)
        assert report["healthy"], report["problems"]
        return report
    return wait_until("the cluster is healthy", 90, status, every=0.3)


def connect(port, database="postgres", **more):
    return psycopg.connect(host="127.0.0.1", port=port, dbname=database, autocommit=True, **{"user": "reader", "password": "secret", **more})


def value(session, sql):
    return session.execute(sql).fetchone()[0]


def wait_served_by(server_port, pooler_ports, **login):
    def served(port):
        with connect(port, **login) as session:
            return value(session, "show port") == str(server_port)
    for port in pooler_ports:
        wait_until(f"the pooler on {port} leads to {server_port}", 90, lambda: served(port), every=0.2)


def assert_read_only(port, **login):
    with connect(port, **login) as session:
        with pytest.raises(psycopg.errors.ReadOnlySqlTransaction):
            session.execute("create temp table scratch ()")
        assert value(session, "select pg_is_in_recovery()")


@contextlib.contextmanager
def extra_pooler(users, **settings):
    with open_folder() as directory:
        pooler = Pooler(directory, {"postgres": "role=primary"}, users=users, pool_mode="transaction", **settings)
        try:
            yield pooler.start().port
        finally:
            print(pooler.tail(40))
            pooler.stop()


def metrics(node):
    text = http(f"http://127.0.0.1:{node.rest_port}/metrics")[1]
    return {line.split("{")[0]: float(line.split()[-1]) for line in text.splitlines() if not line.startswith("#")}


@pytest.fixture
def pair(make_cluster):
    cluster = make_cluster(nodes=2)
    cluster.up()
    for statement in ("create role reader login password 'secret'", "create table t as select 1 as n", "grant all on t to reader"):
        cluster.primary().sql(statement)
    return cluster


@pytest.fixture
def poolers(pair):
    """The ports of poolers that use cluster_dcs, cluster_api and cluster_agents."""
    urls = ",".join(f"http://127.0.0.1:{node.rest_port}" for node in pair.nodes.values())
    password = pathlib.Path(pair.data_dir, "secrets", "pooler").read_text().strip()
    users = f'"reader" "secret"\n"pgdba_pooler" "{password}"\n'
    with extra_pooler(users, cluster_api=urls) as api, extra_pooler(users, cluster_agents=urls, auth_user="pgdba_pooler") as agents:
        yield [pair.pooler_port, api, agents]


def test_poolers_serve_reads_from_demotion_to_promotion(pair, poolers):
    first, second = pair.nodes.values()
    assert "this demotes the cluster" in configure(pair, ARCHIVE_ONLY)
    assert healthy(pair)["standby_cluster"] == {"source": "archive"}
    wait_served_by(first.port, poolers, target_session_attrs="standby")
    for port in poolers:
        assert_read_only(port)
    with pytest.raises(psycopg.OperationalError, match="authentication failed"):
        connect(pair.pooler_port, password="wrong")

    with connect(pair.pooler_port) as main, connect(pair.pooler_port, "postgres_ro") as reader:
        assert value(reader, "show port") == str(second.port)
        for leader in (second, first):
            command(pair, f"cluster switchover --candidate {leader.name} --yes")
            wait_served_by(leader.port, poolers)
            assert value(main, "show port") == str(leader.port)
            assert value(reader, "select n from t") == 1
        pair.act("kill", first.name)
        assert value(main, "show port") == value(reader, "show port") == str(second.port)
        assert "this promotes the cluster" in configure(pair, "standby_cluster=null")
        wait_served_by(second.port, poolers, target_session_attrs="read-write")
        assert value(main, "insert into t values (2) returning n") == 2


def test_a_superseded_site_rejects_clients(pair, poolers):
    with connect(pair.pooler_port) as session:
        configure(pair, "pgdba_site.superseded=true")
        wait_until("a standby leader", 60, lambda: "standby_cluster" in pair.status(code=None))
        with pytest.raises(psycopg.OperationalError, match="the other site was promoted"):
            session.execute("select 1")
    for port, database in [(pair.pooler_port, "postgres_ro"), *((port, "postgres") for port in poolers)]:
        with pytest.raises(psycopg.OperationalError, match="the other site was promoted"):
            connect(port, database).execute("select 1")
    assert "pgdba cluster demote" in command(pair, "status --check", code=2)
    assert "pgdba cluster demote" in configure(pair, ARCHIVE_ONLY, code=3)
    configure(pair, f"pgdba_site=null {ARCHIVE_ONLY}")
    wait_served_by(pair[healthy(pair)["leader"]].port, poolers)


def start_remote_primary(servers, cluster):
    """Promotes a copy of the standby leader, without an agent. Returns its port."""
    servers.make("remote")
    data, port = servers.data("remote"), servers.ports.setdefault("remote", ports.free_ports(1)[0])
    leader = cluster[healthy(cluster)["leader"]]
    password = pathlib.Path(cluster.data_dir, "secrets", "replication").read_text().strip()
    servers.run(f"{BIN}/pg_basebackup", "-d", f"host=127.0.0.1 port={leader.port} user=replicator password={password}", "-D", data, "-c", "fast", "-N")
    names = ("max_connections", "max_worker_processes", "max_wal_senders", "max_prepared_transactions", "max_locks_per_transaction")
    limits = "".join(f"{name} = {leader.sql('show ' + name)[0]}\n" for name in names)
    servers.write(os.path.join(data, "postgresql.conf"), f"port = {port}\nunix_socket_directories = ''\nwal_keep_size = 256MB\n{limits}")
    servers.write(os.path.join(data, "pg_hba.conf"), "\n".join(TRUST))
    servers.start("remote")
    servers.run(f"{BIN}/pg_ctl", "-D", data, "promote")
    return port


def test_commands_in_a_standby_cluster(pair, site):
    for settings, message in [("standby_cluster.hosts=a", "did you mean host"), ("standby_cluster.port=none", "standby_cluster.port"),
                              (f"{ARCHIVE_ONLY} standby_cluster.recovery_min_apply_delay=soon", "must be a duration"),
                              (f"standby_cluster.host=127.0.0.1 standby_cluster.port={pair.primary().port}", "a member of this cluster")]:
        assert message in configure(pair, settings, code=3)
    command(pair, "app create shop")
    command(pair, f"backup enable --repo {site.make('repo')} --yes")
    first, [second] = pair.primary(), pair.replicas()
    configure(pair, f"{ARCHIVE_ONLY} synchronous_mode=true")
    port = start_remote_primary(site, pair)
    with connect(pair.pooler_port) as session, session.transaction():
        configure(pair, f"standby_cluster.host=127.0.0.1 standby_cluster.port={port} standby_cluster.restore_command=null")
        site.sql("remote", "update t set n = 2")
        wait_until("a transaction continues on the remote timeline", 60, lambda: value(session, "select n from t") == 2)
    assert all(member["lag_bytes"] is not None for member in healthy(pair)["members"])
    assert f"standby leader {first.name}, replicating from 127.0.0.1:{port}" in command(pair, "status")
    assert "synchronous" not in command(pair, "doctor")
    before = metrics(first)
    assert [before[name] for name in ("pgdba_writable", "pgdba_standby_cluster", "patroni_postgres_streaming")] == [0, 1, 1]

    for line in ("app create other", "app rotate shop --yes", "cluster rotate-passwords --yes", "cluster upgrade --to 18 --yes", "backup", "backup drill"):
        assert "in a standby cluster" in command(pair, line, code=3)
    assert "shop" in command(pair, "app list")
    command(pair, "backup list")
    command(pair, "top --once")
    command(pair, "cluster switchover --yes")
    for options, node in (([], second), (["--replica"], first)):
        assert pair.run("psql", "--name", pair.name, *options, "--", "-Atc", "show port").out.strip() == str(node.port)
    command(pair, f"cluster failover --candidate {first.name} --yes")
    assert f"{first.name} restarted" in command(pair, "cluster restart --role standby-leader --yes")
    assert "--force" in command(pair, f"cluster reinit {first.name} --yes", code=3)
    command(pair, f"cluster reinit {first.name} --force --yes")
    healthy(pair)
    assert metrics(first)["pgdba_unwritable_seconds_total"] == before["pgdba_unwritable_seconds_total"]

    pair.down()
    pair.up()
    assert_read_only(pair.pooler_port)
    healthy(pair)
    site.stop("remote")
    wait_until("the lost source is reported", 60, lambda: "receives no WAL" in command(pair, "status --check", code=None))
    command(pair, "status --check", code=1)
    assert_read_only(pair.pooler_port)


def test_recover_after_the_loss_of_etcd_keeps_a_standby_cluster(pair):
    configure(pair, ARCHIVE_ONLY)
    healthy(pair)
    pair.down()
    lose_etcd(pair)
    lose_disk(pair["pg-primary"])
    pair.up("--timeout", 12, code=4)
    wait_until("status names the missing member", 60, lambda: missing(pair) == "pg-primary (without data)")
    command(pair, "cluster recover --yes")
    assert healthy(pair)["standby_cluster"] == {"source": "archive"}
    assert_read_only(pair.pooler_port)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")
def test_servers_join_and_start_in_a_standby_cluster(servers):
    db1, db2 = servers(2)
    token = create(db1)
    db1.pgdba("cluster", "config", "set", ARCHIVE_ONLY, "--yes")
    join(db2, token)
    assert [server["postgresql"] for server in listed(db1).values()] == ["standby leader", "streaming"]
    assert "a read through this server's pooler succeeded" in db2.pgdba("node", "start").err
    db2.pgdba("cluster", "switchover", "--yes")
    assert db1.pgdba("psql", "--", "-Atc", "select inet_server_addr()").out.strip() == db2.address


def test_patroni_standby_leader_is_followed(make_cluster, tree13):
    cli = make_cluster()
    with open_folder() as directory, PatroniCluster(directory, tree13, nodes=2, timings=(20, 2, 5), offset=cli.offset) as patroni:
        urls = ",".join(f"http://127.0.0.1:{port}" for port in patroni.rest_ports)
        users, etcd = f'"postgres" "{patroni.password}"\n', "etcd://" + ",".join(patroni.etcd.endpoints)

        def run(*arguments, code=0):
            return cli.run("cluster", *arguments, "--patroni-url", urls, seconds=180, code=code).out

        def leader_port():
            wait_until("the cluster is healthy", 90, lambda: json.loads(run("status", "-o", "json", code=None))["healthy"], every=0.5)
            return next(member["port"] for member in patroni.view()["members"] if "leader" in member["role"])

        with extra_pooler(users, cluster_api=urls) as api, extra_pooler(users, cluster_dcs=etcd, cluster_scope=patroni.scope) as dcs:
            for step in (("config", "set", ARCHIVE_ONLY), ("switchover",)):
                run(*step, "--yes")
                wait_served_by(leader_port(), (api, dcs), user="postgres", target_session_attrs="standby")
                for port in (api, dcs):
                    assert_read_only(port, user="postgres")
            run("config", "set", "standby_cluster=null", "--yes")
            wait_served_by(leader_port(), (api, dcs), user="postgres", target_session_attrs="read-write")
