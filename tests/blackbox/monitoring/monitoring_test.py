"""Prometheus beside a real cluster: each query of rules and dashboards has an answer, and each alarm fires by its fault and ends after it."""
import json
import os
import shutil
import signal
import subprocess
import time

import pytest
import yaml

from harness import ports, processes
from harness.client import Session, ask
from harness.journal import CheckedThread
from harness.lone import Lone
from harness.prometheus import FILES, Prometheus, as_question, queries_of, rules
from harness.servers import Server
from harness.tree import ROOT
from harness.waiting import wait_until

JOBS = {"pgdba": ["pg-primary", "pg-replica-1", "pg-replica-2"], "postgres": ["pg-primary", "pg-replica-1", "pg-replica-2"],
        "etcd": ["etcd1", "etcd2", "etcd3"], "pooler": ["pooler"]}
DASHBOARDS = sorted((FILES / "dashboards").glob("*.json"))
NO_TLS = "pgdba_certificate_end_time"  # a cluster of `up` has no certificate
NO_BACKUPS = {"PgdbaArchiveGap", "PgdbaBackupDamaged", "PgdbaDrillFailed"}  # their metrics exist only while backups are enabled
NO_CONDITIONS = {"PgdbaPaused", "PgdbaProblem"}  # a healthy cluster has no such series; conditions_test.py reads them


