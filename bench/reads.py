#!/usr/bin/python3
"""The throughput of servers with equal CPU quotas when pgdba routes reads, compared with PgBouncer in front of the primary. See bench/README.md.

Needs root, and a tree for PgBouncer: tools/debian-tree 13. A short run: bench/reads.py --only join,latency --repeat 2 --seconds 5
"""
import argparse
import contextlib
import dataclasses
import importlib
import os
import pathlib
import re
import select
import signal
import statistics
import sys
import tempfile
import time
import typing

from pooler_workloads import harness
from reads_cluster import PGBOUNCER, ROUTING_OFF, ROUTING_ON, Cluster

pooler = importlib.import_module("pooler")  # has no types, and adds the tests' harness to the path

KEY = "\\set aid random(1, 100000)\n"
SCRIPTS = {"join": pooler.JOIN, "key": KEY + "SELECT abalance FROM pgbench_accounts WHERE aid = :aid;\n",
           "write": KEY + "UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid = :aid;\n"}
NAMES = {PGBOUNCER: "PgBouncer", ROUTING_OFF: "pgdba, routing off", ROUTING_ON: "pgdba, routing on"}
WARM_UP_SECONDS = 2
DEADLINE = 120


@dataclasses.dataclass(frozen=True)
class Workload:
    title: str
    read: str = "join"
    write_percent: int = 0
    servers: int = 3
    latency: bool = False


WORKLOADS = {
    "join": Workload("Join of ten rows, no writes"),
    "join-10": Workload("Join, 10 % writes", write_percent=10),
    "key-10": Workload("Read by key, 10 % writes", "key", 10),
    "join-50": Workload("Join, 50 % writes", write_percent=50),
    "five": Workload("Five servers, join, no writes", servers=5),
    "latency": Workload("One client, idle cluster, no quota", latency=True),
}


@dataclasses.dataclass(frozen=True)
class Round:
    rate: float  # transactions per second
    replica_share: float  # of the transactions
    cores: list[float]  # used by each server
    idle_cores: float  # of the machine


def idle_seconds() -> float:
    return sum(map(int, pathlib.Path("/proc/stat").read_text().split()[4:6])) / os.sysconf("SC_CLK_TCK")


def rate_between(output: str, start: float, end: float) -> float:
    """From pgbench's progress reports, each of which covers the second before its timestamp."""
    return statistics.mean(float(rate) for stamp, rate in re.findall(r"^progress: ([\d.]+) s, ([\d.]+) tps", output, re.M) if start < float(stamp) <= end)


