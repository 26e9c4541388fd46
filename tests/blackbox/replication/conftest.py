"""Fixtures of the replication tests."""
import pytest

from harness.bootstrap_methods import Members
from harness.commands import configure
from harness.standby_clusters import Clusters


@pytest.fixture
def clusters(site):
    return Clusters(site)


@pytest.fixture
def members(site):
    return Members(site)


@pytest.fixture
def logical(fresh):
    configure(fresh, "postgresql.parameters.wal_level=logical")
    fresh.run("cluster", "restart", "--name", fresh.name, "--pending", "--yes", seconds=120)
    fresh.wait_healthy()
    return fresh
