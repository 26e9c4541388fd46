"""Random programs give the same answers through the pooler as on direct connections. The machinery is in differential/.

After the loss of a server connection, what a client is told agrees with the tables. That mode is in differential/outcomes/.

PGDBA_POSTGRES_BIN selects the PostgreSQL version, except for the tests that name one.
"""
import itertools
import os
import re
import shutil
import sys

import pytest

from differential import exhaustive, routing
from differential.allowed import ALLOWED, EXCLUDED_FAMILIES
from differential.functions import EFFECTS, REDEFINED_EFFECTS
from differential.generator import FAMILIES
from differential.outcomes import search as outcome_search, testbed as outcome_testbed
from differential.search import search
from differential.shrinker import shrink
from differential.testbed import running_testbed
from harness import searches
from harness.pooler import BIN
from harness.tree import ROOT
from harness.upgrades import programs

SECONDS = searches.scaled(180)  # of each long search
FUNCTION_FAMILIES = ("function_writes", "function_reach", "redefinition", "implicit_blocks", "snapshots", "slow_readers", "dying",
                     "transactions", "prepared", "extended")


def binaries_of(major):
    packaged = f"/usr/lib/postgresql/{major}/bin"
    if os.path.exists(f"{packaged}/postgres"):
        return packaged
    if not shutil.which("micromamba"):
        pytest.skip(f"needs micromamba to install PostgreSQL {major}")
    return programs(major)


def check_seeds(seeds, seconds, pooled=True, recovery="off", only=None, binaries=BIN, routed=False):
    excluded = EXCLUDED_FAMILIES if pooled else ()
    with routing.running_testbed(binaries, recovery=recovery) if routed else running_testbed(binaries, pooled=pooled, recovery=recovery) as testbed:
        findings = search(testbed, seeds, seconds, only or tuple(family for family in FAMILIES if family not in excluded))
    if findings.groups:
        selection = f"--only {','.join(only)}" if only else f"--without {','.join(excluded)}" if pooled else "--direct"
        command = f"{sys.executable} tests/blackbox/differential --seeds SEED --postgres {binaries} {selection}"
        pytest.fail(f"{findings}\nTo repeat it: {command} --recovery {recovery}{' --routing' * routed}", pytrace=False)
    print(findings.summary())
    assert findings.steps > 0
    if routed:
        print(testbed.summary())
        assert testbed.reads[routing.REPLICA] > 0, "no statement ran on the replica"


def check_programs(fixed_programs, **settings):
    with running_testbed(**settings) as testbed:
        for each in fixed_programs:
            if failure := testbed.check(each):
                pytest.fail(str(shrink(testbed.check, failure, 30)), pytrace=False)
    assert testbed.compared_steps > sum(len(each.steps) for each in fixed_programs), "steps were skipped"


def check_outcomes(seeds, seconds, binaries=BIN):
    with outcome_testbed.running_testbed(binaries) as testbed:
        findings = outcome_search.search(testbed, seeds, seconds)
    if findings.groups:
        pytest.fail(f"{findings}\nTo repeat it: {sys.executable} tests/blackbox/differential/outcomes --seeds SEED --postgres {binaries}", pytrace=False)
    print(findings.summary())
    assert findings.recoveries["retried"] > 0, "no transaction was recovered"


def test_one_minute(program):
    check_seeds(range(1, 201), 60)


def test_with_transaction_recovery(program):
    check_seeds(range(1, 101), 30, recovery="retry")


@pytest.mark.short_lease  # a slow login ends the comparison of a program
def test_with_routing(program):
    check_seeds(range(1, 13), 60, recovery="retry", routed=True)


def test_functions_and_hidden_blocks(program):
    check_seeds(range(1, 61), 25, recovery="retry", only=FUNCTION_FAMILIES)


def test_every_way_to_leave_session_state(program):
    redefinitions = [exhaustive.every_redefinition(effect, through_pooler=True) for effect in REDEFINED_EFFECTS]
    check_programs([*map(exhaustive.every_path, EFFECTS), *redefinitions])


def test_nothing_leaks_without_the_analysis(program):
    """With session_tracking = text, the pooler examines no function, trigger, view or policy."""
    check_programs([*map(exhaustive.every_path_unnoticed, EFFECTS)], tracking="text")


def test_without_the_reset_as_well_every_effect_leaks(program):
    with running_testbed(tracking="text", session_reset=0) as testbed:
        leaking = {effect for effect in EFFECTS if testbed.check(exhaustive.every_path_unnoticed(effect), seconds=2)}
    assert leaking == set(EFFECTS) - {"nothing", "timezone"}  # PostgreSQL reports the time zone by itself


def test_every_redefinition_from_elsewhere(program):
    check_programs([exhaustive.every_redefinition(effect, through_pooler=False) for effect in REDEFINED_EFFECTS])


def test_outcomes_after_cuts(program):
    check_outcomes(range(600), 25)


@pytest.mark.timeout(SECONDS + 400)
@pytest.mark.parametrize("recovery", ["off", "replay"])
def test_new_programs(program, recovery):
    check_seeds(itertools.count(searches.seed()), SECONDS, recovery=recovery)


@pytest.mark.timeout(SECONDS + 400)
@pytest.mark.parametrize("recovery", ["off", "retry"])
def test_new_routed_programs(program, recovery):
    check_seeds(itertools.count(searches.seed()), SECONDS, recovery=recovery, routed=True)


@pytest.mark.timeout(SECONDS + 400)
@pytest.mark.parametrize("major", [15, 18])
def test_new_programs_with_retry(program, major):
    check_seeds(itertools.count(searches.seed()), SECONDS, recovery="retry", binaries=binaries_of(major))


@pytest.mark.timeout(SECONDS + 400)
@pytest.mark.parametrize("major", [15, 18])
def test_new_cuts(program, major):
    first = searches.seed()
    check_outcomes(range(first, first + 1_000_000), SECONDS, binaries_of(major))


def test_two_direct_runs_are_equal():
    """Otherwise a difference would not prove a fault of the pooler."""
    check_seeds(itertools.count(1), 60, pooled=False)


def test_the_manual_lists_the_allowed_differences():
    section = re.search(r"^#+ Allowed differences\n(.*?)^#", (ROOT / "docs/design/pooler-equivalence.md").read_text(), re.M | re.S)
    assert section, "docs/design/pooler-equivalence.md has no section 'Allowed differences'"
    assert dict(re.findall(r"^- `([a-z-]+)`: (.*)$", section[1].replace("\n  ", " "), re.M)) == ALLOWED
