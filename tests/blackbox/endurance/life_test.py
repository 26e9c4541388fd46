"""Random sequences of operator commands and faults (life/). PGDBA_LIFE_SECONDS sets the duration, and PGDBA_LIFE_SEED the first seed."""
import os
import sys

import pytest

from harness.pooler import BIN
from harness.promises import promise
from life.generator import KINDS, draw, tour
from life.plan import Plan, Setup
from life.search import Search

SECONDS = int(os.environ.get("PGDBA_LIFE_SECONDS", 1200))
FIRST_SEED = int(os.environ.get("PGDBA_LIFE_SEED", 1))
SHRINK_SECONDS = 420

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
        promise(failure.check not in ("lost writes", "unexpected writes", "two primaries", "contents"), str(failure))
        pytest.fail(str(failure), pytrace=False)


def test_a_short_life(search):
    """A password change, a crash, and a `reinit`, which is interrupted only if it is slow."""
    plan = Plan(Setup("up", int(BIN.split("/")[-2]), installed=True), draw(615, "up", length=3).steps)
    require_success(search.run(plan))
    assert sum(search.occurred("step").values()) == len(plan.steps) and search.occurred("fault")


@pytest.mark.timeout(2100)
@pytest.mark.parametrize("environment", ["up", "servers"])
def test_every_step_undisturbed(search, environment):
    plan = tour(environment)
    require_success(search.run(plan))
    assert set(search.occurred("step")) == {step.kind for step in plan.steps}
    assert set(search.occurred("command")) >= {command for step in plan.steps for command in KINDS[step.kind].commands}


@pytest.mark.parametrize("environment", ["up", "servers"])
def test_random_lives(search, environment):
    require_success(next(search.failures(environment, FIRST_SEED, SECONDS), None))
    assert search.occurred("step"), "the time ended before the first step"
