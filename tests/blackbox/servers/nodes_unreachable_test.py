"""A pooler that was cut off from the primary kept its clients: an open connection received neither a result nor an error, and new ones logged in
and waited, although the other two poolers worked."""
import concurrent.futures
import contextlib
import json
import os
import shutil
import subprocess
import time

import pytest

from harness.lan import Server
from harness.node_etcd import etcd_suspended, etcdctl
from harness.node_leader import primary_first
from harness.nodes import CONFIG_DIR, running_three
from harness.partitions import ALL, POSTGRES, drop
from harness.releases import wait_healthy
from harness.remote_clients import CONNECT_DEADLINE, INSERT, PASSWORD, PSQL, Client, in_listed_order, url
from harness.sites import direct
from harness.toolchains import java
from harness.waiting import stays, wait_until

pytestmark = [pytest.mark.timeout(600), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]

LOG = "/var/lib/pgdba/prod/log/pooler.log"
REFUSAL = "this pooler cannot reach the primary"
ENTERS, LEAVES = "cannot reach the primary: no response", "accepting clients again"
BEYOND_THE_LIMIT = 19  # seconds; the pooler waits for ttl + 5 s at most
PSYCOPG = "3.3.3"  # as in docs/connect.md


class Installation:
    """Three servers and an application's host. `first` is the replica that the URL names first."""

    def __init__(self, servers, host):
        self.primary, self.first, self.other = self.servers = primary_first(servers)
        self.host = host

    def url(self, *servers, driver="libpq", **names):
        listed = ",".join(f"{server.address}:6432" for server in servers or (self.first, self.primary, self.other))
        return url(driver, **names).replace("10.77.0.1:6432,10.77.0.2:6432,10.77.0.3:6432", listed)

    def client(self, *statements, target=None):
        """Has run these statements. Its errors include the SQLSTATE."""
        before = [word for statement in statements for word in ("-c", statement)]
        return Client(self.host, [*PSQL[:2], "-At", "-v", "VERBOSITY=verbose", *before, *PSQL[2:], target or self.url()])

    def run(self, statement, target=None):
        """Returns the output of psql on a new connection."""
        return self.client(target=target).run(statement, CONNECT_DEADLINE)[1].removeprefix("connected\n")

    def wait_for_sleepers(self, count):
        sleeping = "select count(*) from pg_stat_activity where wait_event = 'PgSleep' and usename = 'app'"
        wait_until("the statements are running", 30, lambda: int(direct(self.primary, sleeping).out) == count)


@contextlib.contextmanager
def cut(*pairs, packets=ALL):
    for one, another in pairs:
        drop(one, another, packets)
        drop(another, one, packets)
    try:
        yield
    finally:
        for server in {server for pair in pairs for server in pair}:
            server.command("nft", "delete table ip cut")


def health(server):
    body, status = server.command("curl", "-s", "-w", "%{http_code}", "http://127.0.0.1:9127/health").out.rsplit("\n", 1)
    return int(status), json.loads(body)


def refuses(server):
    status, body = health(server)
    return status == 503 and body.get("waits_for") == REFUSAL


def logged(server, text):
    return server.command("cat", LOG).out.count(text)


def console(server, command):
    return server.psql(command, "pgbouncer").out


@pytest.fixture(scope="module")
def running(program):
    with running_three() as servers, contextlib.closing(Server(servers[0].switch, 4)) as host:
        servers[0].psql(f"create role app login password '{PASSWORD}'; create role reader login password '{PASSWORD}'; grant all on t to app")
        shutil.copy(f"/proc/{servers[0].first}/root{CONFIG_DIR}/ca.crt", host.home)
        for server in servers:
            server.command("sh", "-ec", f"printf 'workers = 2\\nhttp_listen = 127.0.0.1:9127\\n' > {CONFIG_DIR}/pooler.local.ini")
            server.pgdba("stop", "pooler")
            server.pgdba("start", "pooler")
        yield servers, host


@pytest.fixture
def site(running):
    for server in running[0]:
        wait_until("the pooler is healthy", 60, lambda: health(server)[0] == 200)
    yield Installation(*running)
    for server in running[0]:  # shown if the test has failed
        print(f"--- pooler of {server.name}", server.command("sh", "-c", f"grep -E 'primary|clients' {LOG} | tail -n 15").out, sep="\n")


def test_clients_leave_a_pooler_that_is_cut_off(site, tmp_path):
    jdbc = java(tmp_path, "TimeoutsJdbc.java")
    lines = logged(site.first, ENTERS), logged(site.first, LEAVES)
    running, waiting, idle = (site.client().connected() for _ in range(3))
    committing = site.client("begin", "insert into t values (-1)").connected()
    with concurrent.futures.ThreadPoolExecutor() as threads:
        errors = [("08006", threads.submit(running.run, "insert into t select -2 from pg_sleep(8)", 60))]
        site.wait_for_sleepers(1)
        with cut((site.first, site.primary)):
            began = time.monotonic()
            errors += [("08007", threads.submit(committing.run, "commit", 60)), ("08006", threads.submit(waiting.run, "insert into t values (-2)", 60))]
            for sqlstate, client in errors:
                _, output, ended = client.result()
                assert f"FATAL:  {sqlstate}" in output
                print(f"{sqlstate} after {ended - began:.1f} s")
                assert ended - began > 9
            assert refuses(site.first)
            assert f"FATAL:  08006: {REFUSAL}" in idle.run(INSERT, 60)[1]
            for _ in range(4):  # both workers
                assert REFUSAL in site.run(INSERT, site.url(site.first))
            assert site.run(f"{INSERT};\n\\echo :HOST") == f"{site.primary.address}\n"
            assert Client(site.host, [*jdbc, in_listed_order(site.url(driver="JDBC"))]).run(INSERT, CONNECT_DEADLINE)[:2] == (0, "connected\n")
            # The pooler has never looked up this role's password.
            # A current read would wait for the primary, and prolong the cut until the kernel stops resending the FIN of the closed connections.
            stale = site.url(site.first, user="reader", database="postgres_ro") + "&options=-c%20pgdba.max_staleness%3D1h"
            assert site.run("select pg_is_in_recovery()", stale) == "t\n"
            assert REFUSAL in console(site.first, "show cluster")
    wait_until("the pooler is healthy again", 60, lambda: health(site.first)[0] == 200)
    assert site.run(INSERT, site.url(site.first)) == ""
    assert (logged(site.first, ENTERS), logged(site.first, LEAVES)) == (lines[0] + 1, lines[1] + 1)
    wait_until("the abandoned transactions have ended", 120,
               lambda: direct(site.primary, "select count(*) from pg_stat_activity where usename = 'app' and xact_start is not null").out == "0\n")
    assert direct(site.primary, "select count(*) from t where id = -2").out == "0\n"


