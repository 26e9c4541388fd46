"""`cluster config set pooler.NAME=VALUE`."""
import contextlib
import pathlib
import signal

import psycopg
import pytest

from harness.manual import manual
from harness.waiting import wait_until


def shown(cluster, name):
    with psycopg.connect(cluster.pooled("pgbouncer").conninfo(name="test"), autocommit=True) as console:
        return next(row[1] for row in console.execute("SHOW CONFIG") if row[0] == name)


def config_set(cluster, *assignments, code=0):
    return cluster.run("cluster", "config", "set", *assignments, "--yes", code=code).err


@contextlib.contextmanager
def local_line(cluster, line):
    path = pathlib.Path(cluster.data_dir, "pooler", "local.ini")
    original = path.read_text()
    try:
        path.write_text(f"{line}\n{original}")
        cluster.pooler().send(signal.SIGHUP)
        yield
    finally:
        path.write_text(original)
        cluster.pooler().send(signal.SIGHUP)


def test_local_files_precede_the_cluster_and_the_cluster_the_generated_file(cluster):
    try:
        command = manual("pgdba cluster config set pooler.NAME=VALUE", NAME="default_pool_size", VALUE="50")
        assert "confirmed by" in cluster.run(*command.split()[1:], "pooler.log_stats=false", "--yes").err
        assert (shown(cluster, "default_pool_size"), shown(cluster, "log_stats")) == ("50", "0")
        with local_line(cluster, "default_pool_size = 7"):
            wait_until("the reload", 10, lambda: shown(cluster, "default_pool_size") == "7")
            assert "keeps default_pool_size = 7" in config_set(cluster, "pooler.default_pool_size=60")
            assert (shown(cluster, "default_pool_size"), shown(cluster, "log_stats")) == ("7", "0")
        wait_until("the reload", 10, lambda: shown(cluster, "default_pool_size") == "60")
        cluster.act("stop", "pooler", wait=True)
        cluster.act("start", "pooler", wait=True)
        wait_until("the restarted pooler", 10, lambda: shown(cluster, "default_pool_size") == "60")
    finally:
        config_set(cluster, "pooler=null")
    assert (shown(cluster, "default_pool_size"), shown(cluster, "log_stats")) == ("20", "1")


@pytest.mark.parametrize("assignment, reason", [
    ("pooler.default_pool_siz=5", "did you mean default_pool_size?"), ("pooler.pool_mode=fast", "invalid value"), ("pooler.max_client_conn=-1", "negative"),
    ("pooler.auth_type=trust", "local file"), ("pooler.workers=2", "when it starts"), ("pooler.databases.shop=password=x", "passwords")])
def test_a_setting_is_validated(cluster, assignment, reason):
    assert reason in config_set(cluster, assignment, code=3)
    assert "pooler" not in cluster.run("cluster", "config", "show", "-o", "json").out
