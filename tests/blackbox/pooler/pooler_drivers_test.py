"""The same program on PostgreSQL itself and through the pooler in transaction mode, for the drivers that people use, each as it is when nothing is
set: what the program prints on PostgreSQL is what it has to print through the pooler. Two copies run at once and share two servers.

A program is `clients/app_…`. It gets a URL and a number, which is in the names of all that is its own, and prints nothing that differs from run to run.
"""
import tempfile

import pytest

from harness.drivers import COPIES, DRIVERS, ROLES, Programs, differences
from harness.pooler import Pooler, open_folder, running_postgres
from harness.servers import kill_everything_below

# Servers take turns, so that no transaction finds its client's last one by chance. Where both copies keep theirs for a while, a third is for the rest.
SETTINGS = {"pool_mode": "transaction", "default_pool_size": 2, "min_pool_size": 2, "reserve_pool_size": 1, "reserve_pool_timeout": 0.1,
            "server_round_robin": 1}
# The reserve is for the parts in which a client keeps a server while it waits for another client.
ONE_SERVER = {"default_pool_size": 1, "min_pool_size": 1, "reserve_pool_size": 2}


# Go and its libraries are half a gigabyte.


@pytest.fixture(scope="module")
def postgres():
    with running_postgres() as server:
        server.sql(ROLES)
        yield server


@pytest.fixture(scope="module")
def programs(postgres):
    with tempfile.TemporaryDirectory() as directory:  # holds executables, and /dev/shm may be mounted noexec
        yield Programs(postgres, directory)
        kill_everything_below(directory)


@pytest.fixture(params=[pytest.param({"workers": 1}, id="one worker"), pytest.param({"workers": 2}, id="two workers"),
                        pytest.param(ONE_SERVER, id="one server")])
def pooler(postgres, request):
    """One for each test: what a program leaves behind in a server must not be the next one's failure."""
    with open_folder() as directory:
        started = Pooler(directory, {"*": f"host=127.0.0.1 port={postgres.port}"}, **{**SETTINGS, **request.param}).start()
        yield started
        assert started.running(), started.logged()
        started.stop()


@pytest.mark.parametrize("driver", DRIVERS)
def test_prints_what_it_prints_without_the_pooler(programs, pooler, driver):
    expected = programs.expect(driver)
    seen = programs.run(driver, pooler.port)
    for number, wanted, got in zip(COPIES, expected, seen):
        different = differences(wanted, got)
        assert not different, f"copy {number}:\n{different}"
