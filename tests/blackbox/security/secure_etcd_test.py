"""Any local user could write the configuration of a restored cluster, or of one from `up`, through its etcd."""
import http.client
import json
import os
import pathlib
import shutil
import ssl
import subprocess
import tarfile

import pytest

from harness import ports, processes
from harness.backups import Restored, backup, enable
from harness.prometheus import Prometheus
from harness.waiting import wait_until


def stored(directory):
    return json.loads(pathlib.Path(directory, "cluster.json").read_text())


def responds(port, context=None):
    connection = http.client.HTTPSConnection("127.0.0.1", port, timeout=20, context=context) if context else http.client.HTTPConnection("127.0.0.1", port, 20)
    try:
        connection.request("GET", "/version")
        return connection.getresponse().status == 200
    except (OSError, http.client.HTTPException):
        return False
    finally:
        connection.close()


def shell(cluster, command, name=None):
    script = f'eval "$({cluster.program} env --name {name or cluster.name})"; {command}'
    done = subprocess.run(["sh", "-ec", script], capture_output=True, text=True, timeout=60, env=cluster.environment())
    assert done.returncode == 0, done
    return done.stdout


def assert_protected(cluster, directory=None):
    directory = directory or cluster.data_dir
    anonymous, owner = (ssl.create_default_context(cafile=f"{directory}/tls/etcd-ca.crt") for _ in range(2))
    owner.load_cert_chain(f"{directory}/tls/etcd.crt", f"{directory}/tls/etcd.key")
    assert os.stat(f"{directory}/tls/etcd.key").st_mode & 0o077 == 0
    for member in stored(directory)["etcd"]:
        for port in (member["client_port"], member["peer_port"]):
            assert (responds(port, owner), responds(port, anonymous), responds(port)) == (True, False, False), (member, port)
    assert shell(cluster, "etcdctl member list", stored(directory)["name"]).count("https://") == 6


def etcd_findings(cluster):
    return [each for each in cluster.run("doctor", "--json", code=None).json()["findings"] if each["check"] == "etcd" and "pgdba up" in each["command"]]


def with_table(make_cluster, *options, **properties):
    cluster = make_cluster(**properties)
    cluster.up(*options)
    cluster.primary().sql("create table kept as select 42 as id")
    return cluster


def unprotected(make_cluster, *options, **properties):
    """A running cluster as release 1.0.0 created it. etcd's data is replaced, because it contains the URLs of the peers."""
    cluster = with_table(make_cluster, *options, **properties)
    cluster.down()
    state = stored(cluster.data_dir)
    del state["secure_etcd"]
    for member in state["etcd"]:
        del member["peer_tls"]
        shutil.rmtree(f"{cluster.data_dir}/{member['name']}/data")
    pathlib.Path(cluster.data_dir, "cluster.json").write_text(json.dumps(state))
    tls = pathlib.Path(cluster.data_dir, "tls")
    shutil.rmtree(tls)
    tls.touch()  # no certificate can be created
    started = cluster.up()
    tls.unlink()
    assert "with etcd unprotected" in started.err and "other users of this machine can write to etcd" in started.err
    assert_serves(cluster)
    return cluster


def assert_serves(cluster):
    assert shell(cluster, 'psql "$PGDBA_POOLER_URL" -XqAtc "update kept set id = id returning id"') == "42\n"


def test_new_cluster_is_protected(make_cluster):
    cluster = with_table(make_cluster, nodes=1)
    assert_protected(cluster)
    assert etcd_findings(cluster) == []


def test_stopped_cluster_is_converted(make_cluster):
    cluster = unprotected(make_cluster, nodes=1)
    cluster.etcdctl("put", "/own", "value")
    cluster.down()
    assert "converting etcd to TLS" in cluster.up().err
    assert_protected(cluster)
    assert_serves(cluster)
    assert shell(cluster, "etcdctl get /own --print-value-only") == "value\n"


