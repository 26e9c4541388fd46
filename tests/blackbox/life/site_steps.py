"""Steps with a second site of one server. Each step ends with the first site as the primary site."""
import time

from harness.random_faults import both_directions, dropped
from harness.sites import DEADLINE
from harness.waiting import wait_until

from .cluster_steps import nothing
from .database import query
from .environments import TIMEOUT, server_member
from .health import find_primary
from .kinds import step
from .ledger import Loss
from .machines import bin_dir
from .plan import require
from .server_steps import all_upgraded, issue_token


def wait_for_site(life, machine, role, *flags):
    def ready():
        status = life.status(machine)
        assert status["site"]["role"] == role and status["leader"] and all({**status, **status["site"]}[flag] for flag in flags), status
        return True
    wait_until(f"{machine.name} belongs to a {role} site", DEADLINE, ready, every=1)


def change_role(life, machine, command, disturb=False):
    def settle():
        wait_until(f"the site of {machine.name} is healthy", DEADLINE, lambda: life.status(machine)["healthy"], every=1)
    life.operator.run_step(machine, "cluster", command, "--yes", *TIMEOUT, settle=settle, disturb=disturb)


def return_to_first_site(life, choice, disturb):
    site, machine = life.environment.site, life.machine(choice)
    life.ledger.wait_for_write(DEADLINE)
    life.check_data(site.address)
    wait_for_site(life, machine, "standby", "healthy", "streaming")
    change_role(life, site.machine, "demote")
    change_role(life, machine, "promote", disturb)
    life.heal()


@step("node token", "node create", weight=3, seconds=6, when=lambda state: all_upgraded(state) and not (state.site or state.logical), then={"site": True})
def site_create(life, choice):
    machine = life.environment.new_machine()
    life.operator.run_step(machine, "node", "create", "--standby-of", issue_token(life, "--standby"), "--pg-bin-dir", bin_dir(life.version), *TIMEOUT)
    life.environment.site = server_member(machine)
    require(query(life.environment.site.address, "select pg_is_in_recovery()") == ("t",), "effect", "the second site is not a standby")


@step("cluster demote", "cluster promote", weight=8, when=lambda state: state.site)
def site_swap(life, choice):
    site = life.environment.site
    change_role(life, life.machine(choice), "demote", disturb=choice // 4 % 2 == 0)
    wait_for_site(life, life.machine(choice), "standby", "healthy")
    change_role(life, site.machine, "promote")
    require(find_primary([*life.environment.members, site]) == site, "effect", "the second site is not the primary site")
    return_to_first_site(life, choice, disturb=choice // 4 % 2 == 1)
    if life.state.backups == "on":  # the archive has a gap
        life.operator.run(life.machine(choice), "backup")


# After a rewind of a site, the manual requires a new repository.
@step("cluster promote", "cluster demote", weight=8, with_faults=False, when=lambda state: state.site and state.backups in ("new", "unsupported"))
def forced_promotion(life, choice):
    """The first site accepts writes until it learns of the promotion. Those since the cut are discarded."""
    site, machine, began = life.environment.site, life.machine(choice), time.monotonic()
    (position,) = life.sql("select pg_current_wal_flush_lsn()")
    wait_until("the second site has all WAL", DEADLINE, lambda: query(site.address, f"select pg_last_wal_replay_lsn() >= '{position}'") == ("t",))
    with dropped(life.environment.switch, "sites", *both_directions(site.machine)):
        cut = (began, time.monotonic())
        life.ledger.wait_for_write(DEADLINE)
        life.operator.run_step(site.machine, "cluster", "promote", "--force", "--yes", *TIMEOUT, settle=nothing)
        reconnected = time.monotonic()
    wait_for_site(life, machine, "superseded")
    life.ledger.losses += (Loss(cut, (reconnected, time.monotonic())),)
    life.ledger.timelines_since = time.monotonic()
    wait_until("the sites are in contact", DEADLINE, lambda: life.status(machine)["site"]["other"]["reachable"], every=1)
    change_role(life, machine, "demote")
    return_to_first_site(life, choice, False)


@step("cluster unlink", weight=5, seconds=0.5, when=lambda state: state.site, then={"site": False})
def unlink(life, choice):
    site, life.environment.site = life.environment.site, None
    life.operator.run_step(life.machine(choice), "cluster", "unlink", "--yes", *TIMEOUT)
    require("site" not in life.status(life.machine(choice)), "effect", "status still shows the second site")
    life.transcript.note(f"{site.name} is switched off")
    site.machine.close()
