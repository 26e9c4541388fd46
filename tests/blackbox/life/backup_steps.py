"""Backups and restores."""
import contextlib
import glob
import time

from harness.backups import next_second
from harness.lan import network_of
from harness.waiting import wait_until

from .database import FIXED_SEARCH_PATH
from .environments import NAME, TIMEOUT
from .kinds import step
from .plan import require

KEPT_BACKUPS = 100  # no restore point expires


def enabled(state):
    return state.backups == "on"


def catalog(life):
    result = life.machine().pgdba("backup", "list", "-o", "json", code=None)
    require(result.code == 0, "backup list", str(result))
    return result.json()


def labels(life):
    return {entry["label"] for entry in catalog(life)["backups"]}


def check_repository(life):
    """Runs after each step. While backups are enabled, it records a point for later restores."""
    if life.state.backups in ("on", "off"):
        listed = catalog(life)
        require(listed["backups"], "backup list", f"the stanza has no backup: {listed}")
    if enabled(life.state):
        next_second()
        began = time.monotonic()
        life.restore_points.append(life.point(began, ("--stanza", listed["stanza"], "--to", life.sql("select clock_timestamp()")[0])))


def wait_archived(life):
    """Returns the writes that are now in the repository."""
    writes, stanza = life.ledger.snapshot(), catalog(life)["stanza"]
    name = life.workload.switch_wal()
    wait_until(f"{name} is archived", 120, lambda: glob.glob(f"{life.environment.repository}/archive/{stanza}/*/*/{name}-*.zst"))
    wait_until("former primaries have archived their WAL", 120, lambda: not any(
        any(member.machine.path(f"{member.directory}/data.pgdba").glob("unarchived/archive_status/*.ready")) for member in life.running))
    return writes


@step("backup enable", weight=16, seconds=8, when=lambda state: state.backups in ("new", "off"), then={"backups": "on"})
def backup_enable(life, choice):
    life.operator.run_step(life.machine(choice), "backup", "enable", "--repo", life.environment.repository, "--every", "never", "--keep", KEPT_BACKUPS,
                           "--max-unarchived-wal", "2GB", *(["--clone"] if choice % 3 == 1 else []), "--yes")
    life.heal()
    wait_archived(life)


@step("backup disable", seconds=0.3, when=enabled, then={"backups": "off"})
def backup_disable(life, choice):
    life.operator.run_step(life.machine(choice), "backup", "disable", "--yes")
    life.restore_points.clear()
    wait_until("archive_command is changed", 30, lambda: "pgbackrest" not in life.sql("select setting from pg_settings where name = 'archive_command'")[0])


@step("backup", while_paused=True, when=enabled)
def backup(life, choice):
    label = life.operator.run_step(life.machine(choice), "backup", *(["--full"] if choice % 2 else []), "-o", "json").result.json()["label"]
    require(label in labels(life), "effect", f"the backup {label} is not listed")


@step("backup drill", seconds=5, when=enabled)
def drill(life, choice):
    """pg_amcheck empties the search path, so the restore test would be incomplete, as the manual says of a check that cannot run."""
    life.execute(*reversed(FIXED_SEARCH_PATH))
    if not life.operator.run_step(life.machine(choice), "backup", "drill").disturbed:
        wait_until("status shows the restore test", 90, lambda: life.status(life.machine())["backup"]["drill"]["ok"], every=1)
    if not life.setup.plain:
        life.execute("alter function sort_key reset search_path", "reports")


@step("restore", weight=6, seconds=10, while_paused=True, when=enabled, refused=lambda state: state.paused or state.site or not state.complete,
      then={"old_data": True})
def restore_in_place(life, choice):
    points = [point for point in life.restore_points if point.version == life.version]
    point = points[-1 - choice % len(points)]
    wait_archived(life)
    began = time.monotonic()
    outcome = life.operator.run_step(life.machine(choice), "restore", *point.target, "--in-place", "--confirm", NAME, *TIMEOUT)
    life.return_to(point, began, outcome.messages)


@step("restore", seconds=0.3, when=lambda state: state.old_data, then={"old_data": False})
def discard_old(life, choice):
    life.operator.run_step(life.machine(choice), "restore", "--discard-old", "--yes")
    left = [member.name for member in life.running if member.machine.path(f"{member.directory}/data.pgdba/backup.before").exists()]
    require(not left, "effect", f"{left} still have their old data")


@step("restore", weight=4, when=enabled, interruptible=False, with_faults=False)
def restore_elsewhere(life, choice):
    writes = wait_archived(life)
    with contextlib.closing(life.environment.new_machine()) as machine:
        life.operator.run(machine, "restore", "--repo", life.environment.repository, "--to", "latest", "--as", "copy", "--data-dir", "/var/lib/copy",
                          "--port-offset", 0, *TIMEOUT)
        with network_of(machine):
            life.check_data("host=127.0.0.1 port=6432", writes)
