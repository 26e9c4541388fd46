"""The settings of a `pgdba node` cluster fit its smallest server."""
import os

import pytest

from harness.nodes import CONFIG_DIR, create, join
from harness.waiting import wait_until

pytestmark = [pytest.mark.timeout(900), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]


def setting(server, name):
    return server.command("env", f"PGPASSFILE={CONFIG_DIR}/pgpass", "psql", "-XAtc", f"show {name}", server.target().replace("6432", "5432")).out.strip()


def differences(server, *options):
    plan = server.pgdba("cluster", "config", "tune", "-o", "json", *options).json()
    return {row["name"]: row["action"] for row in plan["settings"] if row["action"] != "none"}


def report_cgroup_limit(server, megabytes):
    """Only in the server's mount namespace, for both cgroup versions."""
    server.command("sh", "-ec", "mount -t tmpfs tmpfs /sys/fs/cgroup; cd /sys/fs/cgroup; mkdir memory; "
                   f"echo {megabytes << 20} | tee memory.max memory/memory.limit_in_bytes")


def remove_library(server):
    server.command("sh", "-ec", "mkdir /run/upper /run/work; "
                   "mount -t overlay overlay -o lowerdir=/usr/lib/postgresql,upperdir=/run/upper,workdir=/run/work /usr/lib/postgresql; "
                   "rm /usr/lib/postgresql/*/lib/pg_stat_statements.so")


def test_a_smaller_server_lowers_only_the_computed_settings(servers):
    db1, db2, db3 = servers(3)
    token = create(db1)
    assert [setting(db1, name) for name in ("shared_buffers", "log_min_duration_statement", "log_lock_waits")] == ["768MB", "1s", "on"]
    assert db1.psql("select count(*) from pg_stat_statements where query ~ 'SCRAM'").out == "0\n"
    db2.report_memory(3000)
    join(db2, token)
    assert setting(db2, "shared_buffers") == "768MB" and differences(db2) == {}

    report_cgroup_limit(db3, 512)
    db1.pgdba("cluster", "config", "set", "--yes", "maintenance_work_mem=99MB")
    assert "shared_buffers: 768MB -> 128MB" in db3.pgdba("node", "join", token, "--dry-run").err
    assert differences(db1) == {"maintenance_work_mem": "keep"}
    joined = db3.pgdba("node", "join", token, seconds=150)
    assert "cluster restart --pending" in joined.err
    assert [setting(db3, name) for name in ("shared_buffers", "maintenance_work_mem")] == ["128MB", "99MB"]
    assert differences(db1) == {"maintenance_work_mem": "keep"}

    db3.command("umount", "/sys/fs/cgroup")
    assert differences(db1, "--apply", "--yes") == {"shared_buffers": "change", "effective_cache_size": "change", "maintenance_work_mem": "keep"}
    assert differences(db1, "--apply", "--overwrite", "--yes") == {"maintenance_work_mem": "change"}
    assert setting(db3, "maintenance_work_mem") == "187MB"

    # PostgreSQL sees only db2, whose pooler the client on db3 uses.
    db3.command("sh", "-c", f'PGPASSFILE={CONFIG_DIR}/pgpass psql -Xc "select pg_sleep(300)" "$0" > /dev/null 2>&1 &',
                db3.target().replace("127.0.0.1", db2.address))
    wait_until("top shows the client", 30, lambda: any((row["client"] or "").startswith(f"{db3.address}:") and row["pooler"] == f"{db2.address}:6432"
                                                       for row in db1.pgdba("top", "-o", "json").json()["sessions"]))
    assert db2.pgdba("top", "-o", "json").json()["unknown"] == []


def test_a_server_that_could_not_run_postgres_is_refused(servers):
    db1, db2, db3 = servers(3)
    token = create(db1)
    remove_library(db2)
    assert "pg_stat_statements in shared_preload_libraries" in db2.pgdba("node", "join", token, code=3).err
    db1.pgdba("cluster", "config", "set", "--yes", "shared_buffers=1GB")
    db3.report_memory(512)
    assert "config set shared_buffers=128MB" in db3.pgdba("node", "join", token, code=3).err
    for server in (db2, db3):
        server.command("test", "-e", "/etc/pgdba", code=1)
    db1.pgdba("cluster", "config", "set", "--yes", "shared_buffers=128MB")
    join(db3, token)


def test_a_cluster_is_created_without_the_library(servers):
    (db1,) = servers(1)
    remove_library(db1)
    create(db1)
    assert setting(db1, "shared_preload_libraries") == ""
    assert "contrib modules on db1" in db1.pgdba("cluster", "config", "tune").err
    db1.pgdba("cluster", "config", "set", "--yes", "shared_buffers=null")
    db1.pgdba("cluster", "restart", "--yes")
    assert "cluster config tune" in db1.pgdba("doctor", code=None).out
    assert differences(db1) == {"shared_buffers": "change"}
