"""Steps for a cluster of servers. It has three or four of them between the steps."""
import shutil

from harness.nodes import CONFIG_DIR, listed
from harness.waiting import wait_until

from .cluster_steps import nothing
from .environments import SERVER_DIRECTORY, TIMEOUT, server_member
from .faults import all_processes
from .health import SELF_HEALING_SECONDS, find_primary
from .kinds import step
from .machines import bin_dir
from .plan import require

TIMED_OUT = 4
EXPORTER_PORT = ":9187 "


def servers(state):
    return state.servers


def all_upgraded(state):
    return state.servers and state.complete


def wait_writable(life, machine):
    """For a command that changes the set of servers, which must be repeated before the cluster can be healthy."""
    return lambda: wait_until(f"a write through {machine.name}", 2 * SELF_HEALING_SECONDS, lambda: machine.command(
        "env", f"PGPASSFILE={CONFIG_DIR}/pgpass", f"{bin_dir(life.version)}/psql", "-Xc", "insert into probe default values", machine.target("books")), every=1)


def require_servers(life):
    actual = {name: entry["address"] for name, entry in listed(life.machine()).items()}
    require(actual == {member.name: member.host for member in life.environment.members}, "effect", f"`node list` has {actual}")


def issue_token(life, *options):
    issuer = next(machine for machine in life.environment.machines if machine.path(f"{CONFIG_DIR}/ca.key").exists())
    return life.operator.run(issuer, "node", "token", *options).out.split()[-1]


def add_server(life, machine, token, disturb):
    life.operator.run_step(machine, "node", "join", token, "--pg-bin-dir", bin_dir(life.version), *TIMEOUT, settle=wait_writable(life, life.machine()),
                           disturb=disturb)
    life.environment.members = [*life.environment.members, server_member(machine)]


def forget(life, member):
    life.environment.members = [other for other in life.environment.members if other != member]


def lose(life, member):
    life.transcript.note(f"{member.name} loses its power permanently")
    forget(life, member)
    member.machine.unplug()
    member.machine.power_off()


@step("node token", "node join", weight=3, seconds=6, when=lambda state: all_upgraded(state) and state.size == 3, then={"size": 4})
def join(life, choice):
    add_server(life, life.environment.new_machine(), issue_token(life), True)
    require_servers(life)


@step("node leave", weight=8, when=lambda state: all_upgraded(state) and state.size == 4, then={"size": 3, "removed_server": True})
def leave(life, choice):
    member = life.running[choice % len(life.running)]
    other = next(machine for machine in life.environment.machines if machine is not member.machine)
    life.operator.run_step(member.machine, "node", "leave", "--yes", *TIMEOUT, settle=wait_writable(life, other),
                           done=lambda: not member.machine.path(CONFIG_DIR).exists())
    forget(life, member)
    require_servers(life)
    require(not member.machine.path(CONFIG_DIR).exists(), "effect", f"{member.name} still has {CONFIG_DIR}")
    member.machine.close()


# A fault on one of the two remaining servers would also stop etcd, and the manual asks for a repair before that.
@step("node replace", "node reset", "node join", weight=3, with_faults=False, when=all_upgraded, then={"removed_server": True})
def replace(life, choice):
    member = life.running[choice % len(life.running)]
    lose(life, member)
    machine = life.machine(choice)
    wait_writable(life, machine)()
    life.operator.run_step(machine, "node", "replace", member.name, "--yes", *TIMEOUT, settle=nothing, done=lambda: member.name not in listed(machine))
    require_servers(life)
    if choice // 4 % 2 == 0:
        life.transcript.note(f"{member.name} is repaired and boots")
        member.machine.boot()
        life.operator.run(member.machine, "node", "reset", "--delete-data", "--yes")
        add_server(life, member.machine, issue_token(life), False)
    else:
        member.machine.close()
        add_server(life, life.environment.new_machine(), issue_token(life), False)


@step("node recover", "node join", weight=1, seconds=5, with_faults=False, when=lambda state: all_upgraded(state) and state.size == 3 and not state.site,
      then={"removed_server": True})
def node_recover(life, choice):
    """The primary survives, so no write may be lost."""
    for member in life.replicas:
        lose(life, member)
        member.machine.close()
    machine = life.machine()
    wait_until("`node recover` accepts that etcd has no quorum", 120, lambda: machine.pgdba("node", "recover", "--dry-run"), every=1)
    life.operator.run_step(machine, "node", "recover", "--yes", *TIMEOUT, settle=nothing)
    require_servers(life)
    for _ in range(2):
        add_server(life, life.environment.new_machine(), issue_token(life), False)


@step("node set-address", weight=3, with_faults=False, when=servers)
def set_address(life, choice):
    machine = life.machine(choice)
    machine.address = f"{machine.address.rpartition('.')[0]}.{next(life.environment.numbers)}"
    script = f"ip address flush dev eth0; ip address add {machine.address}/24 dev eth0"
    life.transcript.add(f"{machine.name}$ {script}")
    machine.command("sh", "-ec", script)
    life.operator.run_step(machine, "node", "set-address", "--yes", *TIMEOUT, settle=nothing)
    require_servers(life)


@step("node stop", "node start", weight=3, seconds=2, when=all_upgraded)
def node_stop_start(life, choice):
    machine = life.machine(choice)
    if not life.operator.run_step(machine, "node", "stop", "--yes", *TIMEOUT, settle=nothing, disturb=choice // 4 % 2 == 1).disturbed:
        left = [process.command for process in all_processes(machine) if process.state != "Z"]
        require(life.operator.step.faults or not left, "effect", f"these processes still run: {left}")  # a server that boots starts them again
    if not life.operator.run_step(machine, "node", "start", *TIMEOUT, settle=nothing, disturb=choice // 4 % 2 == 0).disturbed:
        find_primary(life.environment.members)


# After the removal of a server, the manual requires `cluster recover` too.
@step("stop", "node start", "node rebuild-etcd", weight=1, seconds=5, with_faults=False,
      when=lambda state: all_upgraded(state) and state.size == 3 and not state.removed_server)
def rebuild_etcd(life, choice):
    machines = life.environment.machines
    for machine in machines:
        life.operator.run(machine, "stop", "etcd")
        life.transcript.command(machine.name, ("rm", "-r", f"{SERVER_DIRECTORY}/etcd"))
        shutil.rmtree(machine.path(f"{SERVER_DIRECTORY}/etcd"))
    for machine in machines:
        life.operator.run(machine, "node", "start", "--timeout", 1, code=TIMED_OUT)
    life.operator.run_step(life.machine(choice), "node", "rebuild-etcd", "--yes", *TIMEOUT, settle=nothing)
    require_servers(life)


def switch_monitoring(life, choice, verb):
    if not life.operator.run_step(life.machine(choice), "node", "monitoring", verb, "--yes", *TIMEOUT).disturbed:
        for machine in life.environment.machines:
            require((EXPORTER_PORT in machine.command("ss", "-Hltn").out) == (verb == "enable"), "effect", f"the exporter of {machine.name} is not {verb}d")


@step("node monitoring enable", weight=1, when=lambda state: all_upgraded(state) and not state.monitoring, then={"monitoring": True})
def monitoring_enable(life, choice):
    switch_monitoring(life, choice, "enable")


@step("node monitoring disable", when=lambda state: state.monitoring, then={"monitoring": False})
def monitoring_disable(life, choice):
    switch_monitoring(life, choice, "disable")
