#!/usr/bin/python3
"""What pgdba adds to pgBackRest: backup, restore and commits while archiving, beside pgBackRest called by hand, in turns.

    bench/backup.py [--rounds 5] [--megabytes 1024] [--seconds 5]

Both have a cluster of one node with the same rows, and the same options of pgBackRest. A restore ends with an acknowledged write:
by hand on a bare PostgreSQL, ours through the pooler of a new cluster.
"""
import argparse
import collections
import contextlib
import glob
import importlib
import os
import pathlib
import re
import shutil
import statistics
import subprocess
import time
import typing

importlib.import_module("systems")  # brings the tests' harness, which has no types
backups, clusters, ports, servers = (importlib.import_module(f"harness.{name}") for name in ("backups", "cluster", "ports", "servers"))

USER = "postgres" if os.geteuid() == 0 else None
Figures = dict[str, list[float]]


@contextlib.contextmanager
def cluster_of(nodes: int, *options: str) -> typing.Iterator[typing.Any]:
    with ports.offset() as offset:
        cluster = clusters.Cluster(clusters.fresh_folder(), user=USER, nodes=nodes, offset=offset, profile="standard")
        try:
            cluster.up(*options)
            yield cluster
        finally:
            clusters.destroy(cluster)


def shell(cluster: typing.Any, command: str) -> str:
    password = pathlib.Path(cluster.endpoints.passfile).read_text().split(":postgres:")[-1].split()[0]
    environment = cluster.environment(PGPASSWORD=password, PGUSER="postgres", PGHOST="127.0.0.1", PGPORT=str(cluster["pg-primary"].port))
    environment["PATH"] += ":" + max(glob.glob("/usr/lib/postgresql/*/bin"))
    return str(subprocess.run(command, shell=True, check=True, stdout=subprocess.PIPE, text=True, cwd=cluster.base, env=environment,
                              **servers.as_user(USER)).stdout)


def set_up_by_hand(cluster: typing.Any) -> str:
    primary = cluster.primary()
    socket = primary.sql("show unix_socket_directories")[0].split(",")[0]
    pathlib.Path(cluster.base, "conf").write_text(
        f"[global]\nrepo1-path={cluster.base}/repository\nrepo1-retention-full=4\nrepo1-bundle=y\ncompress-type=zst\nstart-fast=y\nprocess-max=2\n"
        f"lock-path={cluster.base}/lock\nspool-path={cluster.base}/spool\nlog-level-file=off\n"
        f"[main]\npg1-path={primary.data}\npg1-port={primary.port}\npg1-socket-path={socket}\npg1-user=postgres\n")
    program = f"pgbackrest --config={cluster.base}/conf --stanza=main"
    shell(cluster, f"{program} stanza-create")
    cluster.run("cluster", "config", "set", "--yes", "postgresql.parameters.archive_mode=on",
                f"postgresql.parameters.archive_command={program} archive-push %p")
    cluster.run("cluster", "restart", "--pending", "--yes")
    shell(cluster, f"{program} backup")
    return program


def restore_by_hand(cluster: typing.Any, program: str) -> float:
    began = time.monotonic()
    try:
        shell(cluster, f"""{program} check && {program} --pg1-path=$PWD/back --archive-mode=off restore && echo 'local all all trust' > back/pg_hba.conf &&
            : > back/postgresql.conf && pg_ctl -D back -l log -o "-h '' -k $PWD -c hot_standby=off" start &&
            timeout 300 sh -c 'until psql -h $PWD -c "create table written ()" 2> /dev/null; do sleep 0.05; done'""")
        return time.monotonic() - began
    finally:
        shell(cluster, "pg_ctl -D back -m immediate stop")
        shutil.rmtree(f"{cluster.base}/back")


def restore(cluster: typing.Any) -> float:
    began = time.monotonic()
    with backups.Restored(cluster, "--to", "latest"):
        return time.monotonic() - began


def timed(work: typing.Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def compare(options: argparse.Namespace, figures: Figures) -> None:
    with cluster_of(1) as ours, cluster_of(1) as theirs:
        for cluster in (ours, theirs):
            shell(cluster, f"pgbench -i -I dtGvp -s {-(-options.megabytes // 15)} 2>&1")
        backups.enable(ours)
        program = set_up_by_hand(theirs)

        def commits(cluster: typing.Any) -> float:
            return float(re.findall(r"tps = ([\d.]+)", shell(cluster, f"pgbench -n -N -c 4 -T {options.seconds}"))[0])

        rows: dict[str, dict[str, typing.Callable[[], float]]] = {
            "commits a second": {"pgdba": lambda: commits(ours), "by hand": lambda: commits(theirs)},
            "backup, s": {"pgdba": lambda: timed(lambda: backups.backup(ours, "--full")),
                          "by hand": lambda: timed(lambda: shell(theirs, f"{program} --type=full backup"))},
            "restore, s": {"pgdba": lambda: restore(ours), "by hand": lambda: restore_by_hand(theirs, program)}}
        for number in range(options.rounds):
            for row, sides in rows.items():
                for side in sorted(sides, reverse=number % 2 == 1):
                    figures[f"{row}: {side}"].append(sides[side]())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for name, default in (("--rounds", 5), ("--megabytes", 1024), ("--seconds", 5)):
        parser.add_argument(name, type=int, default=default)
    options = parser.parse_args()
    figures: Figures = collections.defaultdict(list)
    compare(options, figures)
    with cluster_of(3) as empty:
        backups.enable(empty)
        figures["restore of three empty nodes, s"] = [restore(empty) for _ in range(options.rounds)]
    for name, values in figures.items():
        print(f"{name:36} {statistics.median(values):8.1f}  ({min(values):.1f} to {max(values):.1f})")


if __name__ == "__main__":
    main()
