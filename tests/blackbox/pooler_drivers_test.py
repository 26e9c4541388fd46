"""The same program on PostgreSQL itself and through the pooler in transaction mode, for the drivers that people use, each as it is when nothing is
set: what the program prints on PostgreSQL is what it has to print through the pooler. Two copies run at once and share two servers.

A program is `clients/app_…`. It gets a URL and a number, which is in the names of all that is its own, and prints nothing that differs from run to run.
"""
import collections
import difflib
import functools
import os
import pathlib
import re
import shutil
import subprocess
import tempfile

import pytest

from harness.pooler import BIN, Pooler, open_folder, running_postgres
from harness.servers import kill_everything_below

CLIENTS = pathlib.Path(__file__).parent / "clients"
JDBC = "/usr/share/java/postgresql.jar"
# What `npm install` brings; the versions are those that the programs were written for.
NODE_PACKAGES = ["pg@8.23.1", "postgres@4.3.0"]
COPIES = ("1", "2")
BROKEN_RUN = re.compile("heard nothing|^(psql|pg_dump|pg_restore): error: connection")
ROLES = "".join(f'create role "clerk {number}"; ' for number in COPIES)
# What a copy finds. A table in `public`, so that only what is about search_path needs it. setval() puts each number into the WAL:
# nextval() alone logs 32 ahead, which a new primary skips.
PREPARED = """
drop schema if exists "we ird,Schema {0}" cascade;
drop table if exists orders_{0};
create table orders_{0}(id serial primary key, note text unique);
alter table orders_{0} alter id set default setval('orders_{0}_id_seq', nextval('orders_{0}_id_seq'));
create schema "we ird,Schema {0}";
create table "we ird,Schema {0}".places(name text);
insert into "we ird,Schema {0}".places values ('place {0}');
grant all on schema "we ird,Schema {0}" to "clerk {0}";
"""
# Servers take turns, so that no transaction finds its client's last one by chance. Where both copies keep theirs for a while, a third is for the rest.
SETTINGS = {"pool_mode": "transaction", "default_pool_size": 2, "min_pool_size": 2, "reserve_pool_size": 1, "reserve_pool_timeout": 0.1,
            "server_round_robin": 1}
# The reserve is for the parts in which a client keeps a server while it waits for another client.
ONE_SERVER = {"default_pool_size": 1, "min_pool_size": 1, "reserve_pool_size": 2}


def need(program, packages):
    if shutil.which(program) is None:
        pytest.fail(f"{program} is not installed; Debian packages: {packages}")
    return program


def python(folder, file):
    return ["/usr/bin/python3", CLIENTS / file]


def script(interpreter, package=None):
    return lambda folder, file: [need(interpreter, package or interpreter), CLIENTS / file]


def java(folder, file):
    need("javac", "default-jdk-headless")
    if not os.path.exists(JDBC):
        pytest.fail(f"{JDBC} is missing; Debian package: libpostgresql-jdbc-java")
    subprocess.run(["javac", "-cp", JDBC, "-d", folder, CLIENTS / file], check=True)
    return ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{JDBC}:{folder}", file.removesuffix(".java")]


def golang(folder, file):
    """Debian's libraries are sources below a GOPATH."""
    need("go", "golang-go golang-github-jackc-pgx-v4-dev")
    where = {"GOPATH": "/usr/share/gocode", **os.environ, "GO111MODULE": "off", "GOFLAGS": "", "GOCACHE": f"{folder}/go"}
    subprocess.run(["go", "build", "-o", f"{folder}/app_pgx", CLIENTS / file], check=True, env=where)
    return [f"{folder}/app_pgx"]


@functools.cache
def node_packages(folder):
    """Installs them; returns what npm has against it."""
    command = ["npm", "install", "--no-audit", "--no-fund", "--ignore-scripts", "--fetch-retries", "1",
               "--fetch-retry-mintimeout", "1000", "--fetch-retry-maxtimeout", "5000", "--prefix", folder]
    ran = subprocess.run([*command, *NODE_PACKAGES], capture_output=True, text=True)
    return ran.returncode and (ran.stderr.splitlines()[:2] or f"exit code {ran.returncode}")


def node(folder, file):
    """The program beside the packages, where Node looks for them."""
    need("node", "nodejs")
    need("npm", "npm")
    refused = node_packages(folder)
    if refused:
        pytest.fail(f"npm could not install {' and '.join(NODE_PACKAGES)}: {refused}")
    return ["node", shutil.copy(CLIENTS / file, folder)]


