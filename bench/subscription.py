#!/usr/bin/python3
"""The apply throughput of a subscription into three nodes, with synchronous_commit = off and with the default of pgdba, on.

    bench/subscription.py [--rounds 3] [--transactions 3000] [--rows 1 100]

The publisher commits a backlog while the subscription is disabled. The result is the rate at which the cluster applies it.
"""
import argparse
import importlib
import statistics
import time
import typing

from backup import cluster_of

commands, pooler, waiting = (importlib.import_module(f"harness.{name}") for name in ("commands", "pooler", "waiting"))
LEVELS = ("off", "on")
NEWEST = "select coalesce(max(id), 0) from readings"


def measure(publisher: typing.Any, primary: typing.Any, level: str, transactions: int, rows: int) -> float:
    """Returns transactions per second, from the first applied row to the last."""
    waiting.wait_until("the worker has exited", 60, lambda: primary.sql("select count(pid) from pg_stat_subscription") == ("0",))
    primary.sql(f"alter subscription bench set (synchronous_commit = {level})", 60)
    first = publisher.sql(NEWEST)[0][0]
    publisher.sql(f"do $$ begin for i in 1..{transactions} loop insert into readings (filler) "
                  f"select repeat('x', 100) from generate_series(1, {rows}); commit; end loop; end $$")
    primary.sql("alter subscription bench enable", 60)
    start = waiting.wait_until("the first rows", 120, lambda: int(primary.sql(NEWEST)[0]) - first, every=0.02)
    began = time.monotonic()
    waiting.wait_until("all rows", 1200, lambda: int(primary.sql(NEWEST)[0]) == first + transactions * rows, every=0.05)
    seconds = time.monotonic() - began
    primary.sql("alter subscription bench disable", 60)
    return float((transactions - start / rows) / seconds)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--transactions", type=int, default=3000, help="of 100 rows or more; smaller ones are ten times as many")
    parser.add_argument("--rows", type=int, nargs="+", default=[1, 100], help="per transaction")
    options = parser.parse_args()
    with cluster_of(3) as cluster, pooler.running_postgres("wal_level=logical") as publisher:
        primary = cluster.wait_healthy()
        commands.configure(cluster, "synchronous_subscriptions=false")
        table = "create table readings (id bigserial primary key, filler text)"
        publisher.sql(f"{table}; create publication bench for table readings")
        primary.sql(table, 60)
        primary.sql(f"create subscription bench connection 'host=127.0.0.1 port={publisher.port} user=postgres dbname=postgres' "
                    "publication bench with (enabled = false, copy_data = false)", 60)
        print("| Rows per transaction | `off`, transactions/s | `on`, transactions/s | Ratio |\n|---|---|---|---|")
        for rows in options.rows:
            count = options.transactions * (1 if rows >= 100 else 10)
            rounds = [[measure(publisher, primary, level, count, rows) for level in LEVELS] for _ in range(options.rounds)]
            cells = [f"{statistics.median(rates):,.0f} ({min(rates):,.0f} to {max(rates):,.0f})" for rates in zip(*rounds)]
            print(f"| {rows} | {' | '.join(cells)} | {statistics.median(on / off for off, on in rounds):.2f} |", flush=True)


if __name__ == "__main__":
    main()
