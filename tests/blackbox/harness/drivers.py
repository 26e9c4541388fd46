"""Runs the same application with each driver, and compares its output with that on a direct connection."""
import collections
import difflib
import os
import re
import subprocess

from .pooler import BIN
from .toolchains import golang, java, node, python, script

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


class Programs:
    """Builds each program once, and caches its output on a direct connection."""

    def __init__(self, postgres, directory, password=""):
        self.postgres, self.directory, self.password = postgres, directory, password
        self.commands, self.expected = {}, {}

    def run(self, driver, port, meanwhile=lambda running: None):
        """Runs the copies concurrently and returns their output. `meanwhile` is called while they run, and may change the leader."""
        if driver not in self.commands:
            make, file = DRIVERS[driver]
            self.commands[driver] = make(self.directory, file)
        for number in COPIES:
            self.postgres.sql(PREPARED.format(number))
        where = f"127.0.0.1:{port}/postgres"
        url = f"postgresql://postgres:{self.password}@{where}"
        if driver == "JDBC":
            url = f"jdbc:postgresql://{where}?user=postgres&password={self.password}"
        environment = {**os.environ, "PATH": f"{BIN}:{os.environ['PATH']}", "LC_ALL": "C.UTF-8", "TZ": "UTC", "NODE_NO_WARNINGS": "1"}
        running = [subprocess.Popen([*self.commands[driver], url, number], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, cwd=self.directory,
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


def parts(lines):
    """Splits a program's output into sections. Each begins with "== name"."""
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
