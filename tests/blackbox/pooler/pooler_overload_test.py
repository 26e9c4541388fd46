"""More pools than PostgreSQL has connection slots, and statements that are too large to keep."""
import contextlib
import pathlib
import re
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Iterator

import pytest

from harness.pooler import Pooler, Postgres, running_postgres
from harness.scenarios import outcome, run, running_pooler
from harness.waiting import wait_until
from harness.wire import SYNC, Wire, bind, execute, parse, query

ROLES = [f"role{number}" for number in range(50)]
USERS = "".join(f'"{name}" ""\n' for name in ROLES)
MEGABYTE = 1 << 20


@pytest.fixture(scope="module")
def server(program: str) -> Iterator[Postgres]:
    with running_postgres("max_connections=30", "autovacuum=off") as made:
        made.sql("".join(f"create role {name} login;" for name in ROLES))
        yield made


@pytest.fixture
def postgres(server: Postgres) -> Iterator[Postgres]:
    """Fails the test if PostgreSQL has refused a login."""
    log = pathlib.Path(server.log)
    wait_until("earlier sessions have ended", 30, lambda: server.sql("select count(*) from pg_stat_activity where usename ~ '^role'") == [(0,)])
    before = len(log.read_text())
    yield server
    assert not re.findall("remaining connection slots|too many clients", log.read_text()[before:])


def connect(stack: contextlib.ExitStack, port: int, roles: list[str]) -> list[Wire]:
    return [stack.enter_context(Wire(port, role)) for role in roles]


@pytest.mark.parametrize("workers, direct", [(1, 0), (2, 12)], ids=["alone", "two workers beside direct clients"])
def test_pools_take_turns_within_max_connections(postgres: Postgres, workers: int, direct: int) -> None:
    """The pooler found the limit by refused logins, and left no slot for others."""
    with contextlib.ExitStack() as stack:
        connect(stack, postgres.port, ROLES[:direct])
        pooler = stack.enter_context(running_pooler(postgres.port, USERS, workers=workers))
        clients = connect(stack, pooler.port, ROLES)
        with ThreadPoolExecutor(len(clients)) as threads:
            for _ in range(2):
                assert list(threads.map(lambda client: client.value("select current_user from pg_sleep(0.02)"), clients)) == ROLES
        assert connect(stack, postgres.port, ROLES[:1])[0].value("select 1") == "1"
        pooler.wait_logged("max_connections of .* leaves this pooler [0-9]+ connections")


@pytest.mark.parametrize("workers", [1, 2])
def test_busy_pools_do_not_starve_another(postgres: Postgres, workers: int) -> None:
    """Their servers are never idle."""
    done = threading.Event()

    def work(client: Wire) -> None:
        while not done.is_set():
            client.sql("select pg_sleep(0.05)")

    with contextlib.ExitStack() as stack:
        pooler = stack.enter_context(running_pooler(postgres.port, USERS, workers=workers))
        busy = connect(stack, pooler.port, ROLES[:2] * 30)
        with ThreadPoolExecutor(len(busy)) as threads:
            results = threads.map(work, busy)
            try:
                wait_until("the slots are taken", 30, lambda: postgres.sql("select count(*) >= 22 from pg_stat_activity where usename ~ '^role'")[0][0])
                assert [client.value("select current_user") for client in connect(stack, pooler.port, ROLES[2:6])] == ROLES[2:6]
            finally:
                done.set()
            list(results)


def peak_memory(pooler: Pooler) -> int:
    return int(pathlib.Path(f"/proc/{pooler.child.pid}/status").read_text().split("VmHWM:")[1].split()[0]) * 1024


def padded(megabytes: int) -> str:
    return f"select 7 /*{'x' * (megabytes * MEGABYTE)}*/"


@pytest.mark.parametrize("recovery", ["off", "replay"])
def test_an_oversized_named_statement_fails_and_the_session_continues(postgres: Postgres, recovery: str) -> None:
    """It took four times its size."""
    with running_pooler(postgres.port, USERS, transaction_recovery=recovery) as pooler, Wire(pooler.port, ROLES[0]) as client:
        client.rows(parse("small", "select 1"), parse("", "select 2"), SYNC)
        before, oversized = peak_memory(pooler), parse("large", padded(40))
        assert outcome(client, oversized, run("large")) == "error 54000"
        assert outcome(client, bind(""), execute(), SYNC) == "2"
        assert outcome(client, parse("broken", "selec"), oversized, SYNC) == "error 42601"
        client.rows(query("begin"))
        assert outcome(client, oversized, SYNC) == "error 54000" and client.status == "E"
        client.rows(query("rollback"))
        assert peak_memory(pooler) - before < 20 * MEGABYTE
        assert [outcome(client, run(name)) for name in ("small", "large")] == ["1", "error 26000"]
        assert outcome(client, parse("large", padded(15)), run("large")) == "7"
