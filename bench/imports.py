#!/usr/bin/python3
"""The copy time and the write pause of `pgdba import`, from PostgreSQL 13 into a cluster of three nodes.

    bench/imports.py [--megabytes 500] [--tables 4] [--jobs 4] [--rounds 3]
    bench/imports.py --megabytes 25 --tables 10000

The comparison is `pg_dump -j`, `pg_restore -j` and ANALYZE into the same cluster. Both copies run without writes.
One client writes during the cutover, and the pause is the time between its last write on the source and its first in the cluster.
"""
import argparse
import importlib
import time

from backup import cluster_of, shell
from upgrade import spread

imports = importlib.import_module("harness.imports")
postgres = importlib.import_module("harness.postgres")
ROWS_PER_MEGABYTE = 4200


def measure(megabytes: int, tables: int, jobs: int) -> tuple[float, float, float, float]:
    """Returns the durations of the dump and restore, of `import start`, of `import cutover`, and of the pause."""
    with imports.source_server(imports.older_programs()) as source, cluster_of(3) as cluster:
        cluster.wait_healthy()
        if tables > 2000:
            source.sql("postgres", "alter system set max_locks_per_transaction = 512")
            source.control("restart")
            cluster.run("cluster", "config", "set", "postgresql.parameters.max_locks_per_transaction=512", "--name", cluster.name, "--yes")
            cluster.run("cluster", "restart", "--pending", "--name", cluster.name, "--yes", seconds=300)
        imports.create_accounts(source, "shop", tables, max(megabytes * ROWS_PER_MEGABYTE // tables, 2))
        began = time.monotonic()
        shell(cluster, f"export PATH={postgres.BIN}:$PATH PGPORT={cluster.primary().port}; "
                       f"pg_dump -h {source.base} -p {source.port} -U rdsadmin -Fd -j {jobs} -f dump shop && createdb plain && "
                       f"pg_restore --no-owner -j {jobs} -d plain dump && vacuumdb --analyze-only -j {jobs} plain")
        plain = time.monotonic() - began
        shell(cluster, f"rm -r dump && dropdb -p {cluster.primary().port} plain")
        began = time.monotonic()
        imports.run_import(cluster, "start", source.url("shop"), "--app", "shop", "--jobs", jobs, seconds=7200)
        copy = time.monotonic() - began
        with imports.Application(cluster, source, "shop", imports.ORDER) as application:
            application.wait_for_write(source.port)
            began = time.monotonic()
            imports.cut_over(cluster, "shop", "--jobs", jobs, seconds=7200)
            cutover = time.monotonic() - began
            application.wait_for_write(cluster.pooler_port)
        return plain, copy, cutover, application.pause()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for name, default in (("megabytes", 500), ("tables", 4), ("jobs", 4), ("rounds", 3)):
        parser.add_argument(f"--{name}", type=int, default=default)
    options = parser.parse_args()
    rounds = [measure(options.megabytes, options.tables, options.jobs) for _ in range(options.rounds)]
    print(f"{options.megabytes} MB in {options.tables} tables, in seconds")
    for label, values in zip(("pg_dump, pg_restore and ANALYZE", "import start", "import cutover", "write pause"), zip(*rounds)):
        print(f"{label:<34}{spread(list(values))}")


if __name__ == "__main__":
    main()
