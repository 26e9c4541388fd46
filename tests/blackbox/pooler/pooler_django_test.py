"""A Django application reloads what it has just saved, through NAME_ro and with routing. clients/reload_django.py is the application."""
import collections
import contextlib
import pathlib
import subprocess
import sys

import psycopg
import pytest

from harness.app_roles import app
from harness.client import ask
from harness.promises import promise
from harness.waiting import wait_until

APPLICATION = [sys.executable, str(pathlib.Path(__file__).parents[1] / "clients" / "reload_django.py")]
RELOADS_PER_PHASE = 2500

pytestmark = pytest.mark.timeout(900)


class Application(contextlib.ExitStack):
    def __init__(self, cluster, role, directory):
        super().__init__()
        self.environment = {"PGHOST": "127.0.0.1", "PGPORT": str(cluster.pooler_port), "PGUSER": "shop", "PGPASSWORD": role["password"]}
        self.output = pathlib.Path(directory, "reloads")

    def migrate(self, name):
        subprocess.run([*APPLICATION, name, "shop"], env=self.environment, check=True, timeout=120)

    def start(self, read_name):
        output = self.enter_context(self.output.open("a"))
        self.process = self.enter_context(subprocess.Popen([*APPLICATION, "serve", "shop", read_name], env=self.environment, stdin=subprocess.PIPE,
                                                           stdout=output))
        self.callback(self.process.kill)

    def reloads(self):
        counts = collections.Counter(self.output.read_text().split())
        promise(not counts["stale"], f"{counts['stale']} of {counts.total()} reloads were stale")
        return counts["fresh"]

    def run_phase(self, name):
        goal = self.reloads() + RELOADS_PER_PHASE
        wait_until(f"reloads {name}", 200, lambda: self.process.poll() is not None or self.output.read_text().count("\n") >= goal, every=0.2)
        assert self.process.poll() is None, f"the application failed {name}"

    def stop(self):
        self.process.communicate(timeout=60)
        assert self.process.returncode == 0


def shop_on(node):
    return f"{node.cluster.endpoints.conninfo([node.port])} dbname=shop"


def scans(nodes):
    return sum(int(ask(shop_on(node), "select seq_scan + idx_scan from pg_stat_user_tables where relname = 'shop_order'")[0]) for node in nodes)


@contextlib.contextmanager
def served_by(replicas):
    """PostgreSQL's own statistics must show that these replicas have served a tenth of a phase."""
    before = scans(replicas)
    yield
    wait_until("the replicas have counted reloads", 30, lambda: scans(replicas) - before > RELOADS_PER_PHASE / 10)


@contextlib.contextmanager
def reports_on(replicas):
    """Their transactions hold the table, so that replay stops at the migration's lock."""
    with contextlib.ExitStack() as stack:
        for node in replicas:
            stack.enter_context(contextlib.closing(psycopg.connect(shop_on(node)))).execute("select count(*) from shop_order")
        yield


@pytest.mark.parametrize("read_name", ["shop_ro", "shop"], ids=["NAME_ro", "routed"])
def test_save_then_reload(fresh, folder, read_name):
    """Through NAME_ro, some reloads were stale at any time, and all of them while a migration blocked replay."""
    (owner,) = app(fresh, "create", "shop")["roles"]
    primary, replicas = fresh.primary(), fresh.replicas()
    if read_name == "shop":
        primary.sql("alter database shop set pgdba.route_reads = on")
    with Application(fresh, owner, folder) as application:
        application.migrate("create")
        wait_until("the replicas have the table", 30, lambda: scans(replicas) >= 0)
        with served_by(replicas):
            application.start(read_name)
            application.run_phase("before the migration")
        with reports_on(replicas):
            application.migrate("extend")
            for node in replicas:
                wait_until(f"replay on {node.name} is blocked", 30, lambda: node.sql("select count(*) from pg_stat_activity "
                                                                                     "where backend_type = 'startup' and wait_event_type = 'Lock'") == ("1",))
            application.run_phase("during the migration")
        fresh.act("kill", primary.name)
        application.run_phase("during the failover")
        assert fresh.primary() is not primary
        fresh.act("start", primary.name)
        fresh.wait_healthy(120)
        with served_by(fresh.replicas()):
            application.run_phase("after the failover")
        application.stop()
        print(f"{application.reloads()} reloads")
        assert application.reloads() >= 10_000
