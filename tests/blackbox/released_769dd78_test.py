"""A fixture for nodes_repair_test.py. The tests of all releases are in released_test.py."""
import pytest

from harness.releases import RELEASES


@pytest.fixture
def release(program):
    return RELEASES["769dd78"].original_archives()
