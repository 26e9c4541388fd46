"""Fixtures of the replication tests."""
import pytest

from harness.bootstrap_methods import Members
from harness.logical import enable_logical_decoding
from harness.standby_clusters import Clusters


@pytest.fixture
def clusters(site):
    return Clusters(site)


@pytest.fixture
def members(site):
    return Members(site)


@pytest.fixture
def logical(fresh):
    return enable_logical_decoding(fresh)