def test_a_long_query_continues_while_only_new_connections_fail(site):
    client = site.client().connected()
    with concurrent.futures.ThreadPoolExecutor() as threads:
        result = threads.submit(client.run, f"select 'done' from pg_sleep({BEYOND_THE_LIMIT + 3})", 90)
        site.wait_for_sleepers(1)
        with cut((site.first, site.primary), packets=["tcp dport 5432 tcp flags syn"]):
            assert result.result()[:2] == (0, "done\n")
            assert health(site.first)[0] == 200
    short_timers = f"ss -Hnto state established dst {site.primary.address}:5432 | grep -c 'keepalive,[0-9]*ms'; true"
    wait_until("the keepalive settings are restored", 30, lambda: site.first.command("sh", "-c", short_timers).out == "0\n")


def test_clients_wait_during_pause(site):
    client = site.client().connected()
    console(site.first, "pause")
    with concurrent.futures.ThreadPoolExecutor() as threads:
        result = threads.submit(client.run, INSERT, 90)
        with cut((site.first, site.primary), packets=POSTGRES):
            stays("the client waits", BEYOND_THE_LIMIT, lambda: not result.done() and not refuses(site.first), every=1)
        console(site.first, "resume")
        assert result.result()[0] == 0


def test_the_only_pooler_keeps_its_clients_also_without_etcd(site):
    client = site.client().connected()
    with concurrent.futures.ThreadPoolExecutor() as threads:
        with contextlib.ExitStack() as stopped:
            for server in (site.primary, site.other):
                server.pgdba("stop", "pooler")
                stopped.callback(server.pgdba, "start", "pooler")
            wait_until("one pooler is registered", 60,
                       lambda: len(etcdctl(site.first, "get", "--keys-only", "--prefix", "/service/prod/pgdba/pooler/").out.split()) == 1)
            with cut((site.first, site.primary), (site.first, site.other)):
                result = threads.submit(client.run, INSERT, 90)
                stays("the client waits", BEYOND_THE_LIMIT, lambda: not result.done() and not refuses(site.first), every=1)
        assert result.result()[0] == 0


def test_a_pooler_without_etcd_and_agents_refuses_logins(site):
    with cut((site.first, site.primary), (site.first, site.other)):
        wait_until("the pooler refuses clients", 60, lambda: refuses(site.first), every=1)
        assert site.run(f"{INSERT};\n\\echo :HOST") == f"{site.primary.address}\n"


def test_the_pooler_of_an_isolated_primary_refuses_logins(site):
    """It reaches its own server's PostgreSQL and agent."""
    with cut((site.primary, site.first), (site.primary, site.other)):
        wait_until("the pooler refuses clients", 90, lambda: refuses(site.primary), every=1)
        assert site.run(f"{INSERT};\n\\echo :HOST", site.url(site.primary, site.first)) == f"{site.first.address}\n"
        stays("it keeps refusing them", 10, lambda: refuses(site.primary), every=1)


def test_clients_wait_while_an_etcd_outage_leaves_no_primary(site):
    site.primary.pgdba("cluster", "config", "set", "failure_timeout=0", "--yes")
    try:
        wait_until("the replica lease has ended", 60, lambda: "failure_timeout" not in etcdctl(site.first, "get", "/service/prod/pgdba/term").out)
        with etcd_suspended(site.servers):
            wait_until("the pooler holds its clients", 60, lambda: health(site.first)[0] == 503)
            stays("no pooler refuses clients", BEYOND_THE_LIMIT, lambda: not any(map(refuses, site.servers)), every=1)
    finally:
        wait_healthy(site.first)
        site.first.pgdba("cluster", "config", "set", "failure_timeout=1.5", "--yes")


@pytest.mark.skipif(not shutil.which("micromamba"), reason="needs micromamba")
def test_psycopg_leaves_a_silent_server(site, tmp_path):
    """Version 3.1.7 applies connect_timeout to all hosts together."""
    subprocess.run(["micromamba", "create", "-qy", "-p", tmp_path / "env", "-c", "conda-forge", f"psycopg={PSYCOPG}"], check=True, timeout=280)
    program = "import psycopg, sys; print(psycopg.connect(sys.argv[1]).info.host)"
    with cut((site.host, site.first)):
        status, output, _ = Client(site.host, [tmp_path / "env/bin/python", "-c", program, site.url()]).run("", CONNECT_DEADLINE)
    assert (status, output) == (0, f"{site.primary.address}\n")