def test_running_cluster_is_converted_and_stays_protected(make_cluster):
    cluster = unprotected(make_cluster, nodes=1, name="local-ha")
    assert "nothing was changed" in cluster.up().err and len(etcd_findings(cluster)) == 1
    assert "ETCDCTL" not in cluster.run("env").out
    assert "convert" in cluster.run("up", "--secure-etcd", "--dry-run").out
    cluster.etcdctl("put", "/own", "value")

    cluster.run("up", "--secure-etcd", seconds=200)
    assert_protected(cluster)
    assert_serves(cluster)
    assert shell(cluster, "etcdctl get /own --print-value-only") == "value\n"
    assert "Leader" in shell(cluster, "patronictl list")
    cluster.run("cluster", "config", "set", "postgresql.parameters.work_mem=5MB", "--yes")
    assert "5MB" in shell(cluster, "patronictl show-config")
    assert etcd_findings(cluster) == []
    assert "nothing was changed" in cluster.up("--secure-etcd").err

    cluster.run("report", "--output", f"{cluster.base}/report.tar.gz")
    key = pathlib.Path(cluster.data_dir, "tls/etcd.key").read_bytes().splitlines()[2]
    with tarfile.open(f"{cluster.base}/report.tar.gz") as report:
        assert not any(key in report.extractfile(entry).read() for entry in report if entry.isfile())

    cluster.down()
    cluster.data_dir = shutil.move(cluster.data_dir, f"{cluster.base}/moved")
    os.chmod(cluster.base, 0o1777)  # the socket directory keeps its path and is created again
    assert "--secure-etcd" not in cluster.up().err
    assert_protected(cluster)
    assert_serves(cluster)
    cluster.purge()


def test_restored_cluster_is_protected(make_cluster):
    cluster = with_table(make_cluster, nodes=1)
    enable(cluster)
    with Restored(cluster, "--to", "latest") as restored:
        assert_protected(cluster, restored.directory)
        assert pathlib.Path(restored.directory, "log/supervisor.log").read_text().count("started etcd") == 3, "etcd used TLS from its first start"
        assert restored.sql("table kept")[0] == "42"


def test_option_is_refused_for_containers(make_cluster):
    assert "docker-compose.yml configures its etcd" in make_cluster().run("up", "--docker", "--secure-etcd", code=2).err


