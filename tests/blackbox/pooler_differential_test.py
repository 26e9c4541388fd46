"""Random programs give the same answers through the pooler as on direct connections. The machinery is in differential/.

PGDBA_POSTGRES_BIN selects the PostgreSQL version.
"""
import itertools
import re

import pytest

from differential.allowed import ALLOWED, EXCLUDED_FAMILIES
from differential.generator import FAMILIES
from differential.search import search
from differential.testbed import running_testbed
from harness.tree import ROOT


def check_seeds(seeds, seconds, pooled=True, recovery="off"):
    excluded = EXCLUDED_FAMILIES if pooled else ()
    with running_testbed(pooled=pooled, recovery=recovery) as testbed:
        findings = search(testbed, seeds, seconds, tuple(family for family in FAMILIES if family not in excluded))
    if findings.groups:
        command = "/usr/bin/python3 tests/blackbox/differential --seeds SEED" + (f" --without {','.join(excluded)}" if pooled else " --direct")
        pytest.fail(f"{findings}\nTo repeat it: {command} --recovery {recovery}", pytrace=False)
    print(findings.summary())
    assert findings.steps > 0


def test_one_minute(program):
    check_seeds(range(1, 201), 60)


def test_with_transaction_recovery(program):
    check_seeds(range(1, 101), 30, recovery="retry")


@pytest.mark.timeout(1000)
def test_ten_minutes_with_replay(program):
    check_seeds(itertools.count(1_000_000), 600, recovery="replay")


@pytest.mark.timeout(2200)
@pytest.mark.parametrize("first_seed", [1_000_000, 2_000_000])
def test_half_an_hour(program, first_seed):
    check_seeds(itertools.count(first_seed), 1800)


def test_two_direct_runs_are_equal():
    """Otherwise a difference would not prove a fault of the pooler."""
    check_seeds(itertools.count(1), 60, pooled=False)


def test_the_manual_lists_the_allowed_differences():
    section = re.search(r"^#+ Allowed differences\n(.*?)^#", (ROOT / "docs/pooler.md").read_text(), re.M | re.S)
    assert section, "docs/pooler.md has no section 'Allowed differences'"
    assert dict(re.findall(r"^\| `([a-z-]+)` \| (.*) \|$", section[1], re.M)) == ALLOWED
