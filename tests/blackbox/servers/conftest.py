"""Fixtures of the tests of `pgdba node`."""
import contextlib
import shutil
import types

import pytest

from harness.journal import Endpoints
from harness.lan import Server, Switch
from harness.manual import manual
from harness.nodes import CONFIG_DIR, create, join, run


@pytest.fixture(scope="module")
def hosts(program):
    with contextlib.ExitStack() as stack:
        switch = stack.enter_context(contextlib.closing(Switch()))
        db1, db2, witness, app, spare = (stack.enter_context(contextlib.closing(Server(switch, number))) for number in range(1, 6))
        for host in (witness, app):
            host.command("sh", "-ec", "mount -t tmpfs tmpfs /usr/lib/postgresql; sed -i /^postgres:/d /etc/passwd /etc/shadow /etc/group /etc/gshadow")
        token = create(db1)
        # The pooler starts before db2 joins, so it has to discover that server.
        run(app, manual("sudo pgdba node join --role pooler TOKEN", TOKEN=run(db1, manual("sudo pgdba node token --role pooler")).out.split()[-1]))
        join(db2, token)
        run(witness, manual("sudo pgdba node join --role witness TOKEN", TOKEN=run(db1, manual("sudo pgdba node token --role witness")).out.split()[-1]))
        endpoints = Endpoints((6432,), passfile=shutil.copy(f"/proc/{db1.first}/root{CONFIG_DIR}/pgpass", app.home))
        yield types.SimpleNamespace(db1=db1, db2=db2, witness=witness, app=app, spare=spare, endpoints=endpoints)
