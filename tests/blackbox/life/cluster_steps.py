"""Steps that apply to both deployments: roles, restarts, settings, applications and passwords."""
import json
import shlex

from harness.rotation import accepts

from .credentials import superuser_password
from .database import query
from .environments import TIMEOUT
from .health import find_primary
from .kinds import step
from .machines import bin_dir
from .plan import require

APPLICATIONS = ("shop", "wiki")


def start_time(member):
    return query(member.address, "select pg_postmaster_start_time()")[0]


def nothing():
    """For a command that is repeated at once, because the cluster cannot become healthy without it."""


@step(weight=8, while_paused=True)
def faults(life, choice):
    life.operator.play_faults()


def change_leader(life, choice, command):
    candidates = []

    def candidate():
        candidates.append(life.replica(choice))
        return candidates[-1].name
    if not life.operator.run_step(life.machine(choice), "cluster", command, "--candidate", candidate, "--yes", *TIMEOUT).disturbed:
        require(find_primary(life.running) == candidates[-1], "effect", f"{candidates[-1].name} is not the primary")


@step("cluster switchover", weight=4, seconds=1, while_paused=True)
def switchover(life, choice):
    change_leader(life, choice, "switchover")


@step("cluster failover", seconds=1)
def failover(life, choice):
    change_leader(life, choice, "failover")


