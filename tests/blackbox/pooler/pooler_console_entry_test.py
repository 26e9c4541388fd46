"""An entry whose server is the console of another pooler, which rejects every SQL query."""
import contextlib

import pytest

from harness.pooler import PgBouncer, Pooler, open_folder
from harness.wire import Failed, Wire

USERS = '"admin" ""\n'
MODES = ["session", "transaction"]


def check_entry(directory, inner, mode):
    with contextlib.ExitStack() as stack:
        stack.callback(inner.stop)
        inner.start()
        outer = Pooler(directory, {"inner": f"host=127.0.0.1 port={inner.port} dbname=pgbouncer"}, USERS, "outer", pool_mode=mode, default_pool_size=2,
                       transaction_recovery="retry", workers=2)
        stack.callback(outer.stop_and_check)
        outer.start()
        for _ in range(3):
            with Wire(outer.port, "admin", "inner") as first, Wire(outer.port, "admin", "inner") as second:
                for client in (first, second):
                    assert {row["key"]: row["value"] for row in client.table("show config")}["listen_port"] == str(inner.port)
                with pytest.raises(Failed, match="08P01"):
                    first.sql("select f(1)")
                first.sql("set default_pool_size = 7")
                for client in (first, second):
                    assert {row["key"]: row["value"] for row in client.table("show config")}["default_pool_size"] == "7"
        assert sum("is not PostgreSQL" in line for line in outer.logged().splitlines()) == 1, outer.logged()


@pytest.mark.parametrize("mode", MODES)
def test_console_of_pgdba(program, mode):
    with open_folder() as directory:
        check_entry(directory, Pooler(directory, {}, USERS, "inner", admin_users="admin"), mode)


@pytest.mark.parametrize("mode", MODES)
def test_console_of_pgbouncer(program, tree13, mode):
    with open_folder() as directory:
        check_entry(directory, PgBouncer(directory, tree13, {}, users=USERS, admin_users="admin"), mode)
