"""A PostgreSQL server outside the cluster as the source of `pgdba import`, and an application that moves by itself."""
import contextlib
import os
import pathlib
import shutil
import subprocess
import threading
import time

import psycopg
from psycopg.sql import SQL, Identifier, Literal

from . import ports
from .cluster import fresh_folder
from .postgres import OLDEST_BIN
from .servers import as_user
from .upgrades import programs
from .waiting import wait_until

PASSWORD = "it's a \\secret: ü"
SETTINGS = "wal_level = logical\nmax_prepared_transactions = 2\nfsync = off\nmax_wal_size = 2GB\nlisten_addresses = '127.0.0.1'\n"


def older_programs():
    return programs(13) if shutil.which("micromamba") else OLDEST_BIN


class Source:
    """Its superuser is named like that of a provider, and only the tests use it."""

    def __init__(self, binaries):
        self.bin, self.base, (self.port,) = binaries, fresh_folder(), ports.free_ports(1)
        self.data = os.path.join(self.base, "data")
        if os.geteuid() == 0:
            shutil.chown(self.base, "postgres")
        self.run("initdb", "-U", "rdsadmin", "--no-sync", "--locale=C.UTF-8", "--auth-local=trust", "--auth-host=md5", "--pwfile", self.password_file())
        with open(os.path.join(self.data, "postgresql.conf"), "a") as file:
            file.write(f"{SETTINGS}port = {self.port}\nunix_socket_directories = '{self.base}'\n")
        self.control("start")

    def password_file(self):
        path = pathlib.Path(self.base, "password")
        path.write_text(PASSWORD + "\n")
        return path

    def run(self, program, *arguments):
        subprocess.run([f"{self.bin}/{program}", *map(str, arguments)], check=True, stdout=subprocess.DEVNULL, cwd=self.base, timeout=600,
                       env={"PGDATA": self.data, "PGHOST": self.base, "PGPORT": str(self.port), "PGUSER": "rdsadmin"}, **as_user("postgres"))

    def control(self, action, mode="fast"):
        self.run("pg_ctl", action, "-m", mode, "-l", "log")

    def admin(self, database="postgres"):
        return psycopg.connect(host=self.base, port=self.port, user="rdsadmin", dbname=database, autocommit=True)

    def create(self, name, schema, options="", owner=None):
        """A database, and its owner without superuser rights, who runs `schema`."""
        with self.admin() as session:
            session.execute(SQL("create role {} login replication password {}").format(Identifier(owner or name), Literal(PASSWORD)))
            session.execute(SQL("create database {} owner {} template template0 " + options).format(Identifier(name), Identifier(owner or name)))
        self.sql(name, schema, user=owner or name)

    def sql(self, database, statement, user=None):
        with psycopg.connect(self.url(database, user), password=PASSWORD, autocommit=True) if user else self.admin(database) as session:
            return rows_of(session, statement)

    def url(self, database, user=None):
        return f"postgresql://{user or database}@127.0.0.1:{self.port}/{database}"

    def remains(self, database):
        return self.sql(database, "select slot_name from pg_replication_slots where database = current_database() union all select pubname from pg_publication")

    def is_writable(self, database):
        return self.sql(database, "show transaction_read_only") == [("off",)]


@contextlib.contextmanager
def source_server(binaries):
    source = Source(binaries)
    try:
        yield source
    finally:
        source.control("stop", "immediate")
        shutil.rmtree(source.base)


def rows_of(session, statement):
    cursor = session.execute(statement)
    while cursor.nextset():
        pass
    return cursor.fetchall() if cursor.description else None


def cluster_session(cluster, database):
    return psycopg.connect(host="127.0.0.1", port=cluster.primary().port, user="postgres", passfile=cluster.endpoints.passfile, dbname=database,
                           autocommit=True, options="-c default_transaction_read_only=off")


def in_cluster(cluster, database, statement):
    with cluster_session(cluster, database) as session:
        return rows_of(session, statement)


def run_import(cluster, *words, code=0, seconds=180, password=PASSWORD):
    result = cluster.run("import", *words, "--name", cluster.name, "-o", "json", code=code, seconds=seconds,
                         environment=cluster.environment(PGDBA_SOURCE_PASSWORD=password))
    print(result.err)
    assert "secret" not in result.out + result.err
    return result


def cut_over(cluster, name, *options, code=0, seconds=180):
    """The password comes from the subscription."""
    return run_import(cluster, "cutover", "--app", name, "--yes", "--observe", 0, *options, code=code, seconds=seconds, password="")


@contextlib.contextmanager
def running_import(cluster, source, *words):
    with cluster.popen("import", *words, "--name", cluster.name, "--password-file", source.password_file()) as process:
        try:
            yield process
        finally:
            process.kill()


def assert_equal_tables(cluster, source, database, tables):
    for table in tables:
        query = f"select count(*), sum(('x' || left(md5(t::text), 15))::bit(60)::bigint) from {table} t"
        assert in_cluster(cluster, database, query) == source.sql(database, query), table


class Application:
    """Writes through one URL that lists the source and the pooler. `statement` returns a new ID."""

    def __init__(self, cluster, source, name, statement, interval=0.005):
        self.url = f"postgresql://{name}@127.0.0.1:{source.port},127.0.0.1:{cluster.pooler_port}/{name}?target_session_attrs=read-write&connect_timeout=5"
        self.statement, self.interval, self.writes, self.stopping = statement, interval, [], threading.Event()
        self.thread = threading.Thread(target=self.write)

    def write(self):
        while not self.stopping.wait(0.02):
            with contextlib.suppress(psycopg.OperationalError, psycopg.errors.ReadOnlySqlTransaction):
                with psycopg.connect(self.url, password=PASSWORD, autocommit=True) as session:
                    while not self.stopping.wait(self.interval):
                        self.writes.append((session.execute(self.statement).fetchone()[0], session.info.port, time.monotonic()))

    def wait_for_write(self, port):
        count = len(self.writes)
        wait_until(f"a write on port {port}", 30, lambda: len(self.writes) > count and self.writes[-1][1] == port)

    def ids(self):
        return {write[0] for write in self.writes}

    def pause(self):
        """The time between the last write on the source and the first in the cluster."""
        return next(after[2] - before[2] for before, after in zip(self.writes, self.writes[1:]) if before[1] != after[1])

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        self.thread.join()


ORDERS = "create table orders (id bigserial primary key, account int);"
ORDER = ("with changed as (update accounts0 set balance = balance + 1 where id = (select (random() * (max(id) - 1))::int + 1 from accounts0) returning id) "
         "insert into orders (account) select id from changed returning id")


def create_accounts(source, name, tables, rows):
    """Each row takes about 250 bytes. Returns the names of all tables."""
    source.create(name, ORDERS)
    names = [f"accounts{number}" for number in range(tables)]
    for first in range(0, tables, 100):
        source.sql(name, "".join(
            f"create table {table} (id serial, balance int, filler text); "
            f"insert into {table} select g, g % 1000, repeat(md5(g::text), 6) from generate_series(1, {rows}) g; "
            f"alter table {table} add primary key (id); create index on {table} (balance);" for table in names[first:first + 100]), user=name)
    return ["orders", *names]
