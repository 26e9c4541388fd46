"""`pgdba node join` compares the server with its cluster before it changes anything or consumes the token."""
import contextlib
import os
import re
import shutil

import pytest

from harness.cluster import PROGRAM
from harness.lan import Server, Switch
from harness.nodes import CONFIG_DIR, create, join, listed

pytestmark = [pytest.mark.timeout(900), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]


@pytest.fixture(scope="module")
def db1(program):
    """The leader of a cluster of two servers."""
    with contextlib.closing(Switch()) as switch, contextlib.closing(Server(switch, 1)) as first, contextlib.closing(Server(switch, 2)) as second:
        for server in (first, second):
            install_locale(server)
        join(second, create(first))
        yield first


def install_locale(server):
    server.command("sh", "-ec", "cp -a /usr/lib/locale /run; cp -a /run/locale/C.utf8 /run/locale/xx_XX.utf8; mount --bind /run/locale /usr/lib/locale")


class Candidate(Server):
    """A fresh server with a token for one join."""

    def __init__(self, issuer):
        super().__init__(issuer.switch, 3)
        self.issuer, self.variables = issuer, []
        issuer.command("ip", "neighbour", "flush", "all")  # the previous candidate had another MAC address
        self.token = issuer.pgdba("node", "token").out.split()[-1]

    def join(self, *options, code=0):
        return self.command("env", *self.variables, PROGRAM, "node", "join", self.token, "--address", self.address, *options, code=code, seconds=150).err

    def refusal(self, code=3):
        tokens = self.issuer.command("cat", f"{CONFIG_DIR}/tokens.json").out
        text = self.join(code=code)
        assert self.issuer.command("cat", f"{CONFIG_DIR}/tokens.json").out == tokens
        assert list(listed(self.issuer)) == ["db1", "db2"]
        for path in ("/etc/pgdba", "/var/lib/pgdba"):
            self.command("test", "-e", path, code=1)
        return text

    def assert_acceptable(self):
        assert "could not check" not in self.join("--dry-run")

    def preload(self, source):
        """Replaces the version function of a library for the join and its child programs."""
        self.command("sh", "-ec", 'echo "$0" | cc -x c - -shared -fPIC -o /run/version.so; chmod 755 /run/version.so', source)
        self.variables = ["LD_PRELOAD=/run/version.so"]

    def report_etcd_version(self, version):
        self.command("sh", "-ec", 'mkdir -p /run/bin; echo "$0" > /run/bin/etcd; chmod 755 /run/bin/etcd',
                     f'#!/bin/sh\n{shutil.which("etcd")} "$@" | sed "1s/: .*/: {version}/"')
        self.variables = [f"PATH=/run/bin:{os.environ['PATH']}"]


@pytest.fixture
def db3(db1):
    with contextlib.closing(Candidate(db1)) as server:
        yield server
    print(db1.pgdba("logs", "db1", "pooler", "keeper", "-n", 20).out)  # shown if the test has failed


@contextlib.contextmanager
def database(server, options="", statement="select"):
    server.psql(f"create database shop template template0 {options}")
    try:
        server.pgdba("psql", "--", "-Xc", statement, "-d", "shop")
        yield
    finally:
        server.psql("drop database shop with (force)")


def test_the_clusters_version_is_preferred_to_a_newer_one(db3):
    db3.command("sh", "-ec", """mkdir /run/newer; cd /run/newer
        for name in postgres initdb pg_basebackup pg_rewind pg_controldata; do echo "$0" > $name; chmod 755 $name; done""",
                "#!/bin/sh\necho 'postgres (PostgreSQL) 19.1'")
    db3.variables = [f"PATH=/run/newer:{os.environ['PATH']}"]
    db3.assert_acceptable()
    assert "the same command with --pg-bin-dir /" in db3.join("--pg-bin-dir", "/run/newer", code=1)


@pytest.mark.parametrize("destination", ["10.77.0.1", "10.77.0.2"])
def test_another_source_address_is_refused(db3, destination):
    db3.command("ip", "address", "add", "10.77.0.33/24", "dev", "eth0")
    db3.assert_acceptable()
    db3.command("ip", "route", "add", destination, "dev", "eth0", "src", "10.77.0.33")
    text = db3.refusal()
    assert f"the route to {destination} has the source address 10.77.0.33" in text and "--address 10.77.0.33" in text