DRIVERS = {
    "psycopg 2": (python, "app_psycopg2.py"),
    "psycopg 3": (python, "app_psycopg3.py"),
    "asyncpg": (python, "app_asyncpg.py"),
    "JDBC": (java, "AppJdbc.java"),
    "Node's pg": (node, "app_pg.mjs"),
    "Node's postgres": (node, "app_postgres.mjs"),
    "PDO": (script("php", "php-cli"), "app_pdo.php"),
    "Ruby's pg": (script("ruby"), "app_pg.rb"),
    "ActiveRecord": (script("ruby"), "app_activerecord.rb"),
    "psql": (script("sh"), "app_psql.sh"),
    "pg_dump": (script("sh"), "app_pg_dump.sh"),
    "pgx": (golang, "app_pgx.go"),
}
# Go and its libraries are half a gigabyte.


class Programs:
    """Makes each ready once, and knows what it prints on PostgreSQL."""

    def __init__(self, postgres, folder, password=""):
        self.postgres, self.folder, self.password = postgres, folder, password
        self.commands, self.expected = {}, {}

    def run(self, driver, port, meanwhile=lambda running: None):
        """What the copies print, side by side. `meanwhile` is called while they run: the place for a leader change."""
        if driver not in self.commands:
            make, file = DRIVERS[driver]
            self.commands[driver] = make(self.folder, file)
        for number in COPIES:
            self.postgres.sql(PREPARED.format(number))
        where = f"127.0.0.1:{port}/postgres"
        url = f"postgresql://postgres:{self.password}@{where}"
        if driver == "JDBC":
            url = f"jdbc:postgresql://{where}?user=postgres&password={self.password}"
        environment = {**os.environ, "PATH": f"{BIN}:{os.environ['PATH']}", "LC_ALL": "C.UTF-8", "TZ": "UTC", "NODE_NO_WARNINGS": "1"}
        running = [subprocess.Popen([*self.commands[driver], url, number], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, cwd=self.folder,
                                    env=environment, process_group=0) for number in COPIES]
        try:
            meanwhile(running)
            return [[*each.communicate(timeout=100)[0].splitlines(), f"exit code {each.returncode}"] for each in running]
        finally:
            for each in running:
                each.kill()
                each.wait()

    def expect(self, driver):
        if driver not in self.expected:
            seen = self.run(driver, self.postgres.port)
            # One that does not even start would do so through the pooler, too.
            assert all(lines[-1] == "exit code 0" for lines in seen), "\n".join(seen[0] + seen[1])
            # The programs print errors and continue, so a broken reference run could equal an equally broken run through the pooler.
            assert not [line for lines in seen for line in lines if BROKEN_RUN.search(line)], "\n".join(seen[0] + seen[1])
            self.expected[driver] = seen
        return self.expected[driver]


@pytest.fixture(scope="module")
def postgres():
    with running_postgres() as server:
        server.sql(ROLES)
        yield server


@pytest.fixture(scope="module")
def programs(postgres):
    with tempfile.TemporaryDirectory() as folder:  # holds executables, and /dev/shm may be mounted noexec
        yield Programs(postgres, folder)
        kill_everything_below(folder)


@pytest.fixture(params=[pytest.param({"workers": 1}, id="one worker"), pytest.param({"workers": 2}, id="two workers"),
                        pytest.param(ONE_SERVER, id="one server")])
def pooler(postgres, request):
    """One for each test: what a program leaves behind in a server must not be the next one's failure."""
    with open_folder() as folder:
        started = Pooler(folder, {"*": f"host=127.0.0.1 port={postgres.port}"}, **{**SETTINGS, **request.param}).start()
        yield started
        assert started.running(), started.logged()
        started.stop()


def parts(lines):
    """Of a program's output, by name: each begins with "== name"."""
    found = collections.defaultdict(list)
    name = ""
    for line in lines:
        name = line.removeprefix("== ").replace("_", " ") if line.startswith("== ") else name
        found["exit code" if line.startswith("exit code ") else name].append(line)
    return found


def as_good(name, wanted, got):
    """The number that an INSERT in a transaction of its own drew is known to that server alone. The next transaction may be told that there is none, and
    never somebody else's."""
    refused = next((number for number, line in enumerate(got) if "lastval is not yet defined in this session" in line), None)
    return wanted == got or (name == "last value" and refused is not None and got[:refused] == wanted[:refused])


def differences(expected, seen, good=as_good):
    wanted, got = parts(expected), parts(seen)
    return "\n".join(line for name in {**wanted, **got} if not good(name, wanted[name], got[name]) for line in difflib.ndiff(wanted[name], got[name]))


@pytest.mark.parametrize("driver", DRIVERS)
def test_prints_what_it_prints_without_the_pooler(programs, pooler, driver):
    expected = programs.expect(driver)
    seen = programs.run(driver, pooler.port)
    for number, wanted, got in zip(COPIES, expected, seen):
        different = differences(wanted, got)
        assert not different, f"copy {number}:\n{different}"
