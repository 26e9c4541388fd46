"""Three servers and a pooler host go through years of operation while two applications write."""
import contextlib
import dataclasses
import os
import pathlib
import shutil
import time

import pytest

from harness.client import ask, ask_all
from harness.journal import Endpoints
from harness.node_etcd import term
from harness.nodes import CONFIG_DIR, create, join
from harness.releases import _network_of
from harness.updates import apply_updates, outdated, update_pgdba, update_postgres
from harness.upgrades import UpgradeTraffic, install_newer_pgbackrest, programs
from harness.waiting import wait_until

pytestmark = [pytest.mark.timeout(1800), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]


@dataclasses.dataclass(frozen=True)
class Url(Endpoints):
    url: str = ""

    def conninfo(self, *_, **__):
        return self.url


class Life:
    def __init__(self, servers, directory):
        *self.data, self.app, self.spare = servers(5)
        self.repository = pathlib.Path(directory, "repository")
        self.repository.mkdir()
        shutil.chown(self.repository, "postgres")
        activate = install_newer_pgbackrest(directory)
        for server in (*self.data, self.spare):
            server.command("sh", "-ec", activate)
        self.journals = []

    def run(self, *words, **options):
        result = self.data[0].pgdba(*words, seconds=400, **options)
        print(result.err)
        return result

    def show(self, setting):
        return self.data[0].psql(f"show {setting}").out.strip()

    def wait_ok(self):
        wait_until("status is OK", 120, lambda: self.data[0].pgdba("status", "--check").out, every=0.5)

    def create(self):
        token = create(self.data[0], "--pg-bin-dir", programs(15))
        for server in self.data[1:]:
            join(server, token)
        self.app.pgdba("node", "join", "--role", "pooler", self.run("node", "token", "--role", "pooler").out.split()[-1], seconds=150)

    def application(self, name, parameters=""):
        (owner,) = self.run("app", "create", name, "-o", "json").json()["roles"]
        url = f"{owner['url']}&password={owner['password']}&sslrootcert=/proc/{self.app.first}/root{CONFIG_DIR}/ca.crt{parameters}"
        self.journals.append(UpgradeTraffic(Url((6432,), url=url), writers=2, patience=150, write_patience=150))
        return self.journals[-1]

    @contextlib.contextmanager
    def step(self, name, planned=True):
        began, before = time.monotonic(), [(journal.errors(), journal.refusals) for journal in self.journals]
        yield
        for journal in self.journals:
            journal.settle()
        print(f"{name}: {time.monotonic() - began:.0f} s, longest wait {max(journal.longest_wait(began) for journal in self.journals):.2f} s")
        assert not planned or [(journal.errors(), journal.refusals) for journal in self.journals] == before, name

    def tune(self):
        before = self.show("shared_buffers")
        for server in self.data:
            server.report_memory(2048)
        self.run("cluster", "config", "tune", "--apply", "--yes")
        self.run("cluster", "restart", "--pending", "--yes")
        assert (before, self.show("shared_buffers")) == ("768MB", "512MB")

    def rotate(self):
        before = self.data[1].command("cat", f"{CONFIG_DIR}/secrets/replication").out
        self.run("cluster", "rotate-passwords", "--superuser", "change", "--yes")
        assert self.data[1].command("cat", f"{CONFIG_DIR}/secrets/replication").out != before

    def update(self, postgres=True):
        for server in self.data if postgres else []:
            update_postgres(server)
        for server in (*self.data, self.app):
            update_pgdba(server)
        assert outdated(self.run("status", "-o", "json", code=None).json())
        assert {host for host, program in apply_updates(self.data[0]) if program == "pooler"} == {"db1", "db2", "db3", "db4"}

    def upgrade(self):
        self.run("cluster", "upgrade", "--pg-bin-dir", programs(17), "--yes")
        assert self.show("server_version").startswith("17.") and self.show("shared_buffers") == "512MB"
        assert "upgrade is not finished" in self.run("cluster", "rotate-passwords", "--yes", code=3).err
        self.update(postgres=False)
        self.run("cluster", "upgrade", "--finish", "--yes")

    def lose_primary(self):
        (lost,) = [server for server in self.data if server.name == term(self.data[0])["leader"]]
        self.data.remove(lost)
        lost.power_off()
        self.journals[-1].settle()
        return lost

    def replace(self, lost):
        token = self.run("node", "replace", lost.name, "--yes").out.split()[-1]
        self.spare.pgdba("node", "join", token, "--pg-bin-dir", programs(17), seconds=300)

    def restore(self):
        url = self.journals[-1].endpoints.url
        rows = ask_all(url, "select id from journal order by id")
        self.data[0].psql("select pg_create_restore_point('before_the_accident')")
        ask(url, "truncate journal")
        self.run("restore", "--to", "before_the_accident", "--in-place", "--confirm", "prod")
        assert ask_all(url, "select id from journal order by id") == rows


def test_life_cycle(folder, servers):
    life = Life(servers, folder)
    life.create()
    with _network_of(life.app):
        with life.application("shop"), life.application("blog", "&host=127.0.0.1&port=6432"):
            with life.step("backups"):
                life.run("backup", "enable", "--repo", life.repository, "--yes")
            for action in (life.tune, life.rotate, life.update, life.upgrade):
                with life.step(action.__name__):
                    action()
                    life.wait_ok()
            with life.step("failover", planned=False):
                lost = life.lose_primary()
            with life.step("replacement"):
                life.replace(lost)
                life.wait_ok()
        for journal in life.journals:
            journal.verify().check(at_least=1000)
        life.restore()
        for journal in life.journals:
            journal.verify().check(at_least=1000)
    life.wait_ok()
