"""`status` reports executables that were replaced on disk, and `cluster restart --pending` applies them under load."""
import contextlib
import lzma
import os
import pathlib
import platform
import re
import shutil
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from harness import processes, releases
from harness.cluster import PROGRAM
from harness.nodes import FOLDER, create, join, three
from harness.releases import executables, file_identity, write_load
from harness.traffic import traffic
from harness.updates import apply_updates, outdated, postgres_bin_dir, replace_program, update_pgdba, update_postgres
from harness.upgrades import programs
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(1800)
RESTART = ("cluster", "restart", "--pending", "--yes")


def install(cluster, source, mode="755"):
    """Root's directory is not accessible to the cluster's user."""
    os.makedirs(f"{cluster.base}/bin", 0o755 if cluster.user else 0o700, exist_ok=True)
    cluster.program = f"{cluster.base}/bin/pgdba"
    subprocess.run(["install", "-m", mode, source, cluster.program], check=True)


def postmasters(cluster):
    return [node.postmaster().pid for node in cluster.nodes.values()]


def status_of(server):
    return server.pgdba("status", "-o", "json").json()


@contextlib.contextmanager
def read_load(conninfo):
    def read():
        with psycopg.connect(conninfo, autocommit=True) as connection:
            while not finished.is_set():
                connection.execute("select pg_sleep(0.02), count(*) from t")

    finished = threading.Event()
    with ThreadPoolExecutor() as threads:
        readers = [threads.submit(read) for _ in range(4)]
        try:
            yield
        finally:
            finished.set()
    for reader in readers:
        reader.result()


def assert_no_client_error(journal):
    written = journal.count("ok")
    wait_until("more writes", 60, lambda: journal.count("ok") > written + 20)
    journal.stop()
    assert [write for write in journal.snapshot() if write.outcome != "ok"] == [] and journal.refusals == 0
    journal.verify(60).check(at_least=20)


@pytest.mark.parametrize("owner, mode", [("nobody", "755"), (None, "755"), (None, "700")], ids=["user", "root", "copied executable"])
def test_up_cluster(make_cluster, owner, mode):
    cluster = make_cluster(user=owner)
    install(cluster, PROGRAM, mode)
    cluster.up()
    cluster.wait_healthy()
    before, old_pooler = postmasters(cluster), cluster.pooler()
    assert not cluster.status()["updates"]["pending"]
    with traffic(cluster, "update", writers=4) as journal:
        install(cluster, PROGRAM, mode)
        assert "would restart with the installed pgdba: the pooler" in cluster.run(*RESTART, "--dry-run", "-o", "json").json()["plan"]
        assert outdated(cluster.status()) == {(None, "pooler"), (None, "supervisor"), *((name, "agent") for name in cluster.nodes)}
        with cluster.popen(*RESTART) as interrupted:
            next(line for line in interrupted.stderr if "runs the installed pgdba" in line)
            interrupted.kill()
        print(cluster.run(*RESTART, seconds=200).err)
        assert postmasters(cluster) == before and not outdated(cluster.status())
        assert f"previous process {old_pooler.pid} " in cluster.run("status").out
        cluster.run("cluster", "switchover", "--yes")
    assert not journal.errors() and journal.refusals == 0
    wait_until("the old pooler exits", 30, lambda: not old_pooler.alive())
    installed = file_identity(cluster.program if mode == "755" else f"{cluster.data_dir}/pgdba")
    for process in (cluster.pooler(), cluster.supervisor(), *(node.agent() for node in cluster.nodes.values())):
        assert file_identity(f"/proc/{process.pid}/exe") == installed
    pooler = cluster.status()["pooler"]
    assert pooler["restarts"] == 0
    processes.read(pooler["pid"]).kill()
    wait_until("the supervisor restarts the new pooler", 30, lambda: cluster.status()["pooler"]["pid"] not in (None, pooler["pid"]))
    cluster.purge()


def test_connected_cluster_restarts_its_agents(make_cluster):
    cluster = make_cluster(user="nobody", nodes=1)
    cluster.up()
    node, before, path = cluster.primary(), postmasters(cluster), cluster.program
    subprocess.run(["install", "/bin/false", path], check=True)
    assert node.rest("/pgdba/programs", "POST", {"program": "agent"}, login=False)[0] == 401
    assert "not usable" in node.rest("/pgdba/programs", "POST", {"program": "agent"})[1]
    subprocess.run(["install", PROGRAM, path], check=True)
    with open(f"{cluster.data_dir}/curlrc") as file:
        user, password = re.findall(r'user = "(.*?):(.*)"', file.read())[0]
    environment = cluster.environment(HOME=cluster.base, PGDBA_REST_USER=user, PGDBA_REST_PASSWORD=password)
    cluster.run(*RESTART, "--patroni-url", f"http://127.0.0.1:{node.rest_port}", environment=environment)
    assert outdated(cluster.status()) == {(None, "pooler"), (None, "supervisor")} and postmasters(cluster) == before


@pytest.mark.parametrize("release", ["7046e0a", "769dd78"])
def test_up_cluster_of_a_released_version(make_cluster, release):
    cluster = make_cluster()
    stored, unpacked = releases.RECORDS / release / "pgdba-debian12-amd64.xz", pathlib.Path(cluster.base, "released")
    usable = stored.exists() and (platform.freedesktop_os_release().get("VERSION_CODENAME"), platform.machine()) == ("bookworm", "x86_64")
    if usable:
        unpacked.write_bytes(lzma.decompress(stored.read_bytes()))
    install(cluster, unpacked if usable else releases.build(release))
    cluster.up()
    cluster.wait_healthy()
    before = postmasters(cluster)
    with traffic(cluster, "update", writers=4) as journal:
        install(cluster, PROGRAM)
        assert "too old for an online restart" in cluster.run(*RESTART, seconds=200).err
    assert not journal.errors() and postmasters(cluster) == before
    assert outdated(cluster.status()) == {(None, "pooler")}
    cluster.act("stop", "pooler")
    cluster.act("start", "pooler", wait=True)
    assert not outdated(cluster.status())


