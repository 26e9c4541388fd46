"""`pgdba cluster config tune`, `pgdba top` and the workload checks of `pgdba doctor` on a local cluster."""
import contextlib
import fcntl
import os
import pathlib
import pty
import re
import signal
import socket
import struct
import subprocess
import termios

import psycopg

from harness import app_roles
from harness.app_roles import app, query
from harness.doctor import doctor, finds, run_remedy
from harness.postgres import MAJOR
from harness.routed_reads import busy_primary
from harness.waiting import wait_until


def tune(cluster, *options):
    return {row["name"]: row for row in cluster.run("cluster", "config", "tune", "-o", "json", *options).json()["settings"]}


def stored(cluster):
    return cluster.run("cluster", "config", "show", "-o", "json").json()["config"]


def top(cluster):
    return cluster.run("top", "-o", "json").json()


def connect(cluster, name="test", database="postgres"):
    return contextlib.closing(psycopg.connect(cluster.pooled(database).conninfo([cluster.pooler_port], name=name), autocommit=True))


def address(connection):
    with socket.socket(fileno=os.dup(connection.fileno())) as duplicate:
        return "%s:%d" % duplicate.getsockname()


@contextlib.contextmanager
def lock_chain(cluster):
    """Three clients of the pooler; each waits for the previous one."""
    primary = cluster.primary()
    primary.sql("create table if not exists locked (id int)")
    with connect(cluster, "holder") as holder, connect(cluster, "ddl") as ddl, connect(cluster, "reader") as reader:
        holder.execute("begin; select 'marker\x1b[31m\u009b\n', 'password=hunter22' from locked")
        for count, (client, statement) in enumerate([(ddl, b"truncate locked"), (reader, b"select * from locked")], 1):
            client.pgconn.send_query(statement)
            wait_until("the lock wait", 20, lambda: primary.sql("select count(*) from pg_locks where not granted")[0] == str(count))
        yield {"holder": address(holder), "ddl": address(ddl), "reader": address(reader)}


def test_tune_proposes_without_changing_anything(cluster):
    before = stored(cluster)
    rows = tune(cluster)
    assert all(row["reason"] for row in rows.values())
    lock_waits = "none" if MAJOR >= 19 else "change"  # it is on by default there
    assert [rows[name]["action"] for name in ("shared_buffers", "log_lock_waits", "shared_preload_libraries")] == ["keep", lock_waits, "change"]
    assert tune(cluster, "--overwrite", "--apply", "--dry-run")["shared_buffers"]["action"] == "change"
    unconfirmed = cluster.run("cluster", "config", "tune", "--apply", code=3)
    assert "25% of the memory" in unconfirmed.out and "--yes" in unconfirmed.err
    assert stored(cluster) == before


def test_top_shows_the_blocking_tree_with_client_addresses(cluster):
    with lock_chain(cluster) as clients:
        wait_until("the client addresses", 30, lambda: {row["application"]: row["client"] for row in top(cluster)["sessions"]} == clients)
        holder, ddl, reader = [row for row in top(cluster)["sessions"] if row["application"] in clients]
        assert [row["blocked_by"] for row in (holder, ddl, reader)] == [[], [holder["pid"]], [ddl["pid"]]]
        text = cluster.run("top", "--once").out
        assert re.search(rf"^{holder['pid']} .*idle in transaction.*marker.*\n└ {ddl['pid']} .*truncate.*\n  └ {reader['pid']} ", text, re.M)
        assert not re.search("\x1b|\u009b|hunter22", text)
        assert "pgdba cluster config tune" in text
        for path in ("/patroni", "/cluster", "/metrics"):
            assert "marker" not in cluster.primary().rest(path, login=False)[1]


def test_top_shows_a_routed_read_with_its_member_and_client(cluster):
    cluster.primary().sql("create table routed as select generate_series(1, 1000) as id")
    name = "routed"
    with busy_primary(cluster.pooled().conninfo()), connect(cluster, name) as client:
        client.execute("set pgdba.route_reads = on")
        replicas = {node.name for node in cluster.replicas()}

        def listed():
            client.pgconn.send_query(b"select count(*) from routed a, routed b, routed c, routed d")
            try:
                return wait_until("the read is listed", 20, lambda: [row for row in top(cluster)["sessions"] if row["application"] == name and row["client"]])
            finally:
                client.cancel()
                while client.pgconn.get_result():
                    pass

        (row,) = wait_until("a read runs on a replica", 60, lambda: [row for row in listed() if row["member"] in replicas])
        assert row["client"] == address(client) and "from routed" in row["query"]


