#!/usr/bin/python3
"""How long clients wait during a major upgrade of three nodes, compared with `pg_upgrade --link` on a copy of the same data.

    bench/upgrade.py [--rounds 3] [--tables 200] [--rows 500 5000]
"""
import argparse
import importlib
import statistics
import time

from backup import cluster_of, shell

upgrades = importlib.import_module("harness.upgrades")
OLD, NEW = 16, 18


def measure(tables: int, rows: int) -> tuple[float, float]:
    """Returns the duration of pg_upgrade and the longest wait of a client."""
    old, new = upgrades.programs(OLD), upgrades.programs(NEW)
    with cluster_of(3, "--pg-bin-dir", old) as cluster:
        primary = cluster.wait_healthy()
        for number in range(tables):
            primary.sql(f"create table t{number} (id int primary key, filler text)", 120)
            primary.sql(f"insert into t{number} select g, repeat('x', 200) from generate_series(1, {rows}) g", 120)
        cluster.down()
        shell(cluster, f"cp -a {primary.data} old && rm old/standby.signal && {new}/initdb -U postgres -A trust --locale=C.UTF-8 -k new && "
                       "echo 'local all all trust' > old/pg_hba.conf && : > old/postgresql.conf && sync && "
                       f"{old}/postgres --single -D old postgres < /dev/null")
        began = time.monotonic()
        shell(cluster, f"{new}/pg_upgrade --link -b {old} -B {new} -d old -D new")
        bare = time.monotonic() - began
        shell(cluster, "rm -rf old new && sync")
        cluster.up()
        with upgrades.writers(cluster.pooled()) as journal:
            upgrades.upgrade(cluster, "--pg-bin-dir", new)
        return bare, journal.longest_wait()


def spread(values: list[float]) -> str:
    return f"{statistics.median(values):.2f} ({min(values):.2f} to {max(values):.2f})"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--tables", type=int, default=200)
    parser.add_argument("--rows", type=int, nargs="+", default=[500, 5000], help="per table")
    options = parser.parse_args()
    rounds = [{rows: measure(options.tables, rows) for rows in options.rows} for _ in range(options.rounds)]
    print("| Rows per table | `pg_upgrade --link`, s | Longest wait, s | Ratio |\n|---|---|---|---|")
    for rows in options.rows:
        pairs = [each[rows] for each in rounds]
        columns = [bare for bare, _ in pairs], [wait for _, wait in pairs], [wait / bare for bare, wait in pairs]
        print(f"| {rows:,} | {' | '.join(map(spread, columns))} |")


if __name__ == "__main__":
    main()
