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
from harness.remote_clients import CONNECT_DEADLINE, INSERT, PASSWORD, PSQL, SLEEP, STATEMENT_DEADLINE, Client, blocks, url
from harness.toolchains import CLIENTS, golang, java, node
from harness.waiting import wait_until

pytestmark = [pytest.mark.timeout(900), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]

PROGRAMS = {"JDBC": (java, "TimeoutsJdbc.java"), "pgx": (golang, "timeouts_pgx.go"), "node-postgres": (node, "timeouts_pg.mjs")}


@pytest.mark.parametrize("driver", ["pgx", "node-postgres"])
def test_the_programs_contain_the_documented_code(driver):
    source = (CLIENTS / PROGRAMS[driver][1]).read_text().replace("\t", "")
    assert blocks(driver)[1:] and all(block in source for block in blocks(driver)[1:])


def test_drivers_leave_a_silent_server(servers, tmp_path):
    db1, db2, db3, host = servers(4)
    commands = {"libpq": [*PSQL, url("libpq")], **{driver: [*build(tmp_path, file), url(driver)] for driver, (build, file) in PROGRAMS.items()}}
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
