"""The part `workloads` of bench/pooler.py: the throughput of typical transactions on a three-node cluster of `pgdba up`.

Each pgdba program runs the pooler.ini of that cluster on a port of its own. PgBouncer connects to the same primary with the same pool settings.
"""
import argparse
import contextlib
import importlib
import os
import pathlib
import re
import subprocess
import typing

import psycopg

CLIENTS = 16
ROWS = 100_000
SCHEMA = f"""
    create extension "uuid-ossp";
    create table accounts (id int primary key, balance int not null default 0) with (fillfactor = 70);
    insert into accounts select generate_series(1, {ROWS});
    create function read_row(wanted int) returns int language plpgsql as 'begin return (select balance from accounts where id = wanted); end';
    create function read_stable(wanted int) returns int language sql stable as 'select balance from accounts where id = wanted';
    create function update_row(wanted int) returns void language plpgsql as 'begin update accounts set balance = balance + 1 where id = wanted; end';
    create function set_tenant(wanted int) returns text language plpgsql as $$begin return set_config('app.tenant', wanted::text, false); end$$;
    create function lock_briefly(wanted int) returns void language plpgsql as
        'begin perform pg_advisory_lock(wanted); perform pg_advisory_unlock(wanted); end'"""
READ = "SELECT balance FROM accounts WHERE id = :id"
NEW_CONNECTION = "new connection for each query"
WORKLOADS = {
    "PL/pgSQL function that reads": ["SELECT read_row(:id)"],
    "STABLE SQL function": ["SELECT read_stable(:id)"],
    "uuid_generate_v4()": ["SELECT uuid_generate_v4()"],
    "PL/pgSQL function that updates": ["SELECT update_row(:id)"],
    "autocommit UPDATE": ["UPDATE accounts SET balance = balance + 1 WHERE id = :id"],
    "SET search_path and a query": ["SET search_path = public", READ],
    "function that sets a parameter": ["SELECT set_tenant(:id)"],
    "function that takes a session lock": ["SELECT lock_briefly(:id)"],
    "plain query": [READ],
    NEW_CONNECTION: [READ],
    "block": ["BEGIN", READ, "COMMIT"],
    "SET LOCAL": ["BEGIN", "SET LOCAL work_mem = '8MB'", READ, "COMMIT"],
    "local set_config()": ["BEGIN", "SELECT set_config('app.tenant', 'a', true)", READ, "COMMIT"],
}
SHARED_SETTINGS = ("pool_mode", "default_pool_size", "max_client_conn", "max_prepared_statements", "auth_type", "ignore_startup_parameters")


def harness(module: str) -> typing.Any:
    """The test harness has no types. bench/pooler.py adds it to the path."""
    return importlib.import_module(f"harness.{module}")


@contextlib.contextmanager
def running_cluster() -> typing.Iterator[typing.Any]:
    with harness("ports").offset() as offset:
        cluster = harness("cluster").Cluster(harness("cluster").fresh_folder(), offset=offset, name=f"bench{os.getpid()}")
        try:
            cluster.up()
            cluster.wait_healthy()
            with psycopg.connect(cluster.endpoints.conninfo(read_write=True), autocommit=True) as connection:
                connection.execute(SCHEMA)
                connection.execute("vacuum analyze accounts")
            yield cluster
        finally:
            harness("cluster").destroy(cluster)


def make_pooler(system: str, programs: pathlib.Path, directory: str, cluster: typing.Any, password: str) -> typing.Any:
    ini = pathlib.Path(cluster.data_dir, "pooler", "pooler.ini").read_text()
    if system == "pgbouncer":
        settings = {name: value for name, value in re.findall(r"^(\w+) = (.*)", ini, re.M) if name in SHARED_SETTINGS}
        primary = {"postgres": f"host=127.0.0.1 port={cluster.primary().port}"}
        return harness("pooler").PgBouncer(directory, "13", primary, users=f'"postgres" "{password}"\n', **settings)
    pooler = harness("pooler").Pooler(directory, {}, name=system)
    pooler.put(pooler.file, re.sub(r"^listen_port = .*", f"listen_port = {pooler.port}", ini, flags=re.M))
    pooler.arguments[0], pooler.user = str(programs / system), harness("pooler").USER
    return pooler


def rate(port: int, password: str, protocol: str, script: pathlib.Path, *limit: str) -> float:
    """Transactions per second, without the first logins."""
    command = [f"{harness('pooler').BIN}/pgbench", "-h", "127.0.0.1", "-p", str(port), "-U", "postgres", "-n", "-M", protocol, "-c", str(CLIENTS),
               "-f", str(script), *limit, "postgres"]
    done = subprocess.run(command, env={**os.environ, "PGPASSWORD": password}, capture_output=True, text=True)
    if done.returncode != 0 or "number of failed transactions: 0 " not in done.stdout:
        raise SystemExit(f"pgbench failed: {done.stdout}{done.stderr}")
    return float(re.findall(r"^tps = ([\d.]+)", done.stdout, re.M)[0])


def measure(systems: list[str], programs: pathlib.Path, options: argparse.Namespace) -> typing.Iterator[tuple[str, list[dict[str, float]]]]:
    """Yields the title of each workload and protocol, and the rates of each round. Each round starts with a different system."""
    with running_cluster() as cluster, harness("pooler").open_folder() as directory, contextlib.ExitStack() as stack:
        password = re.findall(r"^(?:[^:\n]*:){3}postgres:(.*)", pathlib.Path(cluster.endpoints.passfile).read_text(), re.M)[0]
        ports = {}
        for system in systems:
            pooler = make_pooler(system, programs, directory, cluster, password)
            stack.callback(pooler.stop)
            ports[system] = pooler.start().port
        script = pathlib.Path(directory, "script")
        for name, statements in WORKLOADS.items():
            if not any(word in name for word in options.workloads.split(",")):
                continue
            script.write_text(f"\\set id random(1, {ROWS})\n" + "".join(f"{sql};\n" for sql in statements))
            limit = ("-T", str(options.seconds), *(["-C"] if name == NEW_CONNECTION else []))
            for protocol in ("simple",) if name == NEW_CONNECTION else ("simple", "prepared"):
                for port in ports.values():
                    rate(port, password, protocol, script, "-t", "50")  # opens the server connections and fills the caches
                orders = [systems[number % len(systems):] + systems[:number % len(systems)] for number in range(options.repeat)]
                yield f"{name}, {protocol}", [{system: rate(ports[system], password, protocol, script, *limit) for system in order} for order in orders]
