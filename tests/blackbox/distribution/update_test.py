"""`status` reports executables that were replaced on disk, and `cluster restart --pending` applies them under load."""
import contextlib
import re
import shutil
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from harness import processes, releases
from harness.cluster import PROGRAM
from harness.nodes import CONFIG_DIR, create, three
from harness.releases import executables, file_identity, write_load
from harness.traffic import traffic
from harness.updates import (RESTART, apply_updates, assert_no_client_error, install_in_cluster, outdated, postgres_bin_dir, postmasters, replace_program,
                             update_pgdba, update_postgres)
from harness.upgrades import programs
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(1800)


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


@pytest.mark.parametrize("owner, mode", [("nobody", "755"), (None, "755"), (None, "700")], ids=["user", "root", "copied executable"])
def test_up_cluster(make_cluster, owner, mode):
    cluster = make_cluster(user=owner)
    install_in_cluster(cluster, PROGRAM, mode)
    cluster.up()
    cluster.wait_healthy()
    before, old_pooler = postmasters(cluster), cluster.pooler()
    assert not cluster.status()["updates"]["pending"]
    with traffic(cluster, "update", writers=4) as journal:
        install_in_cluster(cluster, PROGRAM, mode)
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
        anonymous = ("curl", "-s", "--cacert", f"{CONFIG_DIR}/ca.crt", "-d", '{"program": "agent"}', f"https://{db[2].address}:7432/pgdba/programs")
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
        pytest.skip("needs micromamba to install PostgreSQL 16.8 and 16.9")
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