def test_etcd_can_be_at_most_one_minor_version_ahead(db3):
    minor = int(re.search(r"Version: 3\.(\d+)", db3.command("etcd", "--version").out)[1])
    db3.report_etcd_version(f"3.{minor + 2}.0")
    assert f"is etcd 3.{minor + 2}.0, but cluster prod runs etcd 3.{minor}." in db3.refusal()
    db3.report_etcd_version(f"3.{minor + 1}.0")
    assert "upgrade etcd on the other servers" in db3.join("--dry-run")
    db3.report_etcd_version(f"3.{minor}.99")
    assert "runs etcd" not in db3.join("--dry-run")
    db3.report_etcd_version("unknown")
    assert "could not check the etcd version" in db3.refusal()


@pytest.mark.parametrize("usage", [{"options": "locale 'xx_XX.utf8'"},
                                   {"statement": "create collation x (locale = 'xx_XX.utf8'); create domain d text collate x"}])
def test_libc_is_compared_if_its_collations_are_used(db1, db3, usage):
    db3.preload('const char* gnu_get_libc_version(void) { return "2.99"; }')
    db3.assert_acceptable()
    with database(db1, **usage):
        assert "needs the locale xx_XX.utf8" in db3.refusal(code=1)
        install_locale(db3)
        assert re.search(r"libc collation xx_XX.utf8 has version 2\.\d+ in cluster prod, but 2.99 on this server", db3.refusal())
        assert "warning: libc collation" in db3.join("--dry-run", "--allow-collation-mismatch")
    db3.preload('const char* gnu_get_libc_version(void) { return "2.31"; }')
    assert "libc collation C.UTF-8" in db3.refusal()


@pytest.mark.parametrize("usage", [{"options": "locale_provider icu icu_locale 'de'"},
                                   {"statement": 'create table t (a text); create index on t (a collate "de-x-icu")'}])
def test_icu_is_compared_if_its_collations_are_used(db1, db3, usage):
    majors = set(re.findall(r"libicui18n\.so\.(\d+)", db3.command("/sbin/ldconfig", "-p").out))
    with database(db1, **usage):
        db3.assert_acceptable()
        db3.preload("".join(f"void ucol_getVersion_{major}(void* c, char* v) {{ v[0] = v[1] = v[2] = v[3] = 9; }}" for major in majors))
        assert re.search(r"ICU collation de has version [\d.]+ in cluster prod, but 9.9.9.9 on this server", db3.refusal())
    db3.assert_acceptable()


def test_a_check_that_cannot_run_refuses_the_join(db1, db3):
    """The server joined after a warning."""
    with database(db1):
        db1.psql("alter database shop allow_connections false")
        assert "could not check collation versions: database shop" in db3.refusal()
        assert "warning: could not check collation versions" in db3.join("--dry-run", "--allow-collation-mismatch")
    db3.command("sh", "-ec", "mkdir /run/bin; ln -s /bin/false /run/bin/locale")
    db3.variables = [f"PATH=/run/bin:{os.environ['PATH']}"]
    assert "could not check locales" in db3.join("--allow-collation-mismatch", code=3)
    db3.variables = []
    for address in ("10.77.0.2", db1.address):
        db3.command("ip", "route", "add", "unreachable", address)
        assert f"could not check the route to {address}" in db3.refusal()


def test_node_commands_name_the_cluster_in_hints(db1):
    """With one registered cluster, the suggested `pgdba status` showed that one."""
    db1.pgdba("cluster", "connect", "--name", "other", "--patroni-url", f"https://{db1.address}:8008", "--cacert", f"{CONFIG_DIR}/ca.crt")
    try:
        assert "pgdba status --name prod" in db1.pgdba("node", "status").err
    finally:
        db1.pgdba("cluster", "forget", "other")


def test_a_witness_is_refused_while_an_etcd_member_is_down(servers):
    """The join used to time out, and left the witness registered without an etcd member."""
    *db, witness = servers(4)
    token = create(db[0])
    for server in db[1:]:
        join(server, token)
    token = db[0].pgdba("node", "token", "--role", "witness").out.split()[-1]
    db[2].power_off()
    assert "etcd on db3 does not respond" in witness.pgdba("node", "join", "--role", "witness", token, code=None).err
    assert witness.name not in listed(db[0])
