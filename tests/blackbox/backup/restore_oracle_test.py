"""Restores to targets in random histories, compared with a model. A seed determines the steps and the targets."""
import pytest

from harness import searches
from harness.restore_oracle import History

pytestmark = pytest.mark.timeout(1200)


def test_short_history(make_cluster):
    """Recovery replayed the DROP DATABASE, and the replica could not follow a history that named the later timeline."""
    history = History(make_cluster(nodes=2), seed=0, kinds=["time"])
    history.run(["switch_wal", "commit", "create_database", "drop_database", "crash", "commit"])
    history.check(next(one for one in history.targets if one.after == "drop_database"))


def test_a_target_after_two_failovers_in_one_segment(make_cluster):
    """The replica restored the whole backup before it found that it could not follow the leader."""
    history = History(make_cluster(nodes=2), seed=0, kinds=["time"])
    history.run(["switch_wal", "commit", "crash", "crash", "commit", "commit"])
    history.check(history.targets[-1])


@pytest.mark.parametrize("number", range(searches.scaled(5)))
def test_random_history(make_cluster, number):
    seed = searches.seed() + number
    history = History(make_cluster(nodes=(2, 1, 2, 2, 3)[seed % 5]), seed)
    history.run(history.random_steps(12))
    history.check(history.random_target())
    # A stopped cluster cannot add a commit after the target.
    history.wait_archived()
    history.cluster.down()
    history.check(history.random_target())
    history.check(history.random.choice(history.offered_targets()))
