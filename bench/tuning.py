#!/usr/bin/python3
"""pgbench with the settings of `pgdba node create`, compared with PostgreSQL's defaults. Requires root.

Two clusters of one server each run in namespaces, and the measurements alternate between them. The clients connect through the pooler.
The data is stored in PGDBA_TEST_DIR or /tmp, which should be on a disk. The results are medians with their spread.
"""
import argparse
import contextlib
import importlib
import os
import re
import typing

bench = importlib.import_module("pooler")  # has no types, and adds the test harness to the path
lan = importlib.import_module("harness.lan")
nodes = importlib.import_module("harness.nodes")

WORKLOADS = ("select-only", "tpcb-like")


def pgbench(server: typing.Any, *options: object) -> str:
    return str(server.command("env", f"PGPASSFILE={nodes.CONFIG_DIR}/pgpass", "pgbench", *options, server.target(), seconds=3600).out)


def prepare(server: typing.Any, tuned: bool, scale: int) -> None:
    server.report_memory(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") >> 20)
    nodes.create(server)
    if not tuned:
        settings = server.pgdba("cluster", "config", "tune", "-o", "json").json()["settings"]
        server.pgdba("cluster", "config", "set", "--yes", *(f"postgresql.parameters.{row['name']}=null" for row in settings))
        server.pgdba("cluster", "restart", "--yes")
    pgbench(server, "--initialize", "--quiet", "--scale", scale)
    server.psql("create extension pg_prewarm; select pg_prewarm('pgbench_accounts'), pg_prewarm('pgbench_accounts_pkey')", seconds=600)
    server.psql("checkpoint", seconds=600)
    buffers, size = server.psql("select current_setting('shared_buffers'), pg_size_pretty(pg_database_size('postgres'))").out.strip().split("|")
    print(f"{'tuned' if tuned else 'defaults'}: shared_buffers = {buffers}, {size} of data", flush=True)


def throughput(server: typing.Any, workload: str, options: argparse.Namespace) -> float:
    output = pgbench(server, "--no-vacuum", "--protocol=prepared", "--builtin", workload, "--client", options.clients, "--time", options.seconds)
    return float(re.findall(r"tps = ([\d.]+)", output)[-1])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for name, default in {"scale": 50, "clients": 8, "seconds": 5, "repeat": 5}.items():
        parser.add_argument(f"--{name}", type=int, default=default, help=f"default: {default}")
    options = parser.parse_args()
    with contextlib.closing(lan.Switch()) as switch, contextlib.closing(lan.Server(switch, 1)) as plain, contextlib.closing(lan.Server(switch, 2)) as tuned:
        for server in (plain, tuned):
            prepare(server, server is tuned, options.scale)
        print("\n| Workload | Defaults, transactions/s | Tuned, transactions/s | Ratio |\n|---|---|---|---|")
        for workload in WORKLOADS:
            rounds = [{server: throughput(server, workload, options) for server in ((tuned, plain) if number % 2 else (plain, tuned))}
                      for number in range(options.repeat)]
            cells = [bench.spread([each[server] for each in rounds], 0) for server in (plain, tuned)]
            print(f"| {workload} | {' | '.join(cells)} | {bench.spread([each[tuned] / each[plain] for each in rounds], 2)} |", flush=True)


if __name__ == "__main__":
    main()
