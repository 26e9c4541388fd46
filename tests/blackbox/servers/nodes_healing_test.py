"""Three servers become healthy without an operator after any faults that leave their disks intact.

No acknowledged write may be lost either, although the faults overlap: a leader that committed alone remains the only member that can lead,
and nothing here overrides that with `cluster recover`.
"""
import os
import pathlib
import subprocess
import sys
import time

import pytest

from harness import searches
from harness.nodes import three
from harness.random_faults import RandomFaults, processes_of, without_power
from harness.releases import DEADLINE, wait_healthy, write_load
from harness.sites import direct
from harness.waiting import wait_until

SECONDS = searches.scaled(600)
CHECKSUM = "select count(*), sum(hashint8(id)::bigint) from journal"

pytestmark = [pytest.mark.timeout(SECONDS + 900), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]


def state_directory(server):
    return pathlib.Path(server.base, "lib", "pgdba", "prod")


@pytest.fixture
def members(servers):
    cluster = three(servers)[1:]
    wait_healthy(cluster[0])
    yield cluster
    for server in cluster:  # shown when the test has failed
        for path in (*state_directory(server).glob("log/[ap]*.log"), *pathlib.Path(server.base).glob("lib/boot.log")):
            print(f"--- {path.name} of {server.name}", *path.read_text(errors="replace").splitlines()[-150:], sep="\n")


def wait_until_healed(members, journal):
    began = time.monotonic()
    for server in members:
        wait_healthy(server)
        wait_until(f"a write through {server.name}", DEADLINE, lambda: server.psql("insert into t values (1)"), every=0.5)
    healthy = time.monotonic()
    wait_until("an acknowledged write", DEADLINE, lambda: journal.acknowledged_since(healthy))
    return healthy - began


def test_random_faults_end_healthy(members, capsys):
    def log(text):
        with capsys.disabled():
            print(time.strftime("%T", time.gmtime()), text, file=sys.stderr, flush=True)

    faults = RandomFaults(members, searches.seed(), log)
    with write_load(members) as journal:
        journal.pause = 0.1
        members[0].psql("alter table journal add padding text default repeat('x', 1600)")  # every commit needs a large packet
        end = time.monotonic() + SECONDS
        while time.monotonic() < end:
            faults.run_episode()
            seconds = wait_until_healed(members, journal)
            log(f"healthy after {seconds:.0f} s; {faults.count} faults, {faults.during_copies} during a copy, {journal.count('ok')} writes")
        journal.stop()
        journal.verify().check(at_least=SECONDS // 10)
    wait_until("all members have the same rows", DEADLINE, lambda: len({direct(server, CHECKSUM).out for server in members}) == 1, every=0.5)


def test_a_rewind_ends_when_its_source_loses_power(members):
    """pg_rewind waited for two hours, and the member stayed out of the cluster."""
    old = members[0]
    with write_load(members[1:]) as journal:
        wait_until("the first writes", 60, lambda: journal.count("ok") > 10)
        old.unplug()
        old.command("env", "PGOPTIONS=-c synchronous_commit=local", "PGPASSFILE=/etc/pgdba/prod/pgpass", "psql", "-Xc", "insert into t values (0)",
                    old.target() + " port=5432")
        with without_power(old):
            source = wait_until("a new primary", 60, lambda: next(server for server in members[1:] if processes_of(server, ": walwriter")))
        # A slow link keeps the transfer open until the fault.
        shape = ["nsenter", f"--target={old.switch.first}", "--net", "tc", "qdisc"]
        subprocess.run([*shape, "add", "dev", old.name, "root", "tbf", "rate", "40mbit", "burst", "256k", "latency", "50ms"], check=True)
        wait_until("pg_rewind changes the data", DEADLINE, lambda: list(state_directory(old).glob("*/unusable")) and processes_of(source, "rewinder"))
        (rewind,) = processes_of(old, "bin/pg_rewind")
        with without_power(source):
            wait_until("pg_rewind has exited", DEADLINE, lambda: not rewind.alive())
            assert "Connection timed out" in wait_until("the agent reports the cause", 60, lambda: next(
                line for line in (state_directory(old) / "log/agent.log").read_text().splitlines() if "pg_rewind exited" in line))
            subprocess.run([*shape, "delete", "dev", old.name, "root"], check=True)
        wait_until_healed(members, journal)
        journal.stop()
        journal.verify().check()