@step("cluster restart", seconds=1, while_paused=True)
def restart(life, choice):
    member = life.running[choice % len(life.running)]
    before = start_time(member)
    life.operator.run_step(life.machine(choice // 4), "cluster", "restart", member.name, "--yes", *TIMEOUT)
    require(start_time(member) != before, "effect", f"{member.name} was not restarted")


@step("cluster reinit")
def reinit(life, choice):
    markers = []

    def replica():
        """A base backup omits this file, and nothing else removes it."""
        member = life.replica(choice)
        markers.append(member.machine.path(f"{member.directory}/data/pgsql_tmp_before_reinit"))
        markers[-1].touch()
        return member.name
    life.operator.run_step(life.machine(choice), "cluster", "reinit", replica, "--yes", *TIMEOUT)
    require(not markers[-1].exists(), "effect", "the replica still has its old data directory")


@step("cluster reload", weight=1, seconds=0.3, while_paused=True)
def reload(life, choice):
    member = life.running[choice % len(life.running)]
    path, line = f"{member.directory}/data/postgresql.base.conf", f"life.reloaded = {life.workload.number()}"
    life.transcript.add(f"{member.machine.name}$ echo '{line}' >> {path}")
    with open(member.machine.path(path), "a") as file:
        print(line, file=file)
    life.operator.run_step(life.machine(choice), "cluster", "reload", member.name, "--yes", *TIMEOUT)
    if not life.operator.step.faults:  # a rewind replaces the file
        require(line.endswith(f" {query(member.address, 'show life.reloaded')[0]}"), "effect", f"{member.name} has not read {path}")


@step("cluster pause", seconds=0.2, when=lambda state: not state.paused, then={"paused": True})
def pause(life, choice):
    if not life.operator.run_step(life.machine(choice), "cluster", "pause", "--yes", *TIMEOUT).disturbed:
        require(life.status(life.machine())["pause"], "effect", "the cluster is not paused")


@step("cluster resume", weight=25, seconds=0.2, while_paused=True, when=lambda state: state.paused, then={"paused": False})
def resume(life, choice):
    life.operator.run_step(life.machine(choice), "cluster", "resume", "--yes", *TIMEOUT)
    require(not life.status(life.machine())["pause"], "effect", "the cluster is still paused")


def set_parameter(life, choice, name, value, disturb=True):
    life.operator.run_step(life.machine(choice), "cluster", "config", "set", f"postgresql.parameters.{name}={value}", "--yes", disturb=disturb)
    life.parameters[name] = value


def apply_pending(life, choice, disturb):
    life.operator.run_step(life.machine(choice), "cluster", "restart", "--pending", "--yes", *TIMEOUT, disturb=disturb)
    for member in life.running:
        (pending,) = query(member.address, "select string_agg(name, ' ') from pg_settings where pending_restart")
        require(not pending, "effect", f"{member.name} still needs a restart for {pending}")


@step("cluster config set", seconds=0.5, while_paused=True)
def config(life, choice):
    set_parameter(life, choice, "work_mem", f"{5 + choice}MB")


@step("cluster apply", seconds=1, while_paused=True)
def apply_file(life, choice):
    machine, path, value = life.machine(choice), "/var/lib/cluster.yml", f"{5 + choice}MB"
    sections = life.operator.run(machine, "cluster", "export", "-o", "json").json()
    sections["parameters"]["work_mem"] = value
    sections["pooler"]["server_idle_timeout"] = 500 + choice
    life.transcript.command(machine.name, ("sh", "-c", f"echo {shlex.quote(json.dumps(sections))} > {path}"))
    machine.path(path).write_text(json.dumps(sections))
    life.operator.run_step(machine, "cluster", "apply", path, "--yes")
    life.parameters["work_mem"] = value


# The manual requires such a change on the second site first.
@step("cluster config set", "cluster restart", seconds=5, when=lambda state: not state.site)
def restart_pending(life, choice):
    set_parameter(life, choice, "max_connections", str(80 + choice), disturb=False)
    apply_pending(life, choice, True)


@step("cluster config tune", "cluster restart", weight=1, seconds=0.5, when=lambda state: not state.site)
def tune(life, choice):
    life.operator.run_step(life.machine(choice), "cluster", "config", "tune", "--apply", "--yes")
    apply_pending(life, choice, False)
    life.parameters["log_lock_waits"] = "on"


def store_passwords(life, machine, result):
    for role in result.json()["roles"]:
        if role["password"]:
            life.credentials.set(role["name"], role["password"])
            login = machine.command("env", f"PGPASSWORD={role['password']}", f"{bin_dir(life.version)}/psql", "-Xc", "select 1", role["url"], code=None)
            require(login.code == 0, "credentials", f"the printed URL does not connect: {login}")


@step("app create", weight=3, seconds=0.5, while_paused=True, then={"has_app": True})
def app_create(life, choice):
    machine, name = life.machine(choice), APPLICATIONS[choice % len(APPLICATIONS)]
    store_passwords(life, machine, life.operator.run_step(machine, "app", "create", name, "--read-only", "-o", "json").result)
    # The manual's remedy for a password that an interrupted run did not print.
    for role, options in ((name, ()), (f"{name}_ro", ("--read-only",))):
        if role not in life.credentials.current:
            store_passwords(life, machine, life.operator.run(machine, "app", "rotate", name, *options, "--yes", "-o", "json"))


@step("app rotate", weight=4, seconds=0.3, while_paused=True, when=lambda state: state.has_app)
def app_rotate(life, choice):
    roles = sorted(life.credentials.current)
    if not roles:  # a restore or a rollback has removed the application
        return app_create(life, choice)
    machine, role = life.machine(choice), roles[choice % len(roles)]
    options = ("--read-only",) if role.endswith("_ro") else ()
    store_passwords(life, machine, life.operator.run_step(machine, "app", "rotate", role.removesuffix("_ro"), *options, "--yes", "-o", "json").result)


@step("cluster rotate-passwords", weight=3, while_paused=True, refused=lambda state: state.paused or state.site or not state.complete)
def rotate_passwords(life, choice):
    def verifiers():
        return set(life.sql("select string_agg(rolpassword, ' ') from pg_authid where rolname in ('postgres', 'replicator', 'rewinder', 'pgdba_pooler')")[0]
                   .split())
    before, old = verifiers(), superuser_password(life, life.machine())
    life.operator.run_step(life.machine(choice), "cluster", "rotate-passwords", "--superuser", "change", "--yes", *TIMEOUT)
    life.credentials.replaced["postgres"] = old
    require(not before & verifiers(), "effect", "a password was not changed")


# A failover cannot be expected to work while the stored password is wrong.
@step("cluster set-password", weight=1, seconds=0.3, with_faults=False, when=lambda state: not state.site)
def set_password(life, choice):
    role, password = ("replicator", "postgres", "rewinder", "pgdba_pooler")[choice % 4], f"Changed{life.workload.number()}"
    life.execute(f"alter role {role} password '{password}'")
    for machine in life.environment.machines:
        life.operator.run_step(machine, "cluster", "set-password", role, stdin=password, settle=nothing, disturb=machine is life.machine(choice // 4))
    if role == "postgres":
        require(accepts(life.primary.address, role, superuser_password(life, life.machine())), "effect", "the password file has the old password")
