"""Random sequences of operator commands and faults (life/)."""
import os
import sys

import pytest

from harness import searches
from harness.pooler import BIN
from harness.promises import promise
from harness.random_faults import Fault
from life.generator import KINDS, TOURS, tour
from life.plan import Plan, Setup, Step
from life.search import Search

SECONDS = searches.scaled(540)
SHRINK_SECONDS = 300

pytestmark = [pytest.mark.timeout(SECONDS + 900), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]


@pytest.fixture
def search(program, capsys):
    def log(text):
        with capsys.disabled():
            print(text, file=sys.stderr, flush=True)
    created = Search(log, SHRINK_SECONDS)
    yield created
    log(created.summary())


def require_success(failure):
    """A stall of the machine excuses no failure that concerns the data."""
    if failure:
        promise(failure.check not in ("lost writes", "unexpected writes", "two primaries", "contents", "logical replication"), str(failure))
        pytest.fail(str(failure), pytrace=False)


def test_a_short_life(search):
    """A password change, a crash, and a `reinit`, which is interrupted only if it is slow."""
    crash = Fault(kind="crash", target=0, peers=(1, 2), outgoing=False, victim="bin/etcd", seconds=12, next_starts="during", delay=0)
    steps = (Step("set_password", 23), Step("faults", 92, (crash,)), Step("reinit", 95, signal="SIGINT", signal_after=2.06))
    plan = Plan(Setup("up", int(BIN.split("/")[-2]), installed=True), steps)
    require_success(search.run(plan))
    assert sum(search.occurred("step").values()) == len(plan.steps) and search.occurred("fault")


@pytest.mark.timeout(1200)
@pytest.mark.parametrize("name", TOURS)
def test_every_step_undisturbed(search, name):
    plan = tour(name)
    require_success(search.run(plan))
    assert set(search.occurred("step")) == {step.kind for step in plan.steps}
    assert set(search.occurred("command")) >= {command for step in plan.steps for command in KINDS[step.kind].commands}


@pytest.mark.parametrize("environment", ["up", "servers"])
def test_random_lives(search, environment):
    require_success(next(search.failures(environment, searches.seed(), SECONDS), None))
    assert search.occurred("step"), "the time ended before the first step"
