"""Steps for a cluster of `up`. Where a step has two commands, its choice decides which of them is disturbed."""
import time

from harness.waiting import wait_until

from .cluster_steps import nothing
from .environments import NAME, TIMEOUT
from .faults import all_processes, belongs_to
from .health import find_primary
from .kinds import step
from .ledger import Loss
from .plan import require


def local(state):
    return not state.servers


def states_of(member):
    return {process.state for process in all_processes(member.machine) if belongs_to(member, process)} - {"Z"}


def suspend_and_continue(life, choice, first, second, expected):
    member, machine = life.running[choice % len(life.running)], life.machine()
    life.operator.run_step(machine, first, member.name, "--yes", *TIMEOUT, settle=nothing, disturb=choice // 4 % 2 == 0)
    require(states_of(member) == expected, "effect", f"after `{first}`, the processes of {member.name} are in the states {states_of(member)}")
    life.operator.run_step(machine, second, member.name, *TIMEOUT, settle=nothing, disturb=choice // 4 % 2 == 1)
    require(states_of(member) - {"T"}, "effect", f"{member.name} does not run after `{second}`")


# With a second member down, the cluster could not react, and these commands wait for that.
FAULT_COMMAND = {"weight": 1, "seconds": 1, "with_faults": False, "when": lambda state: local(state) and state.complete}


@step("stop", "start", **FAULT_COMMAND)
def stop_start(life, choice):
    suspend_and_continue(life, choice, "stop", "start", set())


@step("kill", "start", **FAULT_COMMAND)
def kill_start(life, choice):
    suspend_and_continue(life, choice, "kill", "start", set())


@step("freeze", "thaw", **FAULT_COMMAND)
def freeze_thaw(life, choice):
    suspend_and_continue(life, choice, "freeze", "thaw", {"T"})


@step("down", "up", weight=4, seconds=2, when=local)
def down_up(life, choice):
    machine = life.machine()
    life.operator.run_step(machine, "down", settle=nothing, disturb=choice % 2 == 1)
    left = [process.command for process in all_processes(machine) if process.state != "Z"]
    require(not left, "effect", f"these processes still run: {left}")
    options = ["--secure-etcd"] if choice % 5 == 4 else []
    if not life.operator.run_step(machine, "up", "--name", NAME, *options, *TIMEOUT, settle=nothing, disturb=choice % 2 == 0).disturbed:
        find_primary(life.environment.members)


@step("kill", "cluster recover", "start", **FAULT_COMMAND)
def cluster_recover(life, choice):
    """The primary and one replica fail together, and the operator accepts the loss of the writes that only they have."""
    machine, began = life.machine(), time.monotonic()
    life.heal()
    survivor = life.replica(choice)
    for member in reversed(life.running):
        if member != survivor:
            life.operator.run(machine, "kill", member.name, "--no-wait", "--yes")
    wait_until("`cluster recover` proposes the survivor", 120,
               lambda: f"would make {survivor.name} the leader" in machine.pgdba("cluster", "recover", "--dry-run", code=None).out, every=1)
    life.operator.run_step(machine, "cluster", "recover", "--yes", *TIMEOUT, settle=nothing)
    require(find_primary([survivor]) == survivor, "effect", f"{survivor.name} is not the primary")
    interval = (began, time.monotonic())
    life.ledger.losses += (Loss(interval, interval),)
    life.operator.run(machine, "start", *TIMEOUT)
