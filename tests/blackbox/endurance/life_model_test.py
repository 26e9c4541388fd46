"""The parts of the life test that need no server: its coverage of the commands, its plans, its shrinker and its model of the journal."""
import dataclasses
import sys

import pytest

from harness.journal import Write
from harness.tree import ROOT
from life import commands
from life.advice import DISCARDS_DATA, commands_in
from life.environments import ENVIRONMENTS
from life.faults import FAULT_KINDS
from life.generator import KINDS, TOURS, draw, tour
from life.kinds import State
from life.ledger import Loss, compare
from life.plan import Failure, Plan, Setup, Step
from life.shrinker import shrink

sys.path.insert(0, str(ROOT / "tests" / "released"))
import cli_surface  # noqa: E402

GROUPS = {"pgdba", "app", "cluster", "cluster config", "node", "node monitoring", "node service-name"}
FAULTS = next(step.faults for seed in range(100) for step in draw(seed, "servers").steps if len(set(step.faults)) == 3)


def test_every_command_has_a_step_or_a_reason(program):
    surface = cli_surface.surface(program)
    assert [group for group in GROUPS - {"pgdba"} if surface[group] != ["--help", "-h"]] == [], "a group has become a command"
    assert sorted([*commands.WITH_STEP, *commands.READ_ONLY, *commands.EXCLUDED]) == sorted(set(surface) - GROUPS)
    assert [command for command in commands.READ_ONLY if "--dry-run" in surface[command]] == []


def test_the_tours_complete_every_kind_of_step():
    completed = {"faults"}
    for plan in map(tour, TOURS):
        state = State.initial(plan.setup)
        for kind in (KINDS[step.kind] for step in plan.steps):
            assert kind.applies(state), kind.name
            completed |= set() if kind.refused(state) else {kind.name}
            state = kind.after(state)
    assert completed == set(KINDS)


def test_seeds_draw_every_kind_of_step_and_fault():
    steps = {environment: [step for seed in range(100) for step in draw(seed, environment).steps] for environment in ENVIRONMENTS}
    assert {step.kind for drawn in steps.values() for step in drawn} == set(KINDS)
    for environment, drawn in steps.items():
        assert {fault.kind for step in drawn if step.kind != "faults" for fault in step.faults} == set(FAULT_KINDS[environment])
        assert {step.signal for step in drawn} == {"", "SIGINT", "SIGKILL"}


def test_a_plan_depends_only_on_its_seed_and_can_be_stored():
    plans = [draw(seed, "servers") for seed in range(10)]
    assert plans == [draw(seed, "servers") for seed in range(10)] and len(set(plans)) == 10
    assert [Plan.from_json(plan.to_json()) for plan in plans] == plans


def restore_fails_after_rollback(plan, deadline=None):
    """Without the upgrade, the rollback fails in another way. The restore needs one particular fault."""
    for index, step in enumerate(plan.steps):
        earlier = [one.kind for one in plan.steps[:index]]
        if step.kind == "rollback" and "upgrade" not in earlier:
            return Failure(plan.with_steps(plan.steps[:index + 1]), "exit code", "")
        if step.kind == "restore_in_place" and "rollback" in earlier and FAULTS[1] in step.faults:
            return Failure(plan.with_steps(plan.steps[:index + 1]), "lost writes", "")
    return None


@pytest.fixture
def failure():
    kinds = "config upgrade backup pause resume rollback switchover restart restore_in_place reinit".split()
    return restore_fails_after_rollback(Plan(Setup("up", 14, slot=True), tuple(Step(kind, faults=FAULTS, signal="SIGINT") for kind in kinds)))


def test_shrinking_keeps_only_what_the_same_failure_needs(failure):
    attempts = []
    shrunk = shrink(lambda plan, deadline: attempts.append(plan) or restore_fails_after_rollback(plan), failure, 60)
    assert shrunk.plan == Plan(Setup("up", 14), (Step("upgrade"), Step("rollback"), Step("restore_in_place", faults=FAULTS[1:2])))
    assert len(attempts) == len(set(attempts))


def test_a_failure_that_does_not_recur_is_reported_unchanged(failure):
    assert shrink(lambda plan, deadline: None, failure, 60) is failure


def test_shrinking_starts_no_attempt_without_time_or_steps(failure):
    in_setup = dataclasses.replace(failure, plan=failure.plan.with_steps([]))
    assert shrink(pytest.fail, failure, 0) is failure and shrink(pytest.fail, in_setup, 60) is in_setup


def test_only_writes_near_the_ends_of_a_discarded_period_are_undecided():
    writes = [Write(second, "ok", second, second + 0.1, 0, 1, "") for second in range(1, 8)] + [Write(8, "failed", 8, 8.1, 0, 1, "")]
    losses = [Loss(cut=(1.9, 2.5), resumed=(4.5, 5.5))]
    assert compare(writes, losses, set()) == ([1, 6, 7], [])
    assert compare(writes, losses, set(range(1, 9))) == ([], [3, 4, 8])


def test_commands_are_found_in_the_sentences_of_status():
    text = "db2 lacks WAL: pgdba cluster reinit db2 --name prod clones it (pgdba up starts it again); or run pgdba cluster recover, as pgdba says"
    found = list(commands_in(text, ["db2"]))
    assert found == ["pgdba cluster reinit db2 --name prod", "pgdba up", "pgdba cluster recover"]
    assert [bool(DISCARDS_DATA.search(command)) for command in found] == [False, False, True]
