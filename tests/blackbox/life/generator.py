"""Draws plans."""
import dataclasses
import random

from harness.random_faults import draw_episode

from . import backup_steps, cluster_steps, local_steps, routine_steps, server_steps, site_steps, upgrade_steps  # noqa: F401 (they fill KINDS)
from .faults import FAULT_KINDS, FILES, OLDER_COPY, PROGRAMS
from .kinds import KINDS, State
from .plan import Plan, Setup, Step

LENGTH = 14
REFUSAL_WEIGHT = 0.25
OLDER_COPY_SHARE = 0.3  # of the steps that consist of faults

# Each kind of step once, undisturbed.
TOURS = {
    "up": "config backup_enable app_create backup switchover app_rotate restore_in_place discard_old upgrade rotate_passwords app_rotate rollback "
          "restore_elsewhere apply_file restart reinit reload pause resume rotate_passwords set_password tune restart_pending failover stop_start kill_start "
          "freeze_thaw down_up cluster_recover drill backup_disable upgrade finish",
    "servers": "app_create monitoring_enable monitoring_disable node_stop_start rebuild_etcd set_address upgrade finish join leave replace node_recover "
               "site_create site_swap apply_file forced_promotion unlink",
    "routine": "toggle_slot replica_falls_behind agent_exits_in_pause switchover revoke_leases delete_leader_key kill_etcd_leader etcd_loses_data "
               "kill_start toggle_slot",
    "logical": "switchover restart_pending failover kill_start stop_start freeze_thaw reinit switchover down_up",
}


def tour(name):
    setups = {"up": Setup("up", 14, slot=True), "servers": Setup("servers", 17, slot=True), "routine": Setup("up", 14, own_archive=True),
              "logical": Setup("up", 17, logical=True)}
    return Plan(setups[name], tuple(map(Step, TOURS[name].split())))


def draw_faults(generator, environment, count, first_delay):
    faults = []
    for fault in draw_episode(generator)[:count]:
        kind = generator.choice(FAULT_KINDS[environment])
        victims = {"missing program": PROGRAMS, "missing file": FILES}.get(kind, [fault.victim])
        faults.append(dataclasses.replace(fault, kind=kind, victim=generator.choice(victims), delay=fault.delay if faults else first_delay))
    return tuple(faults)


def draw_step(generator, environment, state):
    kinds = [kind for kind in KINDS.values() if kind.applies(state)]
    (kind,) = generator.choices(kinds, [kind.weight * (REFUSAL_WEIGHT if kind.refused(state) else 1) for kind in kinds])
    step = Step(kind.name, generator.randrange(120))
    if kind.name == "faults" and state.complete and not state.paused and generator.random() < OLDER_COPY_SHARE:
        return dataclasses.replace(step, faults=(dataclasses.replace(draw_episode(generator)[0], kind=OLDER_COPY, delay=0),))
    if kind.name == "faults":
        return dataclasses.replace(step, faults=draw_faults(generator, environment, generator.randint(1, 4), 0))
    if kind.refused(state):
        return step
    if kind.with_faults and generator.random() < 0.25:
        step = dataclasses.replace(step, faults=draw_faults(generator, environment, generator.randint(1, 2), round(generator.uniform(0, kind.seconds), 2)))
    if kind.interruptible and generator.random() < 0.25:
        step = dataclasses.replace(step, signal=generator.choice(("SIGINT", "SIGKILL")), signal_after=round(generator.uniform(0, kind.seconds), 2))
    return step


def draw(seed, environment, length=LENGTH):
    generator = random.Random(f"{environment} {seed}")
    # A life ends at its first failure. If every database had every feature, one defect would hide the others.
    setup = Setup(environment, generator.choice((14, 14, 17)), slot=generator.random() < 0.5, plain=seed % 2 == 0,
                  own_archive=environment == "up" and seed % 3 == 0, logical=seed % 3 == 1)
    state, steps = State.initial(setup), []
    for _ in range(length):
        steps.append(draw_step(generator, environment, state))
        state = KINDS[steps[-1].kind].after(state)
    if KINDS["restore_elsewhere"].applies(state):
        steps.append(Step("restore_elsewhere"))
    return Plan(setup, tuple(steps))
