#!/usr/bin/python3
"""How long clients wait for a write when their primary goes away: each round of many, not a median of five. See bench/README.md.

    bench/waits.py [--rounds 30] [--events postmaster,node,switchover] [--program NAME=PATH …] [--writers 16]
                   [--settings usual,idle,busy-disk,5-nodes,1ms,20ms] [--other-rounds 10] [--patroni-rounds 2] [--picture FILE.svg] [--json FILE]
    bench/waits.py --outages [FAULT,…] [--outage-rounds 3] [--json FILE]

Programs take turns, each on a cluster of its own, so that both meet the same noise. What the agents and PostgreSQL log says where the time goes.
"""
import argparse
import calendar
import contextlib
import importlib
import json
import math
import os
import re
import statistics
import sys
import tempfile
import threading
import time
import typing

import distant
import outages
from outage_faults import FAULTS

systems = importlib.import_module("systems")  # has no types, and brings the tests' harness
Traffic = importlib.import_module("harness.traffic").Traffic

SETTINGS = ("usual", "idle", "busy-disk", "5-nodes", "1ms", "20ms")
GOALS = {"postmaster": 0.5, "node": 0.7, "switchover": 0.4}  # seconds, of 95 in 100 rounds
# What happens one after the other, by the first line of any member's log that says so. The raw action lines are those of older releases.
PHASES = (
    ("noticed", r"ha: (postgres ended unexpectedly|.*replication (ended|disconnected)|txn .*put suspect|.*switchover to \S+: draining|txn .*switchover to "
                r"|PostgreSQL exited unexpectedly|reporting a suspected leader failure|updating the handover state: switchover to )"),
    ("held", r"holding new transactions"),
    ("decided", r"ha: txn .*put switchover: (postgres died|stopped at)|ha: write_freeze_record"
                r"|ha: updating the handover state: (PostgreSQL exited at|stopped at)|ha: joining the election"),
    ("frozen", r"ha: txn .*put promise|ha: updating the (election promise|LSN report)"),
    ("lock", r"ha: becoming the primary of term"),
    ("promoted", r"LOG:  archive recovery complete"),
    ("gate open", r"ha: apply_config upstream=none .*gate=open|ha: configuring PostgreSQL to accept client connections"
                  r"|ha: updating synchronous_standby_names .*are accepted"),
)
SEEN = ("first commit", "all served")  # by the clients: one has had an answer of the new primary, and the one that waited longest
Round = dict[str, typing.Any]  # wait, errors, acknowledged, lost, phases, what the command line said, and the log of a slow one
Results = dict[str, dict[str, list[Round]]]  # by event, then by setting and program
STAMP = re.compile(r"^(?:\S+ +\| )?(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d:\d\d)\.(\d{3})")


def logged(log: str, since: float, seconds: float) -> list[tuple[float, str]]:
    """(seconds after `since`, line) of what the members have said in so many seconds, in order."""
    found = []
    for line in log.splitlines():
        if stamp := STAMP.match(line):
            at = calendar.timegm(time.strptime(f"{stamp[1]} {stamp[2]}", "%Y-%m-%d %H:%M:%S")) + int(stamp[3]) / 1000
            if since <= at <= since + seconds:
                found.append((at - since, line))
    return sorted(found)


def phases(lines: list[tuple[float, str]]) -> dict[str, float]:
    """When each phase had come, in seconds; a phase that this event does not have is left out."""
    out: dict[str, float] = {}
    after = 0.0
    for name, pattern in PHASES:
        at = next((timestamp for timestamp, line in lines if timestamp >= after and re.search(pattern, line)), None)
        if at is not None:
            out[name] = after = at
    return out