def test_servers_apply_programs_and_settings_together(servers):
    _, *db = three(servers)
    releases.wait_healthy(db[0])
    postgres = f"{postgres_bin_dir(db[2])}/postgres"
    with write_load(db) as journal:
        db[2].command("cp", PROGRAM, postgres, "/run")
        update_pgdba(db[2], "/bin/false")
        assert "the keeper on db3: the installed executable is not usable" in db[0].pgdba(*RESTART, code=1).err
        replace_program(db[2], postgres, "/bin/false")
        assert "PostgreSQL on db3 would not start again" in db[0].pgdba(*RESTART, code=3).err
        replace_program(db[2], postgres, "/run/postgres")
        update_pgdba(db[2], "/run/pgdba")
        for server in db[:2]:
            update_pgdba(server)
            update_postgres(server)
        anonymous = ("curl", "-s", "--cacert", f"{FOLDER}/ca.crt", "-d", '{"program": "agent"}', f"https://{db[2].address}:7432/pgdba/programs")
        assert "requires the certificate" in db[0].command(*anonymous).out
        db[0].pgdba("cluster", "config", "set", "postgresql.parameters.shared_buffers=40MB", "--yes")
        assert len(outdated(status_of(db[1]))) == 15
        with read_load(journal.endpoints.conninfo() + " dbname=postgres_ro"):
            restarted = apply_updates(db[1])
        for server in db:
            server.pgdba("stop", "etcd")
            server.pgdba("start", "etcd")
            releases.wait_healthy(server)
        for program in ("agent", "postgres"):
            assert [host for host, name in restarted if name == program] == ["db2", "db3", "db1"]
        assert_no_client_error(journal)
    assert db[0].psql("show shared_buffers").out.strip() == "40MB"
    for server in db:
        installed = {file_identity(f"/proc/{server.first}/root{PROGRAM}")}
        wait_until("only the new pgdba runs", 30, lambda: list(executables(server).values()) == [installed] * 5)
    assert apply_updates(db[0]) == []


def test_minor_version_with_witness_and_pooler_host(servers):
    if not shutil.which("micromamba"):
        pytest.skip("needs PostgreSQL 16.8 and 16.9, which micromamba installs")
    old, new = programs("16.8"), programs("16.9")
    db1, db2, witness, app = servers(4)
    db2.pgdba("node", "join", create(db1, "--pg-bin-dir", old), "--pg-bin-dir", old, seconds=150)
    for host, role in ((witness, "witness"), (app, "pooler")):
        host.pgdba("node", "join", "--role", role, db1.pgdba("node", "token", "--role", role).out.split()[-1], seconds=150)
        update_pgdba(host)
    with write_load([db1, db2, app]) as journal:
        for server in (db1, db2):
            update_postgres(server, new)
        assert "update installed on db2: PostgreSQL 16.9 (running 16.8)" in db1.pgdba("status").out
        db1.pgdba("status", "--check")
        assert {("db3", "keeper"), ("db4", "pooler"), ("db4", "supervisor")} < set(apply_updates(db1))
        assert_no_client_error(journal)
    assert [db1.psql("show server_version", name).out.strip() for name in ("postgres", "postgres_ro")] == ["16.9"] * 2


def test_servers_of_a_released_version(servers):
    db = servers(2)
    for server in db:
        server.command("cp", PROGRAM, "/run/pgdba")
        update_pgdba(server, releases.build("769dd78"))
    join(db[1], create(db[0]))
    with write_load(db) as journal:
        for server in db:
            update_pgdba(server, "/run/pgdba")
        assert "db1 was not checked for updates (it runs an older pgdba)" in db[1].pgdba(*RESTART, seconds=200).err
        db[0].pgdba(*RESTART, seconds=200)
        assert_no_client_error(journal)
    assert outdated(status_of(db[0])) == {("db1", "pooler"), ("db2", "pooler")}


def test_systemd_follows_the_new_pooler(booted):
    def unit(name):
        return booted.command("systemctl", "show", "--value", "-p", name, "pgdba-prod-pooler").out.strip()

    create(booted)
    old = unit("MainPID")
    with write_load([booted]) as journal:
        wait_until("the clients are connected", 60, lambda: journal.count("ok") > 20)
        booted.command("sh", "-ec", "cp /usr/bin/pgdba /usr/bin/pgdba.new; mv /usr/bin/pgdba.new /usr/bin/pgdba")
        assert apply_updates(booted) == [("db1", "keeper"), ("db1", "pooler"), ("db1", "agent")]
        assert "restart --pending" in booted.command("sh", "-c", "dpkg -i /pgdba_*.deb", seconds=200).out
        wait_until("the new agent", 60, lambda: booted.pgdba("status", "--check"))
        assert apply_updates(booted) == [("db1", "pooler")]
        assert_no_client_error(journal)
    new = unit("MainPID")
    wait_until("the old pooler exits", 30, lambda: booted.command("test", "!", "-e", f"/proc/{old}"))
    assert new != old and (unit("MainPID"), unit("ActiveState"), unit("NRestarts")) == (new, "active", "0")
    booted.command("kill", "-9", new)
    wait_until("systemd restarts the new pooler", 30, lambda: booted.psql("select 1"))
