"""The URLs and the code in docs/connect.md, with the real drivers, while the first server is silent. Without timeouts, a new connection took
135 s and an open one hung."""
import concurrent.futures
import os
import re
import shutil
import subprocess
import time

import pytest

from harness.manual import DOCS
from harness.nodes import FOLDER, create, join, write
from harness.releases import wait_healthy
from harness.waiting import wait_until
from nodes_partitions_test import ALL, drop
from pooler_drivers_test import CLIENTS, golang, java, node

pytestmark = [pytest.mark.timeout(900), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]

PROGRAMS = {"JDBC": (java, "TimeoutsJdbc.java"), "pgx": (golang, "timeouts_pgx.go"), "node-postgres": (node, "timeouts_pg.mjs")}
PSQL = ["psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-c", r"\echo connected", "-f", "-"]
PASSWORD = "app-Passw0rd"
INSERT, SLEEP = "insert into t values (1)", "select pg_sleep(900)"
# These deadlines are shorter than the kernel's own timeouts.
CONNECT_DEADLINE, STATEMENT_DEADLINE = 60, 200


def blocks(driver):
    """The code blocks of a driver's section. The first is the URL."""
    section = (DOCS / "connect.md").read_text().split(f"\n## {driver}\n")[1].split("\n## ")[0]
    return re.findall(r"^```\w+\n(.*?)\n```", section, re.M | re.S)


def url(driver, user="app", database="postgres", certificate="ca.crt"):
    return blocks(driver)[0].replace("10.0.0.", "10.77.0.").replace("USER", user).replace("DATABASE", database).replace("ca.crt", certificate)


class Client:
    """A driver's program on the application's host. It is killed with that host."""

    def __init__(self, host, command):
        self.process = subprocess.Popen(["nsenter", f"--target={host.first}", "--net", "--pid", "--mount", f"--wd={host.home}", *command], text=True,
                                        env={"PATH": os.environ["PATH"], "HOME": host.home, "PGPASSWORD": PASSWORD},
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def connected(self):
        line = self.process.stdout.readline()
        assert line == "connected\n", line + self.run("", CONNECT_DEADLINE)[1]
        return self

    def run(self, statement, seconds):
        """Returns the exit status, the output and the time of the exit."""
        output = self.process.communicate(statement, timeout=seconds)[0]
        return self.process.returncode, output, time.monotonic()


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
    certificate = f"{FOLDER}/ca.crt"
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
