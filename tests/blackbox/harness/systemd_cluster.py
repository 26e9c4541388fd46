"""Fixtures for a `pgdba node` cluster on three servers that run systemd, installed as in docs/install.md."""
import concurrent.futures
import contextlib
import time

import pytest

from .booted import Booted, install_package, typed
from .lan import Switch
from .manual import manual
from .nodes import write
from .waiting import wait_until

UNITS = ETCD, AGENT, POOLER, KEEPER = [f"pgdba-prod-{name}" for name in ("etcd", "agent", "pooler", "keeper")]
SECONDS: list[float] = []  # of create, join, join


def whole(db):
    """Waits until the cluster is healthy. Returns the servers, with the primary first."""
    for server in db:
        wait_until(f"the units of {server.name}", 90, lambda: server.command("systemctl", "is-active", *UNITS).out.split() == ["active"] * 4, every=0.5)
    wait_until("both replicas confirm", 120, lambda: db[0].psql("select count(*) from pg_stat_replication where sync_state = 'quorum'").out.strip() == "2",
               every=0.5)
    for server in db:
        write(server)
    primary = db[0].psql("select inet_server_addr()").out.strip()
    return sorted(db, key=lambda server: server.address != primary)


@pytest.fixture(scope="module")
def made(packed):
    package, tree = packed
    with contextlib.ExitStack() as stack:
        switch = stack.enter_context(contextlib.closing(Switch()))
        db = [stack.enter_context(contextlib.closing(Booted(switch, number, tree))) for number in (1, 2, 3)]
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(install_package, db, [package] * 3))
        line = typed(db[0], manual("sudo pgdba node create --cluster prod")).splitlines()[-1]
        assert line.startswith(manual("sudo pgdba node join pgdba1.…").rstrip("…"))
        for server in db[1:]:
            typed(server, line)
        SECONDS.extend(server.took for server in db)
        psql = manual("sudo -u postgres PGPASSFILE=/etc/pgdba/prod/pgpass psql -h 127.0.0.1 -p 6432 postgres")
        typed(db[2], psql + " -c 'create table t (id int)'")
        yield db


@pytest.fixture
def db(made):
    began = int(time.time())
    yield whole(made)
    for server in made:
        if server.outer.poll() is not None:
            server.boot()
        print(server.command("journalctl", "-o", "short-precise", f"--since=@{began}", "-u", AGENT, "-u", POOLER, "-n", 100).out)