def test_doctor_does_not_object_to_an_index_that_only_a_replica_uses(cluster):
    """The primary's statistics do not include the scans of routed reads."""
    scans = "select idx_scan from pg_stat_user_indexes where indexrelname = 'only_on_replica'"
    cluster.primary().sql("create table indexed as select generate_series(1, 100000) as id")
    cluster.primary().sql("create index only_on_replica on indexed (id)")
    replica = cluster.replicas()[0]
    wait_until("the replica uses the index", 30, lambda: replica.sql("select id from indexed where id = 1") and int(replica.sql(scans)[0]))
    assert cluster.primary().sql(scans) == ("0",)
    assert "only_on_replica" not in str(doctor(cluster))


def test_top_shows_a_deadlock(cluster):
    with connect(cluster) as first, connect(cluster) as second:
        for number, client in enumerate((first, second)):
            client.execute(f"begin; set local deadlock_timeout = '5min'; select pg_advisory_xact_lock({number})")
        for number, client in enumerate((second, first)):
            client.pgconn.send_query(f"select pg_advisory_xact_lock({number})".encode())
        wait_until("both wait", 20, lambda: "2 blocked" in cluster.run("top").out)
        assert cluster.run("top").out.partition("Blocking tree")[2].count("Lock:advisory") == 2
        cluster.primary().sql("select pg_terminate_backend(pid) from pg_locks where not granted")


def test_doctor_names_the_root_blocker(cluster):
    with lock_chain(cluster):
        assert "locks" not in doctor(cluster)[0]
        finding = finds(cluster, "locks", "(idle in transaction) has blocked 2 sessions", seconds=90)
        assert "marker" not in finding["text"]
        run_remedy(cluster, finding)
        wait_until("the locks are released", 20, lambda: "locks" not in doctor(cluster)[0])


def test_dead_rows_are_found_in_any_database(cluster):
    cluster.primary().sql("create database shop")
    with connect(cluster, database="shop") as client:
        client.execute("""create table "it's old" with (autovacuum_enabled = off) as select generate_series(1, 100000) id""")
        client.execute("""delete from "it's old" where id > 100""")
    finding = finds(cluster, "dead rows", "99900 dead rows (99.9%)")
    assert [(row["database"], row["dead_rows"], row["autovacuum"]) for row in top(cluster)["tables"]] == [("shop", 99900, False)]
    run_remedy(cluster, finding)
    wait_until("the table is vacuumed", 20, lambda: "dead rows" not in doctor(cluster)[0])


def test_live_view_of_an_external_cluster_fits_the_terminal(cluster):
    url = ["--patroni-url", f"http://127.0.0.1:{cluster.primary().rest_port}"]
    assert "PGPASSWORD" in cluster.run("top", *url, code=5).err
    cluster.run("top", "--pooler", "127.0.0.1:port", code=2)
    environment = cluster.environment(PGPASSWORD=pathlib.Path(cluster.data_dir, "secrets/superuser").read_text().strip(), **cluster.rest_login())
    assert "25% of the memory" in cluster.run("cluster", "config", "tune", *url, environment=environment).out
    screen, terminal = pty.openpty()
    fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("4H", 24, 100, 0, 0))
    command = [cluster.program, "top", *url, "--pooler", f"127.0.0.1:{cluster.pooler_port}", "--interval", "0.5"]
    with lock_chain(cluster) as clients, subprocess.Popen(command, stdout=terminal, env=environment) as process:
        os.close(terminal)
        output = b""
        try:
            while output.count(b"\x1b[2J") < 5:
                output += os.read(screen, 65536)
        finally:
            process.terminate()
            os.close(screen)
    frame = output.split(b"\x1b[H\x1b[2J")[4].decode()
    assert clients["holder"] in frame and frame.count("\n") < 24
    assert all(len(line) <= 100 for line in frame.splitlines() if not line.startswith("not known"))


def test_top_needs_neither_etcd_nor_the_agents(fresh):
    """It failed if no agent responded, which Patroni's may not while etcd is slow."""
    with contextlib.closing(psycopg.connect(fresh.endpoints.conninfo([fresh.replicas()[0].port], name="worker"))) as client:
        client.execute("select 1")
        agents = [node.agent() for node in fresh.nodes.values()]
        for name in ("etcd1", "etcd2", "etcd3"):
            fresh.act("freeze", name)
        try:
            for agent in agents:
                agent.send(signal.SIGSTOP)
            sample = top(fresh)
        finally:
            for agent in agents:
                agent.send(signal.SIGCONT)
        assert "worker" in [row["application"] for row in sample["sessions"]]
        assert sample["leader"] is None and any("no agent responds" in text for text in sample["unknown"])


