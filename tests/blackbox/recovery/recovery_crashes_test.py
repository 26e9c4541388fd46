"""Transaction recovery while the primary crashes under real drivers and pgbench. A campaign stops after the first crash that causes a forbidden error."""
import collections
import contextlib
import itertools
import random
import subprocess
import time

import psycopg
import pytest

from harness import searches
from harness.crash_clients import DEADLINE, DRIVERS, SCHEMA, Campaign, Pgbench, connect_driver, timestamp
from harness.pooler import BIN
from harness.promises import promise
from harness.waiting import wait_until

pytestmark = pytest.mark.short_lease

CRASHES = searches.scaled(30)
PROCESSED = "transactions actually processed"


def wait_replaced(cluster, old):
    wait_until("another member is the primary", DEADLINE, lambda: any(node.is_primary() for node in cluster.nodes.values() if node is not old), every=0.2)


@contextlib.contextmanager
def postmaster_killed(cluster, primary):
    primary.postmaster().kill()
    yield


@contextlib.contextmanager
def node_killed(cluster, primary):
    cluster.act("kill", primary.name)
    yield
    wait_replaced(cluster, primary)
    cluster.act("start", primary.name)


@contextlib.contextmanager
def server_silent(cluster, primary):
    cluster.act("freeze", primary.name)
    yield
    wait_replaced(cluster, primary)
    cluster.act("thaw", primary.name)


def create_schema(cluster):
    primary = cluster.endpoints.conninfo(read_write=True)
    subprocess.run([f"{BIN}/pgbench", "-i", "-q", primary], check=True, capture_output=True)
    with psycopg.connect(primary, autocommit=True) as connection:
        connection.execute(SCHEMA)
        connection.execute("checkpoint")
    wait_until("the replicas have the schema", 30, lambda: all(node.sql("table parts") for node in cluster.replicas()))


def wait_progress(clients):
    """Two operations, because the first may have completed on the server before the fault."""
    targets = {client: client.successes + 2 for client in clients}
    wait_until("every client continues or fails", 2 * DEADLINE, lambda: all(client.failure or client.successes >= targets[client] for client in clients))


def crash_repeatedly(cluster, campaign, clients, benches, crashes, seed):
    delays = random.Random(seed)
    primary = cluster.primary()
    wait_progress(clients)
    for number, fault in zip(range(1, crashes + 1), itertools.cycle([postmaster_killed, node_killed, server_silent])):
        if any(client.failure for client in clients) or not all(bench.running() for bench in benches):
            return
        campaign.busy.set()
        time.sleep(delays.uniform(0.2, 0.4))
        campaign.fault = f"crash {number} at {timestamp()}: {fault.__name__}, {primary.name}"
        print(campaign.fault, flush=True)
        with fault(cluster, primary):
            wait_progress(clients)
            campaign.busy.clear()
        primary = cluster.wait_healthy()


def print_operations(clients, benches):
    line = "{:15}{:24}{:>10}  {}".format
    print(line("driver", "kind", "succeeded", "errors"))
    for client in clients:
        errors = collections.Counter(sqlstate for sqlstate, _ in client.operations.values() if sqlstate != "00000")
        print(line(client.driver, client.kind.name, client.successes, ", ".join(f"{sqlstate}: {count}" for sqlstate, count in errors.items()) or "-"))
    for bench in benches:
        print(line("pgbench", f"TPC-B, {bench.name}", bench.count(PROCESSED), f"40001: {bench.count('serialization failures')}"))


def recovery_counters(cluster):
    """Prints SHOW RECOVERY and returns its rows. An error here must not hide the errors of the clients."""
    try:
        with psycopg.connect(cluster.pooled("pgbouncer").conninfo(), autocommit=True, connect_timeout=10, row_factory=psycopg.rows.dict_row) as console:
            rows = console.execute("show recovery").fetchall()
    except psycopg.Error as error:
        print(f"SHOW RECOVERY failed: {error}")
        return []
    print("SHOW RECOVERY", *rows, sep="\n")
    return rows


def check_writes(cluster, clients):
    with psycopg.connect(cluster.endpoints.conninfo(read_write=True)) as connection:
        stored = dict(connection.execute("select id, array_agg(part order by part) from writes group by id").fetchall())
    violations = []
    for client in clients:
        for number, (sqlstate, description) in client.operations.items():
            # Any other error fails the test too, but can leave the outcome unknown.
            allowed = {"00000": [client.kind.parts], "40001": [()]}.get(sqlstate, [client.kind.parts, ()])
            if (parts := tuple(stored.pop(number, ()))) not in allowed:
                violations.append(f"operation {number} stored {parts}, expected {allowed[0]}: {description}")
    promise(not violations, "\n".join(violations))
    promise(not stored, f"rows that no client wrote: {stored}")


def check_balances(cluster, benches):
    history, *sums = cluster.primary().sql("select count(*), sum(delta), (select sum(abalance) from pgbench_accounts), (select sum(tbalance) from "
                                           "pgbench_tellers), (select sum(bbalance) from pgbench_branches) from pgbench_history", DEADLINE)
    promise(len(set(sums)) == 1, f"the sums of history, accounts, tellers and branches differ: {sums}")
    reported = sum(bench.count(PROCESSED) for bench in benches)
    promise(int(history) == reported, f"pgbench reports {reported} transactions, but its history has {history} rows")


def run_campaign(cluster, directory, drivers, crashes, seed):
    create_schema(cluster)
    campaign = Campaign()
    with contextlib.ExitStack() as cleanup:
        clients = [client for driver in drivers for client in connect_driver(cleanup, campaign, driver, directory, cluster.pooler_port)]
        benches = [Pgbench(directory, cluster.pooler_port, protocol) for protocol in ("simple", "extended", "prepared")]
        for bench in benches:
            cleanup.callback(bench.start().kill)
        for client in clients:
            client.thread.start()
        try:
            crash_repeatedly(cluster, campaign, clients, benches, crashes, seed)
        finally:
            campaign.stopping.set()
            failures = [f"pgbench, {bench.name} [{campaign.fault}]:\n{bench.tail(30)}" for bench in benches if not bench.finish()]
            for client in clients:
                client.thread.join()
            failures = sorted(client.failure for client in clients if client.failure) + failures
            if failures:
                print(cluster.describe(), *failures, sep="\n")
            print_operations(clients, benches)
            counters = recovery_counters(cluster)
    check_writes(cluster, clients)
    assert not failures, "\n".join(failures)
    check_balances(cluster, benches)
    for outcome in ("retried", "replayed", "aborted"):
        assert any(int(row[outcome]) for row in counters), f"no transaction was {outcome}, so the crashes did not test this outcome"


def test_three_crashes(fresh, tmp_path):
    """Go is installed only for the long suites."""
    run_campaign(fresh, tmp_path, [driver for driver in DRIVERS if driver != "pgx"], 3, seed=1)


@pytest.mark.timeout(300 + 30 * CRASHES)
def test_many_crashes(fresh, tmp_path):
    run_campaign(fresh, tmp_path, DRIVERS, CRASHES, searches.seed())