def run_round(cluster: Cluster, workload: Workload, system: str, quota: typing.Optional[float], options: argparse.Namespace) -> Round:
    """One pgbench for each pooler; for the latency, only one client of the primary's. The clients log in before the quotas apply."""
    weights = {workload.read: 100 - workload.write_percent, "write": workload.write_percent}
    arguments = [f"--file={options.scripts}/{name}@{weight}" for name, weight in weights.items() if weight]
    clients = 1 if workload.latency else max(options.clients // workload.servers, 1)
    arguments += [f"--protocol={options.protocol}", f"--client={clients}", "--progress=1", "--progress-timestamp", f"--time={options.seconds + DEADLINE}"]

    def counters() -> list[float]:
        return [cluster.replica_reads(), time.time(), idle_seconds(), *(each.used_seconds() for each in cluster.quotas)]

    with contextlib.ExitStack() as stack:
        loads = []
        for number in range(1 if workload.latency else workload.servers):
            loads.append(stack.enter_context(cluster.pgbench(number, system, *arguments)))
            stack.callback(loads[-1].kill)
        for load in loads:
            select.select([load.stderr], [], [], DEADLINE)  # its first report
        stack.callback(cluster.limit, None)
        cluster.limit(quota)
        time.sleep(WARM_UP_SECONDS)
        before = counters()
        time.sleep(options.seconds)
        after = counters()
        for load in loads:
            load.send_signal(signal.SIGALRM)  # its time is up
        outputs = [load.communicate(timeout=DEADLINE)[1] for load in loads]
        if any(load.returncode != 0 for load in loads):
            raise SystemExit("pgbench failed:\n" + "\n".join(outputs))
    rate = sum(rate_between(output, before[1], after[1]) for output in outputs)
    routed, elapsed, idle, *used = (now - then for now, then in zip(after, before))
    return Round(rate, routed / elapsed / rate, [each / elapsed for each in used], idle / elapsed)


def measure(cluster: Cluster, workload: Workload, options: argparse.Namespace) -> typing.Iterator[list[str]]:
    """Yields a table row for each system. They take turns at running first."""
    quota = None if workload.latency else options.cores / workload.servers
    baseline = ROUTING_OFF if workload.latency else PGBOUNCER
    rounds: dict[str, list[Round]] = {baseline: [], ROUTING_ON: []}
    for system in rounds:  # opens the server connections, which takes many seconds within a quota
        run_round(cluster, workload, system, None, argparse.Namespace(**{**vars(options), "seconds": 2}))
    for number in range(options.repeat):
        for system in sorted(rounds, reverse=number % 2 == 1):
            rounds[system].append(run_round(cluster, workload, system, quota, options))
    cluster.check_roles()
    values = {system: [1e6 / each.rate if workload.latency else each.rate for each in results] for system, results in rounds.items()}
    for system, results in rounds.items():
        ratios = [value / base for value, base in zip(values[system], values[baseline])]
        use = [pooler.spread([100 * each.cores[number] / quota for each in results], 0) for number in range(workload.servers)] if quota else []
        yield [workload.title, NAMES[system], pooler.spread(values[system], 0) + (" µs" if workload.latency else " tps"),
               "1" if system == baseline else pooler.spread(ratios, 2), pooler.spread([100 * each.replica_share for each in results], 0),
               f"{quota:.2f}" if quota else "none", "; ".join(use), pooler.spread([each.idle_cores for each in results], 2)]


def workload_list(text: str) -> list[Workload]:
    if unknown := set(text.split(",")) - set(WORKLOADS):
        raise argparse.ArgumentTypeError(f"unknown workload {', '.join(sorted(unknown))}")
    return [WORKLOADS[name] for name in text.split(",")]


def parse_arguments() -> argparse.Namespace:
    cores = len(os.sched_getaffinity(0))
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--only", type=workload_list, default=",".join(WORKLOADS), metavar="NAME,...", help="workloads (default: %(default)s)")
    add("--repeat", type=int, default=5, help="rounds (default: %(default)s)")
    add("--seconds", type=int, default=10, help="duration of a round for each system (default: %(default)s)")
    add("--clients", type=int, default=48, help="clients of all poolers together (default: %(default)s)")
    add("--protocol", choices=("simple", "extended", "prepared"), default="simple", help="pgbench's query mode (default: %(default)s)")
    add("--cores", type=float, default=cores / 2, help="sum of the quotas (default: half of the cores)")
    add("--period", type=float, default=10, metavar="MS", help="period of the quotas (default: %(default)s)")
    options = parser.parse_args()
    if min(options.repeat, options.clients) < 1 or options.seconds < 2:
        parser.error("--repeat and --clients must be at least 1, and --seconds at least 2")
    if not 0 < options.cores < cores:
        parser.error(f"--cores must be above 0 and below the {cores} cores of this machine")
    if not 1 <= options.period <= 1000 or options.period * options.cores < max(workload.servers for workload in options.only):
        parser.error("--period must be between 1 and 1000, and give each server at least 1 ms")
    return options


def main() -> None:
    options = parse_arguments()
    if not harness("tree").have("13"):
        raise SystemExit("PgBouncer is missing; as root, run: tools/debian-tree 13")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))  # removes the servers and the control groups
    header = ["Workload", "System", "Result", "Ratio", "% on replicas", "Quota in cores", "% of each quota used, primary first", "Idle cores"]
    print(f"| {' | '.join(header)} |\n{'|---' * len(header)}|", flush=True)
    with tempfile.TemporaryDirectory() as options.scripts:
        for name, text in SCRIPTS.items():
            pathlib.Path(options.scripts, name).write_text(text)
        for size in sorted({workload.servers for workload in options.only}):
            with contextlib.ExitStack() as stack:
                pooler.say(f"starting {size} servers")
                with contextlib.redirect_stdout(sys.stderr):
                    cluster = Cluster(stack, size, options.period)
                for workload in (each for each in options.only if each.servers == size):
                    for row in measure(cluster, workload, options):
                        print(f"| {' | '.join(row)} |", flush=True)


if __name__ == "__main__":
    main()
