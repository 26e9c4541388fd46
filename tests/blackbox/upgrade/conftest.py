"""Fixtures of the upgrade tests."""
import pytest

from harness.upgrades import programs


@pytest.fixture
def old(make_cluster):
    """old(version, nodes) returns a healthy cluster. Its logs are shown if the test fails."""
    made = []

    def make(version=16, nodes=3):
        made.append(make_cluster(nodes=nodes))
        made[-1].up("--pg-bin-dir", programs(version))
        made[-1].wait_healthy()
        return made[-1]

    yield make
    for cluster in made:
        print(cluster.describe())
