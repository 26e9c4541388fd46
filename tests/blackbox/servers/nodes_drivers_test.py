"""The URLs and the code in docs/connect.md, with the real drivers, while the first server is silent. Without timeouts, a new connection took
135 s and an open one hung."""
import concurrent.futures
import os
import re
import shutil
import time

import pytest

from harness.nodes import CONFIG_DIR, create, join, write
from harness.partitions import ALL, drop
from harness.releases import wait_healthy
from harness.remote_clients import CONNECT_DEADLINE, INSERT, PASSWORD, PSQL, SLEEP, STATEMENT_DEADLINE, Client, blocks, in_listed_order, url
from harness.toolchains import CLIENTS, JDBC, golang, java, newest_jdbc, node
from harness.waiting import wait_until

pytestmark = [pytest.mark.timeout(900), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]

PROGRAMS = {"JDBC": (java, "TimeoutsJdbc.java"), "pgx": (golang, "timeouts_pgx.go"), "node-postgres": (node, "timeouts_pg.mjs")}


@pytest.mark.parametrize("driver", ["JDBC", "pgx", "node-postgres"])
def test_the_programs_contain_the_documented_code(driver):
    source = (CLIENTS / ("PerHostTimeout.java" if driver == "JDBC" else PROGRAMS[driver][1])).read_text().replace("\t", "")
    assert blocks(driver)[1:] and all(block in source for block in blocks(driver)[1:])


def test_drivers_leave_a_silent_server(servers, tmp_path):
    db1, db2, db3, host = servers(4)
    commands = {"libpq": [*PSQL, url("libpq")], **{driver: [*build(tmp_path, file), url(driver)] for driver, (build, file) in PROGRAMS.items()}}
    commands["JDBC"][-1] = in_listed_order(url("JDBC"))
    commands["node-postgres"] += [url("node-postgres").replace(db1.address, server.address) for server in (db2, db3)]
    token = create(db1)
    join(db2, token)
    joined = db3.pgdba("node", "join", token, "--timeout", 120, seconds=150)
    wait_healthy(db1)
    db1.psql(f"create role app login password '{PASSWORD}'; create table t (id int); grant all on t to app")
    certificate = f"{CONFIG_DIR}/ca.crt"
    shutil.copy(f"/proc/{db1.first}/root{certificate}", host.home)

    assert f"applications: {url('libpq', 'USER', 'DATABASE', certificate)}\n" in joined.err
    wait_until("env lists all servers", 60, lambda: db3.address in db1.pgdba("env").out, every=0.5)
    variables = db1.pgdba("env", "-o", "json").json()
    assert variables["PGDBA_POOLER_URL"] == url("libpq", "postgres", certificate=certificate)
    assert variables["PGDBA_POOLER_JDBC_URL"] == url("JDBC", "postgres", certificate=certificate)
    commands["libpq, direct"] = [*PSQL, variables["PGDBA_DIRECT_URL"].replace("postgres@", "app@").replace(certificate, "ca.crt")]
    status, output, _ = Client(host, [commands["pgx"][0], url("libpq")]).run(INSERT, CONNECT_DEADLINE)
    assert status != 0 and re.search("keepalives|tcp_user_timeout", output), output

    idle, busy = ({driver: Client(host, command).connected() for driver, command in commands.items()} for _ in range(2))
    with concurrent.futures.ThreadPoolExecutor(2 * len(commands)) as pool:
        statements = {f"{driver}, running statement": pool.submit(client.run, SLEEP, STATEMENT_DEADLINE) for driver, client in busy.items()}
        sleeping = "select count(*) from pg_stat_activity where wait_event = 'PgSleep'"
        wait_until("all statements are running", 30, lambda: int(db1.psql(sleeping).out) == len(busy))
        for other in (host, db2, db3):  # ARP still works, so the kernel reports no unreachable host, as behind a router
            drop(db1, other, ALL)
            drop(other, db1, ALL)
        silent_since = time.monotonic()
        statements |= {f"{driver}, next statement": pool.submit(client.run, INSERT, STATEMENT_DEADLINE) for driver, client in idle.items()}
        write(db2, 90)
        for driver, command in commands.items():
            began = time.monotonic()
            status, output, ended = Client(host, command).run(INSERT, CONNECT_DEADLINE)
            assert status == 0, f"{driver}: {output}"
            print(f"{driver}, new connection: wrote after {ended - began:.1f} s")
        for name, statement in statements.items():
            status, output, ended = statement.result()
            assert status != 0 and re.search("timed out|timeout", output), f"{name}: {output}"
            print(f"{name}: failed after {ended - silent_since:.1f} s")


def delay_connections(source, target):
    """Drops the first SYN of each connection. Without latency, a connection succeeds even with a timeout of 1 ms."""
    target.command("nft", "add table ip slow; add set ip slow seen { type inet_service; flags dynamic; }; "
                   "add chain ip slow in { type filter hook input priority 0; }; "
                   f"add rule ip slow in ip saddr {source.address} tcp flags syn tcp sport != @seen add @seen {{ tcp sport }} drop")


def test_old_and_new_jdbc_drivers_pass_a_silent_first_server(servers, tmp_path):
    """Since 42.7.11, the first server used up connectTimeout and left 1 ms for each of the others, in every attempt."""
    drivers = {"installed": JDBC, "newest": newest_jdbc()}
    db1, db2, db3, host = servers(4)
    token = create(db1)
    for server in (db2, db3):
        join(server, token)
    wait_healthy(db1)
    db1.psql(f"create role app login password '{PASSWORD}'; create table t (id int); grant all on t to app")
    certificate = f"{CONFIG_DIR}/ca.crt"
    shutil.copy(f"/proc/{db1.first}/root{certificate}", host.home)
    wait_until("env lists all servers", 60, lambda: db3.address in db1.pgdba("env").out, every=0.5)
    variables = db1.pgdba("env", "-o", "json").json()
    db1.pgdba("cluster", "switchover", "--candidate", db3.name, "--yes", seconds=120)
    drop(host, db1, ALL)
    for server in (db2, db3):
        delay_connections(host, server)

    java(tmp_path, "PerHostTimeout.java")
    for version, driver in drivers.items():
        program = java(tmp_path, "TimeoutsJdbc.java", driver)
        for name in ("PGDBA_POOLER_JDBC_URL", "PGDBA_DIRECT_JDBC_URL"):
            printed = variables[name].replace("user=postgres", "user=app").replace(certificate, "ca.crt")
            # With the newest driver, at most every second attempt fails on average.
            retried = [printed, "1" if driver == JDBC else "25"]
            for arguments in ([in_listed_order(printed) + "&socketFactory=PerHostTimeout"], retried):
                status, output, _ = Client(host, [*program, *arguments]).run(INSERT, STATEMENT_DEADLINE)
                assert status == 0, f"{version} driver, {arguments}: {output}"
                print(f"{version} driver, {arguments}: {output}")