@contextlib.contextmanager
def busy_disk() -> typing.Iterator[None]:
    """Somebody writes and flushes 8 MB after 8 MB on the clusters' file system."""
    stop = threading.Event()

    def write() -> None:
        block = os.urandom(8 << 20)
        with tempfile.TemporaryFile(dir="/tmp") as file:
            while not stop.is_set():
                os.pwrite(file.fileno(), block, 0)
                os.fsync(file.fileno())

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def what_clients_saw(journal: typing.Any, began: float) -> Round:
    """A client whose write has failed waits at its login, so the time without any commit counts as a wait, too."""
    writes = [write for write in journal.acknowledged() if write.answered >= began]
    timestamps = sorted([began, *(write.answered for write in writes)])
    gap, first = max((after - before, after) for before, after in zip(timestamps, timestamps[1:]))
    last = max((write.answered for write in writes if write.sent < first), default=first)
    verdict = journal.verify()
    return {"wait": max(gap, journal.longest_wait(began)), "errors": sum(write.answered >= began for write in journal.errors()),
            "acknowledged": verdict.acknowledged, "lost": len(verdict.lost), "phases": dict(zip(SEEN, (first - began, last - began)))}


def one_round(system: typing.Any, event: str, writers: int) -> Round:
    system.wait_ready()
    os.sync()  # what the round before has left unwritten, perhaps of the other cluster, is not this one's to wait for
    leader = system.leader()
    said = None
    with system.beside_clients(leader), Traffic(writers=writers, **system.clients()) as journal:
        journal.wait_steady()
        wall, began = time.time(), time.monotonic()
        if event == "postmaster":
            system.kill_postmaster(leader)
        elif event == "node":
            system.kill_node(leader)
        else:
            said = re.search(r"writes were (?:away|unavailable) for ([\d.]+) s", system.switchover(leader, system.others(leader)[0]) or "")
        time.sleep(0.1)  # backends briefly outlive their postmaster
        journal.settle(120)
        time.sleep(0.3)  # those who still wait are heard, too
        journal.stop()
        if event == "node":
            system.start_node(leader)
        system.wait_ready()
        out = what_clients_saw(journal, began)
    lines = logged(system.log(), wall, out["phases"]["first commit"])
    out["phases"].update(phases(lines))
    if out["wait"] > GOALS[event]:
        out["log"] = [f"{timestamp:.3f} {line}" for timestamp, line in lines]
    return {**out, "said": float(said[1]) if said else None}


def percentile(values: list[float], share: float) -> float:
    return sorted(values)[min(len(values) - 1, int(share * len(values)))]


def draw(results: Results, path: str) -> None:
    """One strip for each event and program: a dot is a round."""
    width, strip, left = 760, 22, 230
    rows = [(event, name, waits) for event, by_name in results.items() for name, waits in by_name.items()]

    def place(seconds: float) -> float:
        return left + math.log(max(seconds, 0.1) / 0.1, 600) * (width - left - 10)  # from 0.1 s to a minute

    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {strip * len(rows) + 30}" font-family="sans-serif" font-size="12">',
             '<rect width="100%" height="100%" fill="white"/>']
    for number, (event, name, waits) in enumerate(rows):
        y = number * strip + 20
        parts.append(f'<text x="4" y="{y + 4}">{event}, {name}</text><path d="M{left} {y}H{width - 10}" stroke="#bbb"/>')
        for one in waits:
            parts.append(f'<circle cx="{place(one["wait"]):.1f}" cy="{y}" r="4" fill="#1f6feb" fill-opacity="0.35"/>')
    for tick in (0.1, 0.2, 0.5, 1, 2, 5, 10, 20):
        parts.append(f'<text text-anchor="middle" x="{place(tick):.0f}" y="{strip * len(rows) + 24}">{tick} s</text>')
    with open(path, "w") as file:
        file.write("\n".join([*parts, "</svg>\n"]))


def report(results: Results) -> None:
    print("| event | setting, program | rounds | median | 95 of 100 | longest | errors a round | lost |\n|---|---|---|---|---|---|---|---|")
    for event, by_name in results.items():
        for name, rounds in by_name.items():
            waits = [one["wait"] for one in rounds]
            errors, lost, acknowledged = (sum(one[what] for one in rounds) for what in ("errors", "lost", "acknowledged"))
            print(f"| {event} | {name} | {len(rounds)} | {statistics.median(waits):.2f} s | {percentile(waits, 0.95):.2f} s | {max(waits):.2f} s"
                  f" | {errors / len(rounds):.1f} | {lost} of {acknowledged:,} |")
    print("\nGoals of the usual setting, for 95 of 100: " + ", ".join(f"{event} ≤ {goal} s" for event, goal in GOALS.items()))
    for name, rounds in results.get("switchover", {}).items():
        if said := [one["said"] for one in rounds if one["said"]]:
            print(f"The command line's \"writes were unavailable\", {name}: median {statistics.median(said):.2f} s")
    print("\nWhen each phase had come, median and 95 of 100, in seconds after the event:")
    for event, by_name in results.items():
        for name, rounds in by_name.items():
            parts = []
            for phase in [*(phase for phase, _ in PHASES), *SEEN]:
                times = [one["phases"][phase] for one in rounds if phase in one["phases"]]
                if times:
                    parts.append(f"{phase} {statistics.median(times):.2f} ({percentile(times, 0.95):.2f})")
            print(f"- {event}, {name}: {', '.join(parts)}")