def promtool(*arguments):
    done = subprocess.run(["promtool", *map(str, arguments)], capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stdout + done.stderr


def watch(cluster, *more):
    """`up --monitoring`, and what it has started."""
    cluster.up("--monitoring", *more)
    with open(os.path.join(cluster.data_dir, "cluster.json")) as file:
        return Prometheus(json.load(file)["monitoring"]["prometheus_port"])


def test_prometheus_takes_the_files_and_rules_do_what_they_say():
    promtool("check", "config", FILES / "prometheus.yml")
    promtool("check", "rules", FILES / "rules.yml")
    promtool("test", "rules", os.path.join(ROOT, "tests", "monitoring", "alarms.yml"))


def test_dashboards_have_the_form_of_grafanas():
    assert len(DASHBOARDS) == 2
    for path in DASHBOARDS:
        dashboard = json.loads(path.read_text())
        ids = [panel["id"] for panel in dashboard["panels"]]
        assert len(set(ids)) == len(ids) and dashboard["uid"] and dashboard["schemaVersion"] >= 36
        taken = set()
        for panel in dashboard["panels"]:
            place = panel["gridPos"]
            cells = {(x, y) for x in range(place["x"], place["x"] + place["w"]) for y in range(place["y"], place["y"] + place["h"])}
            assert not cells & taken and max(x for x, _ in cells) < 24, f"{path.name}: {panel['title']} lies over another panel"
            taken |= cells


def test_each_query_has_an_answer_and_down_leaves_nothing(make_cluster):
    cluster = make_cluster()
    cluster.up()
    client = Session(cluster.pooled().conninfo(), 10)
    prometheus = watch(cluster)
    assert client.query("select 1", 10).value == "1", "it is added while the cluster runs, and no client of the pooler notices"
    client.close()
    wanted = {(job, member): True for job, members in JOBS.items() for member in members}
    wait_until("everybody is measured", 60, lambda: prometheus.targets() == wanted)
    for node in cluster.nodes.values():
        with open(f"{node.data}.pgdba/last_backup", "w"):
            pass
    questions = {f"{name}: {rule['expr']}": as_question(rule["expr"]) for name, rule in rules().items()
                 if NO_TLS not in rule["expr"] and name not in NO_BACKUPS | NO_CONDITIONS and not name.startswith("PgdbaSite")}  # `up` has one site
    for path in DASHBOARDS:
        for query in queries_of(json.loads(path.read_text())):
            questions[f"{path.name}: {query}"] = as_question(query.replace("$cluster", cluster.name).replace("$__rate_interval", "1m"))

    def all_answered():
        for name in [name for name, question in questions.items() if prometheus.ask(question)]:
            del questions[name]
        assert not questions, f"no value: {list(questions)}"
        return True
    assert len(questions) > 45
    wait_until("each query has an answer", 60, all_answered)
    assert prometheus.firing() <= {"PgdbaDiskFull"}, "an alarm without a fault"  # the disk is the machine's
    cluster.down()
    assert processes.below(cluster.data_dir) == []
    taken = [port for port in [int(prometheus.url.rsplit(":", 1)[1])] if not ports.is_free(port)]
    assert taken == []
    cluster.purge()


# Each alarm by its fault. The rules wait up to a minute, and so do these tests.

TIMEOUT = 180


def fires(prometheus, *names):
    for name in names:
        wait_until(f"{name} fires", TIMEOUT, lambda: name in prometheus.firing(), every=1)


def ends(prometheus, *names):
    for name in names:
        wait_until(f"{name} ends", TIMEOUT, lambda: name not in prometheus.firing(), every=1)


@pytest.fixture(scope="module")
def watched(_shared):
    """The file's shared cluster with Prometheus."""
    return watch(_shared.get())


@pytest.mark.timeout(1500)
def test_alarms_when_somebody_is_down(watched, cluster):
    for name in ("exporter-pg-replica-2", "pooler", "pg-replica-1"):
        cluster.act("stop", name)
    fires(watched, "PgdbaPoolerDown", "PgdbaExporterDown", "PgdbaMemberDown")
    cluster.run("start", "--name", cluster.name)
    ends(watched, "PgdbaPoolerDown", "PgdbaExporterDown", "PgdbaMemberDown")
    for name in ("etcd1", "etcd2"):
        cluster.act("stop", name)
    fires(watched, "PgdbaEtcdLost", "PgdbaNoPrimary", "PgdbaEtcdMemberDown")
    cluster.run("start", "--name", cluster.name, "--no-wait")
    ends(watched, "PgdbaEtcdLost", "PgdbaNoPrimary", "PgdbaEtcdMemberDown")


@pytest.mark.timeout(1500)
def test_alarms_when_replicas_do_not_follow(watched, cluster):
    leader, replica = cluster.primary(), cluster.replicas()[0]
    replica.sql("select pg_wal_replay_pause()")
    leader.sql("create table much as select repeat('x', 1000) as x from generate_series(1, 100000)", 60)
    fires(watched, "PgdbaReplicaBehind")
    replica.sql("select pg_wal_replay_resume()")
    ends(watched, "PgdbaReplicaBehind")
    # A suspended startup process requests no new WAL receiver.
    startups = [processes.read(int(node.sql("select pid from pg_stat_activity where backend_type = 'startup'")[0])) for node in cluster.replicas()]
    try:
        for startup in startups:
            startup.send(signal.SIGSTOP)
        leader.sql("select pg_terminate_backend(pid) from pg_stat_replication")
        fires(watched, "PgdbaReplicaNotStreaming", "PgdbaNoSyncStandby")
    finally:
        for startup in startups:
            startup.send(signal.SIGCONT)
    ends(watched, "PgdbaReplicaNotStreaming", "PgdbaNoSyncStandby")


@pytest.mark.timeout(600)
def test_alarms_when_wal_does_not_move(watched, cluster):
    receivers = [processes.read(int(node.sql("select pid from pg_stat_wal_receiver")[0])) for node in cluster.replicas()]
    commit = CheckedThread(cluster.primary().sql, "create table waits ()", TIMEOUT)
    try:
        for receiver in receivers:
            receiver.send(signal.SIGSTOP)
        commit.start()
        fires(watched, "PgdbaCommitsWaiting", "PgdbaReplicaStalled")
    finally:
        for receiver in receivers:
            receiver.send(signal.SIGCONT)
        commit.join()
    ends(watched, "PgdbaCommitsWaiting", "PgdbaReplicaStalled")
    cluster.wait_healthy()


@pytest.mark.timeout(1500)
def test_alarms_about_wal_and_backups(watched, cluster):
    leader = cluster.primary()

    def write_segments(count):
        for _ in range(count):
            leader.sql("select pg_logical_emit_message(false, 'pgdba.test', '')", 60)
            leader.sql("select pg_switch_wal()", 60)
    leader.sql("select pg_create_physical_replication_slot('forgotten', true)")
    write_segments(36)
    for node in cluster.nodes.values():
        path = f"{node.data}.pgdba/last_backup"
        with open(path, "w"):
            pass
        os.utime(path, (time.time() - 3 * 86400,) * 2)
    fires(watched, "PgdbaSlotHoldsWal", "PgdbaBackupOld")
    write_segments(40)  # more than max_slot_wal_keep_size
    leader.sql("checkpoint", 60)
    fires(watched, "PgdbaSlotLost")
    leader.sql("select pg_drop_replication_slot('forgotten')")
    os.utime(f"{leader.data}.pgdba/last_backup")
    ends(watched, "PgdbaSlotHoldsWal", "PgdbaSlotLost", "PgdbaBackupOld")

    def archive_by(command):
        cluster.run("cluster", "config", "set", "--name", cluster.name, "--yes", "postgresql.parameters.archive_mode=on",
                    f"postgresql.parameters.archive_command={command}")
    archive_by("false")
    cluster.run("cluster", "restart", "--name", cluster.name, "--pending", "--yes", seconds=180)
    leader = cluster.primary()
    write_segments(1)
    fires(watched, "PgdbaArchiveFails")
    archive_by("true")
    ends(watched, "PgdbaArchiveFails")


@pytest.mark.timeout(600)
def test_alarms_about_connections(watched, cluster):
    pooled, direct = cluster.pooled("postgres").conninfo(read_write=True), cluster.endpoints.conninfo([cluster.primary().port])
    sessions = []
    waiting = None
    try:
        for number in range(20 + 64):  # default_pool_size, and others up to four fifths of max_connections
            sessions.append(Session(pooled if number < 20 else direct, 10))
            assert [sessions[-1].query(sql, 30).outcome for sql in ("begin", "select 1")] == ["ok", "ok"]
        waiting = CheckedThread(ask, pooled, "select 1", TIMEOUT)
        waiting.start()
        fires(watched, "PgdbaPoolerQueue", "PgdbaConnectionsFull")
    finally:
        for session in sessions:
            session.close()
        if waiting:
            waiting.join()
    ends(watched, "PgdbaPoolerQueue", "PgdbaConnectionsFull")


class Certified(Lone):
    """One agent whose REST API has a certificate, and a Prometheus of the user's own that asks it."""

    def certify(self, days):
        for name in ("key", "crt"):
            with open(os.path.join(self.directory, f"rest.{name}"), "a") as file:
                os.chmod(file.name, 0o644)
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=localhost",
                        "-addext", "subjectAltName=IP:127.0.0.1", "-days", str(days), "-keyout", f"{self.directory}/rest.key", "-out",
                        f"{self.directory}/rest.crt"], check=True, capture_output=True)

    def configure(self, **bootstrap):
        super().configure(**bootstrap)
        path = os.path.join(self.directory, "one.yml")
        with open(path) as file:
            config = yaml.safe_load(file)
        config["restapi"] |= {"certfile": f"{self.directory}/rest.crt", "keyfile": f"{self.directory}/rest.key"}
        with open(path, "w") as file:
            yaml.safe_dump(config, file)

    def prometheus(self):
        """With the files as the manual has them, but for the targets and the certificate."""
        own = os.path.join(self.directory, "monitoring")
        shutil.copytree(FILES, own)
        with open(os.path.join(own, "prometheus.yml")) as file:
            config = yaml.safe_load(file)
        config["scrape_configs"][0] |= {"scheme": "https", "tls_config": {"ca_file": f"{self.directory}/rest.crt"}}
        with open(os.path.join(own, "prometheus.yml"), "w") as file:
            yaml.safe_dump(config, file)
        for name in ("pooler", "postgres", "etcd"):
            os.remove(os.path.join(own, "targets", f"{name}.yml"))
        with open(os.path.join(own, "targets", "pgdba.yml"), "w") as file:
            yaml.safe_dump([{"targets": [f"127.0.0.1:{self.rest}"], "labels": {"cluster": "lone", "member": "one"}}], file)
        [port] = ports.free_ports(1)
        server = Server("prometheus", ["prometheus", f"--config.file={own}/prometheus.yml", f"--storage.tsdb.path={own}/data",
                                       f"--web.listen-address=127.0.0.1:{port}"], os.path.join(self.directory, "prometheus.log"))
        return server, Prometheus(port)