class TestLong:
    @pytest.mark.parametrize("kill_etcd", [False, True])
    def test_conversion_survives_a_kill_at_each_step(self, make_cluster, kill_etcd):
        cluster = unprotected(make_cluster, nodes=2)
        cluster.etcdctl("put", "/own", "value")
        cluster.down()
        root = pathlib.Path(cluster.data_dir)

        def kill_services():
            running = processes.below(cluster.data_dir)
            for process in running:
                process.send(9)
            return not running and all(ports.is_free(member[port]) for member in stored(root)["etcd"] for port in ("client_port", "peer_port"))

        def interrupt(reached, *options):
            with cluster.popen("up", "--name", cluster.name, *options) as command:
                try:
                    wait_until("the conversion reaches the step", 100, reached, every=0.001)
                finally:
                    command.kill()
            if kill_etcd:
                wait_until("etcd has exited", 60, kill_services)

        interrupt(cluster.etcds, "--secure-etcd")
        interrupt(lambda: stored(root).get("secure_etcd"), "--secure-etcd")
        for index in range(3):
            assert any("conversion of etcd to TLS is incomplete" in problem for problem in cluster.status(code=None)["problems"])
            interrupt(lambda: stored(root)["etcd"][index].get("peer_tls"))
        cluster.up()
        assert_protected(cluster)
        assert_serves(cluster)
        assert shell(cluster, "etcdctl get /own --print-value-only") == "value\n"

    @pytest.mark.parametrize("recorded", [0, 2])
    def test_conversion_repeats_a_step_that_was_not_recorded(self, make_cluster, recorded):
        cluster = unprotected(make_cluster, nodes=1)
        with cluster.popen("up", "--name", cluster.name, "--secure-etcd") as command:
            wait_until("the peer URL is changed", 100, lambda: stored(cluster.data_dir)["etcd"][recorded].get("peer_tls"), every=0.001)
            command.kill()
        state = stored(cluster.data_dir)
        del [member for member in state["etcd"] if "peer_tls" in member][-1]["peer_tls"]
        pathlib.Path(cluster.data_dir, "cluster.json").write_text(json.dumps(state))
        cluster.up()
        assert_protected(cluster)
        assert_serves(cluster)

    def test_conversion_is_not_started_with_a_broken_member(self, make_cluster):
        cluster = unprotected(make_cluster, nodes=1)
        cluster.act("stop", "etcd3")
        os.chmod(f"{cluster.data_dir}/etcd3/data", 0)
        postmaster = cluster.primary().postmaster()
        refused = cluster.up("--secure-etcd", "--timeout", 3, code=None)
        os.chmod(f"{cluster.data_dir}/etcd3/data", 0o700)
        assert refused.code == 4 and "was not started: etcd3 is unavailable" in refused.err, refused
        assert "secure_etcd" not in stored(cluster.data_dir) and processes.read(postmaster.pid)
        assert_serves(cluster)

        cluster.down()
        os.chmod(f"{cluster.data_dir}/etcd3/data", 0)
        started = cluster.up("--timeout", 10, code=None)
        os.chmod(f"{cluster.data_dir}/etcd3/data", 0o700)
        assert "with etcd unprotected" in started.err and "secure_etcd" not in stored(cluster.data_dir), started
        wait_until("a primary", 60, cluster.primaries)
        cluster.up()
        assert_serves(cluster)

    def test_certificate_is_replaced_before_expiry_and_after_loss(self, make_cluster):
        cluster = with_table(make_cluster, nodes=1)
        tls = pathlib.Path(cluster.data_dir, "tls")
        subprocess.run(["openssl", "x509", "-in", tls / "etcd.crt", "-checkend", str(3600 * 86400)], check=True)
        cluster.down()
        subprocess.run(["openssl", "req", "-x509", "-key", tls / "etcd.key", "-subj", "/CN=etcd", "-days", "30", "-out", tls / "etcd.crt"], check=True)
        assert [(each["urgency"], each["text"]) for each in etcd_findings(cluster)] == [("soon", "the certificate of etcd expires in 29 days")]
        cluster.up()
        assert etcd_findings(cluster) == []
        shutil.rmtree(tls)
        assert "unreadable" in etcd_findings(cluster)[0]["text"]
        cluster.up()
        assert_protected(cluster)
        assert_serves(cluster)

    def test_commands_work_on_a_protected_cluster(self, make_cluster):
        cluster = unprotected(make_cluster, "--monitoring")
        cluster.up("--secure-etcd")
        prometheus = Prometheus(stored(cluster.data_dir)["monitoring"]["prometheus_port"])
        wait_until("Prometheus scrapes etcd", 60, lambda: all(prometheus.targets().get(("etcd", f"etcd{number}")) for number in (1, 2, 3)))
        for target in ("etcd-leader", "primary"):
            cluster.act("kill", target, wait=True)
            assert_serves(cluster)
            cluster.up()
        enable(cluster)
        backup(cluster, "drill")
        cluster.run("restore", "--to", "latest", "--in-place", "--confirm", cluster.name, seconds=200)
        cluster.wait_healthy()

        cluster.down()
        for pattern in ("etcd?/data", "pg-primary/data*"):
            for directory in pathlib.Path(cluster.data_dir).glob(pattern):
                shutil.rmtree(directory)
        cluster.up("--timeout", 12, code=4)
        wait_until("recovery is possible", 60, lambda: "would make" in cluster.run("cluster", "recover", "--dry-run", code=None).out)
        cluster.run("cluster", "recover", "--yes")
        cluster.wait_healthy()
        assert_protected(cluster)
        assert_serves(cluster)
