"""Steps for a cluster of `up`: maintenance while much WAL is written, declared slots, and the loss of etcd's leader, keys or data."""
import json
import shutil
import signal

from harness.cluster import PROGRAM
from harness.waiting import wait_until

from .cluster_steps import nothing, start_time
from .database import query
from .environments import NAME, TIMEOUT, UP_DIRECTORY
from .faults import all_processes, belongs_to
from .kinds import step
from .local_steps import FAULT_COMMAND
from .plan import require

SLOTS = ("backup", "reports")
LEADER_KEY = f"/service/{NAME}/leader"
ETCD_FAULT = {**FAULT_COMMAND, "interruptible": False}


def write_wal(life, megabytes):
    """The rows are dropped again, so that only WAL could fill the disk."""
    for statement in (f"create table bulk as select repeat('y', 1000) from generate_series(1, {megabytes * 1000})", "drop table bulk", "checkpoint"):
        life.execute(statement, "books")


@step("stop", "start", **FAULT_COMMAND)
def replica_falls_behind(life, choice):
    """It misses more WAL than the primary keeps without a slot."""
    machine, replica = life.machine(), life.replica(choice)
    life.operator.run(machine, "stop", replica.name, "--yes", *TIMEOUT)
    write_wal(life, 300)
    life.operator.run_step(machine, "start", replica.name, *TIMEOUT, settle=nothing)


def agents_of(member):
    return [process for process in all_processes(member.machine) if process.arguments[1:2] == ("agent",) and belongs_to(member, process)]


@step("cluster pause", "start", "cluster resume", **FAULT_COMMAND)
def agent_exits_in_pause(life, choice):
    """PostgreSQL keeps running without its agent, and under the next one."""
    machine, member = life.machine(), life.running[choice % len(life.running)]
    life.operator.run(machine, "cluster", "pause", "--yes", *TIMEOUT)
    before, (agent,) = start_time(member), agents_of(member)
    life.transcript.note(f"SIGTERM for the agent of {member.name}")
    agent.send(signal.SIGTERM)
    wait_until("the agent has exited", 60, lambda: not agent.alive())
    write_wal(life, 20)
    life.operator.run_step(machine, "start", *TIMEOUT, settle=nothing)
    wait_until("another agent runs", 60, lambda: agents_of(member))
    require(start_time(member) == before, "effect", f"PostgreSQL was restarted on {member.name}")
    life.operator.run(machine, "cluster", "resume", "--yes", *TIMEOUT)


def slots_setting(names):
    """`config set` merges objects, so only null removes a declaration."""
    return "slots=" + json.dumps({name: {"type": "physical"} if name in names else None for name in SLOTS})


def wait_for_slots(life, names):
    statement = f"select coalesce(string_agg(slot_name, ' '), '') from pg_replication_slots where slot_name in {SLOTS}"
    wait_until(f"every member has the declared slots {sorted(names)}", 120,
               lambda: all(set(query(member.address, statement)[0].split()) == names for member in life.running), every=0.5)


@step("cluster config set", weight=4, seconds=0.5, when=lambda state: state.own_archive)
def toggle_slot(life, choice):
    life.physical_slots ^= {SLOTS[choice % len(SLOTS)]}
    life.operator.run_step(life.machine(), "cluster", "config", "set", slots_setting(life.physical_slots), "--yes")
    life.heal()
    wait_for_slots(life, life.physical_slots)


@step("down", "up", **FAULT_COMMAND)
def etcd_loses_data(life, choice):
    machine = life.machine()
    life.operator.run(machine, "down")
    for directory in (f"{UP_DIRECTORY}/etcd{number}/data" for number in (1, 2, 3)):
        life.transcript.command(machine.name, ("rm", "-r", directory))
        shutil.rmtree(machine.path(directory))
    life.operator.run_step(machine, "up", "--name", NAME, *TIMEOUT, settle=nothing)


@step("kill", "start", **FAULT_COMMAND)
def kill_etcd_leader(life, choice):
    life.operator.run(life.machine(), "kill", "etcd-leader", "--yes", *TIMEOUT)
    life.operator.run_step(life.machine(), "start", *TIMEOUT, settle=nothing)


def etcdctl(life, arguments, code=0):
    """`pgdba env` sets the variables of etcdctl only for a protected etcd."""
    machine = life.machine()
    members = json.loads(machine.path(f"{UP_DIRECTORY}/cluster.json").read_text())["etcd"]
    endpoints = ",".join(f"127.0.0.1:{member['client_port']}" for member in members)
    script = f'export ETCDCTL_API=3 ETCDCTL_ENDPOINTS={endpoints}; eval "$({PROGRAM} env)"; etcdctl {arguments}'
    life.transcript.add(f"{machine.name}$ ({script})")
    return machine.command("sh", "-ec", script, code=code)


def wait_for_leader_key(life):
    """Otherwise the cluster could pass as healthy before it has reacted."""
    wait_until("a member holds the leader key again", 120, lambda: etcdctl(life, f"get --keys-only {LEADER_KEY}").out.strip(), every=1)


@step(**ETCD_FAULT)
def revoke_leases(life, choice):
    """etcd before 3.4.31 does this by itself after a stall."""
    leases = etcdctl(life, "lease list").out.splitlines()[1:]
    require(leases, "effect", "etcd has no lease")
    for lease in leases:
        result = etcdctl(life, f"lease revoke {lease}", code=None)
        require(result.code == 0 or "lease not found" in result.err, "effect", str(result))  # it may have expired since
    wait_for_leader_key(life)


@step(**ETCD_FAULT)
def delete_leader_key(life, choice):
    require(etcdctl(life, f"del {LEADER_KEY}").out.strip() == "1", "effect", "etcd had no leader key")
    wait_for_leader_key(life)