@pytest.mark.timeout(900)
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root to mount a file system")
def test_alarms_about_a_disk_and_a_certificate(program, folder):
    disk = os.path.join(folder, "disk")
    os.makedirs(disk)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=400m,mode=0777", "pgdba-test", disk], check=True)
    one = server = None
    try:
        one = Certified(folder, data=os.path.join(disk, "data"))
        one.certify(10)
        one.configure()
        one.agent.start()
        server, prometheus = one.prometheus()
        server.start()
        fires(prometheus, "PgdbaCertificateEnds")
        wait_until("initdb has finished", TIMEOUT, lambda: prometheus.ask("patroni_postgres_running == 1"), every=1)
        filler = os.path.join(disk, "filler")
        with open(filler, "wb") as file:
            space = os.statvfs(disk)
            os.posix_fallocate(file.fileno(), 0, (space.f_bavail - space.f_blocks // 20) * space.f_frsize)
        fires(prometheus, "PgdbaDiskFull")
        os.remove(filler)
        one.certify(90)
        os.kill(one.agent.pid, signal.SIGHUP)
        ends(prometheus, "PgdbaDiskFull")
        # Prometheus trusted the certificate before; it reads the new one by itself.
        ends(prometheus, "PgdbaCertificateEnds")
        assert prometheus.targets() == {("pgdba", "one"): True}
    finally:
        if server:
            server.stop()
        if one:
            one.close()
        subprocess.run(["umount", "-l", disk], check=True)
