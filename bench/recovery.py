#!/usr/bin/python3
"""The cost of transaction_recovery on a quorum cluster. The modes alternate in one run; rates and memory are medians with their spread.

    bench/recovery.py [--only instructions,throughput,memory] [--repeat 3] [--seconds 1]

Requires valgrind. The delay is one way, between pooler and server. A relay adds it; at 0 ms the pooler connects directly.
"""
import argparse
import contextlib
import functools
import importlib
import os
import pathlib
import re
import subprocess
import typing

bench = importlib.import_module("pooler")  # has no types, and adds the test harness to the path
lossy_cluster = importlib.import_module("harness.lossy_cluster").lossy_cluster
open_folder = importlib.import_module("harness.pooler").open_folder

MODES = ("off", "retry", "replay")
PROTOCOLS = ("simple", "prepared")
CLIENTS = 4
SIZE_LIMIT = 1 << 20
ACCOUNT = "\\set aid random(1, 100000)\n"
READ = "SELECT abalance FROM pgbench_accounts WHERE aid = :aid;\n"
WORKLOADS = {
    "TPC-B": "",
    "read-only block": f"{ACCOUNT}BEGIN;\n{READ}{READ}COMMIT;\n",
    "autocommit write": f"{ACCOUNT}UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid = :aid;\n",
}
Result = typing.TypeVar("Result")


def start_pooler(lossy: typing.Any, mode: str, relayed: bool = False, **settings: object) -> typing.Any:
    return lossy.pooler({"postgres": f"role=primary transaction_recovery={mode}"}, relayed, transaction_recovery_size=SIZE_LIMIT,
                        default_pool_size=bench.POOL, log_connections=0, log_disconnections=0, log_stats=0, **settings)


def alternate(repeat: int, measure: typing.Callable[[str], Result]) -> list[dict[str, Result]]:
    """Each round starts with a different mode."""
    return [{mode: measure(mode) for mode in MODES[number % len(MODES):] + MODES[:number % len(MODES)]} for number in range(repeat)]


def report(title: str, rounds: list[dict[str, float]], ratios: bool = True) -> None:
    cells = [bench.spread([each[mode] for each in rounds], 0) for mode in MODES]
    cells += [bench.spread([each[mode] / each["off"] for each in rounds], 3) if ratios else "" for mode in MODES[1:]]
    print(f"| {title} | {' | '.join(cells)} |", flush=True)


def instructions_per_read(lossy: typing.Any, protocol: str, mode: str) -> float:
    """The slope between two numbers of transactions, so that startup and logins cancel out."""
    points = []
    for per_client in (50, 3050):
        with open_folder() as directory:
            os.chmod(directory, 0o777)  # the pooler changes its user before the counts are written
            wrap = ["valgrind", "--tool=callgrind", "--vgdb=no", f"--callgrind-out-file={directory}/counts"]
            counts = pathlib.Path(directory, "counts")
            with start_pooler(lossy, mode, wrap=wrap) as pooler:
                counts.chmod(0o666)
                # Both runs must open the same number of server connections: a SCRAM login costs as much as thousands of reads.
                with contextlib.ExitStack() as stack:
                    clients = [stack.enter_context(pooler.wire()) for _ in range(bench.POOL)]
                    for statement in ("begin; select 1", "commit"):
                        for client in clients:
                            client.sql(statement)
                done = bench.transactions(bench.pgbench(pooler.port, protocol, bench.POOL, "-t", str(per_client)))
            points.append((done, int(re.findall(r"^(?:summary|totals): (\d+)", counts.read_text(), re.M)[0])))
    return float((points[1][1] - points[0][1]) / (points[1][0] - points[0][0]))


def instructions(lossy: typing.Any, options: argparse.Namespace) -> None:
    """One long round: starting under valgrind is slow, and short runs differ by several percent."""
    for protocol in PROTOCOLS:
        report(f"user instructions per read, {protocol}", alternate(1, functools.partial(instructions_per_read, lossy, protocol)))


def rate(ports: dict[str, int], protocol: str, script: tuple[str, ...], seconds: int, mode: str) -> float:
    return float(bench.transactions(bench.pgbench(ports[mode], protocol, CLIENTS, "-T", str(seconds), script=script)) / seconds)


def throughput(lossy: typing.Any, options: argparse.Namespace) -> None:
    file = pathlib.Path(lossy.cluster.base, "script")
    for delay in (0, 1):
        lossy.relay.delay = delay / 1000
        with contextlib.ExitStack() as stack:
            ports = {mode: stack.enter_context(start_pooler(lossy, mode, relayed=delay > 0)).port for mode in MODES}
            for port in ports.values():
                bench.transactions(bench.pgbench(port, "simple", CLIENTS, "-t", "50", script=()))
            for name, text in WORKLOADS.items():
                file.write_text(text)
                for protocol in PROTOCOLS:
                    measure = functools.partial(rate, ports, protocol, ("-f", str(file)) if text else (), options.seconds)
                    report(f"transactions/s, {name}, {protocol}, {delay} ms", alternate(options.repeat, measure))


def memory_per_client(lossy: typing.Any, mode: str) -> dict[str, float]:
    """Growth of the resident set in kB, while each client sends and receives ten times the size limit in one transaction."""
    with start_pooler(lossy, mode) as pooler, contextlib.ExitStack() as stack:
        def resident(field: str = "VmRSS") -> float:
            return int(re.findall(rf"{field}:\s+(\d+)", pathlib.Path(f"/proc/{pooler.pid}/status").read_text())[0]) / len(clients)

        def execute(statement: str) -> None:
            for client in clients:
                client.sql(statement)

        clients = [stack.enter_context(pooler.wire()) for _ in range(8)]
        execute("begin")
        execute("insert into pgbench_history (delta) values (0)")
        before = resident()
        for _ in range(10 * 32):
            execute(f"select '{'x' * (SIZE_LIMIT // 32)}'")
        during = resident()
        execute("commit")
        peak, after = resident("VmHWM"), resident()
    return {"peak": peak - before, "before COMMIT": during - before, "after COMMIT": after - before}


def memory(lossy: typing.Any, options: argparse.Namespace) -> None:
    rounds = alternate(options.repeat, functools.partial(memory_per_client, lossy))
    for phase in rounds[0]["off"]:
        report(f"kB per client (limit {SIZE_LIMIT // 1024}), {phase}", [{mode: each[mode][phase] for mode in MODES} for each in rounds], ratios=False)


def main() -> None:
    parts = {"instructions": instructions, "throughput": throughput, "memory": memory}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", default=",".join(parts))
    parser.add_argument("--repeat", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=1, help="duration of each throughput measurement")
    options = parser.parse_args()
    if not set(options.only.split(",")) <= set(parts):
        parser.error(f"--only accepts {', '.join(parts)}")
    with lossy_cluster() as lossy:
        primary = lossy.cluster.endpoints.conninfo(read_write=True)
        subprocess.run([f"{bench.PG}/pgbench", "-i", "-q", "-s", str(CLIENTS), primary], check=True, capture_output=True)
        print("| measurement | off | retry | replay | retry / off | replay / off |\n" + "|---" * 6 + "|")
        for name in options.only.split(","):
            parts[name](lossy, options)


if __name__ == "__main__":
    main()