def clusters(setting: str, options: argparse.Namespace) -> typing.Iterator[tuple[str, typing.Any, int]]:
    """Those that take turns in this setting: name, system, rounds. Only the usual one compares programs."""
    if setting.endswith("ms"):
        yield "pgdba", distant.Pgdba(int(setting[:-2])), options.other_rounds
        if options.patroni_rounds:
            yield "Patroni", distant.Patroni(int(setting[:-2])), options.patroni_rounds
    elif setting == "usual" and options.program:
        for name, program in (each.split("=", 1) for each in options.program):
            system = systems.Pgdba()
            system.cluster.program = os.path.abspath(program)
            yield name, system, options.rounds
    else:
        yield "pgdba", systems.Pgdba(nodes=5 if setting == "5-nodes" else 3), options.rounds if setting == "usual" else options.other_rounds


def measure(setting: str, options: argparse.Namespace, results: Results) -> None:
    with contextlib.ExitStack() as stack:
        running = []
        for name, system, rounds in clusters(setting, options):
            stack.callback(system.stop)
            system.start()
            running.append((f"{setting}, {name}", system, rounds))
            if isinstance(system, distant.Servers):
                print(f"{setting}, {name}: a round trip between two servers takes {system.round_trip():.1f} ms")
        if setting == "busy-disk":
            stack.enter_context(busy_disk())
        for number in range(max(rounds for _, _, rounds in running)):
            for event, by_name in results.items():
                for name, system, rounds in running:
                    if number < rounds:
                        by_name.setdefault(name, []).append(one_round(system, event, 1 if setting == "idle" else options.writers))
            print(f"bench: {setting}, round {number + 1}", file=sys.stderr, flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=30)
    parser.add_argument("--other-rounds", type=int, default=10, help="in each setting but the usual one")
    parser.add_argument("--patroni-rounds", type=int, default=2)
    parser.add_argument("--settings", default=",".join(SETTINGS))
    parser.add_argument("--events", default=",".join(GOALS))
    parser.add_argument("--program", action="append", help="NAME=PATH; may be repeated")
    parser.add_argument("--writers", type=int, default=16)
    parser.add_argument("--picture", default=str(systems.ROOT / "build" / "waits.svg"))
    parser.add_argument("--json")
    parser.add_argument("--outages", nargs="?", const=",".join(FAULTS), help="measure network and etcd faults instead; default: %(const)s")
    parser.add_argument("--outage-rounds", type=int, default=3)
    options = parser.parse_args()
    if options.outages:
        if unknown := {*options.outages.split(",")} - {*FAULTS}:
            parser.error(f"unknown faults: {', '.join(unknown)}")
        outages.run(options.outages.split(","), options.outage_rounds, options.json)
        return
    if unknown := {*options.settings.split(",")} - {*SETTINGS} or {*options.events.split(",")} - {*GOALS}:
        parser.error(f"not known: {', '.join(unknown)}")
    results: Results = {event: {} for event in options.events.split(",")}
    for setting in options.settings.split(","):
        measure(setting, options, results)
    report(results)
    draw(results, options.picture)
    print(f"\nEach round as a dot: {options.picture}")
    if options.json:
        with open(options.json, "w") as file:
            json.dump(results, file, indent=1)
    if any(one["lost"] for by_name in results.values() for name, rounds in by_name.items() for one in rounds if "Patroni" not in name):
        sys.exit("bench: acknowledged writes were lost")


if __name__ == "__main__":
    main()