def test_top_omits_the_queries_of_the_pooler(fresh):
    """They run under the roles of its clients, and were listed as the application's."""
    fresh.run("cluster", "config", "set", "--yes", "shared_preload_libraries=pg_stat_statements")
    fresh.run("cluster", "restart", "--pending", "--yes", seconds=180)
    fresh.wait_healthy().sql("create extension pg_stat_statements")
    (owner,) = app(fresh, "create", "shop")["roles"]
    query(owner, "create table app_t (id serial); create function app_f() returns text language plpgsql as "
                 "$$begin insert into app_t default values; return set_config('app.x', '1', false); end$$")
    fresh.primary().sql("select pg_stat_statements_reset()")
    reads = ["set search_path = app, public", "select 1 as app", "reset work_mem", "select pg_catalog.count(*) as app from pg_catalog.pg_class"]
    writes = ["insert into app_t default values", "select app_f()", "create temp table app_tmp ()", "drop table app_tmp", "listen app", "unlisten app",
              "select pg_advisory_lock(1) as app", "select pg_advisory_unlock(1) as app", "prepare app as select 1 as app", "deallocate app",
              "declare app cursor with hold for select 1 as app", "close app", "select nextval('app_t_id_seq') as app", "select lastval() as app"]
    routed = ["select id as app from app_t"] * 20
    for url, statements, routing in (("url", writes + reads, "off"), ("replica_url", reads, "off"), ("url", reads, "off"), ("url", reads + routed, "on")):
        clients = [app_roles.connect(owner, url, application_name=f"app{size}", options=f"-c work_mem={size}MB -c pgdba.route_reads={routing}")
                   for size in (5, 6, 7)]
        with busy_primary(fresh.pooled().conninfo()):
            for client in clients + clients:
                for statement in statements:
                    client.execute(statement, prepare=statement.startswith("insert"))
        for client in clients:
            client.close()
    rows = [row for row in fresh.run("top", "-o", "json", "--limit", 1000).json()["statements"] if row["user"] == "shop"]
    assert {row["member"] for row in rows if row["query"] == routed[0]} - {fresh.primary().name}, "no routed read is listed for a replica"
    listed = [row["query"] for row in rows]
    assert "select app_f()" in listed and any("pg_catalog.count" in text for text in listed)
    assert {text for text in listed if not re.search(r"\bapp(\b|_)|^(reset|set|deallocate) ", text)} <= {"BEGIN", "COMMIT", "DEALLOCATE ALL"}


def test_apply_keeps_explicit_values_and_enables_statistics(fresh):
    fresh.run("cluster", "config", "set", "--yes", "shared_preload_libraries=auto_explain", "log_min_duration_statement=0")
    replica = fresh.replicas()[0]
    replica.sql("alter system set effective_cache_size = '7MB'")
    assert tune(fresh, "--overwrite")["effective_cache_size"]["kept_because"] == f"set by ALTER SYSTEM on {replica.name}"
    applied = fresh.run("cluster", "config", "tune", "--apply", "--yes")
    assert "pgdba cluster restart --pending" in applied.err
    again = fresh.run("cluster", "config", "tune", "--apply").err
    assert "nothing to change" in again and "restart --pending" in again
    fresh.run("cluster", "restart", "--pending", "--yes", seconds=180)
    primary = fresh.wait_healthy()
    for name, value in {"shared_preload_libraries": "auto_explain,pg_stat_statements", "shared_buffers": "32MB", "log_lock_waits": "on"}.items():
        assert primary.sql(f"show {name}")[0] == value
    assert set(doctor(fresh)[0]) == {"no backup"}
    primary.sql("select pg_stat_statements_reset()")
    primary.sql("create role app password 'hunter22'")
    primary.sql("select pg_sleep(2)")
    sample = top(fresh)
    assert sample["unknown"] == [] and "pg_sleep" in sample["statements"][0]["query"]
    assert primary.sql("select count(*) from pg_stat_statements where query ~ 'hunter22'")[0] == "0"
    assert [row["query"] for row in sample["statements"] if row["member"] == primary.name] == ["select pg_sleep($1)", "select pg_stat_statements_reset()"]
    log = fresh.run("logs", primary.name, "-n", 300).out
    assert "postgres@" not in log[log.index("password 'hunter22'"):log.index("pg_sleep")].rpartition("\n")[0], "the agent's queries are logged"

    stopped = fresh.replicas()[0].name
    fresh.act("stop", stopped, wait=True)
    assert f"could not measure {stopped}" in fresh.run("cluster", "config", "tune", "--apply", "--overwrite", "--yes", code=3).err
    assert [text.split(":")[0] for text in top(fresh)["unknown"]] == [stopped]
