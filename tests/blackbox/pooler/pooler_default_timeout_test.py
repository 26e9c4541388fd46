"""A short statement_timeout of a role or database canceled the statements that apply a client's settings, and the client was disconnected with 08007."""
import threading

import psycopg
import pytest

from harness.pooler import Pooler, open_folder, running_postgres
from harness.wire import Failed, Wire

DELAY_SECONDS = 0.5


@pytest.fixture(scope="module")
def postgres(program):
    with running_postgres("autovacuum=off") as server:
        server.sql("create role ann login")
        yield server


@pytest.fixture
def pooler(postgres):
    with open_folder() as directory:
        pooler = Pooler(directory, {"*": f"host=127.0.0.1 port={postgres.port}"}, '"ann" ""\n', pool_mode="transaction", default_pool_size=1,
                        server_tls_sslmode="disable")
        try:
            yield pooler.start()
        finally:
            pooler.stop_and_check()
            postgres.sql("set statement_timeout = 0; alter role ann reset all; alter role ann in database postgres reset all; alter role all reset all;"
                         "alter database postgres reset all")


def show(client, name):
    """The client's own statement may also exceed the timeout."""
    for _ in range(100):
        try:
            return client.value(f"show {name}")
        except Failed as error:
            assert error.sqlstate == "57014", error
    raise AssertionError(f"SHOW {name} always times out")


@pytest.mark.parametrize("earlier_settings", [{}, {"lock_timeout": "5s"}], ids=["set", "reset all"])
@pytest.mark.parametrize("owner, value", [("role ann", "90"), ("role ann in database postgres", "'90 ms'"), ("role all", "'0.09s'"),
                                          ("database postgres", "'90000us'")])
def test_settings_are_applied_despite_a_short_default_timeout(postgres, pooler, owner, value, earlier_settings):
    with psycopg.connect(host=postgres.folder, port=postgres.port, user="postgres", options="-c statement_timeout=0") as direct:
        direct.execute(f"alter {owner} set statement_timeout = {value}")
        direct.commit()
        with Wire(pooler.port, "ann", search_path="a,b") as client, Wire(pooler.port, "ann", **earlier_settings) as other:
            assert [show(each, "search_path") for each in (client, other)] == ["a,b", '"$user", public']
            # This removes set_config() from the catalog caches, so its next call waits for the lock.
            direct.execute("alter function pg_catalog.set_config cost 1")
            direct.commit()
            assert show(other, "statement_timeout") == "90ms"
            direct.execute("lock pg_proc")
            release = threading.Timer(DELAY_SECONDS, direct.commit)
            release.start()
            try:
                assert show(client, "search_path") == "a,b"
            finally:
                release.join()
            assert [show(each, "statement_timeout") for each in (client, other)] == ["90ms", "90ms"]
