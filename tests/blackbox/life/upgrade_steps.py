"""Major upgrades."""
import time

from .database import DRAIN_SLOT, query
from .environments import NAME, TIMEOUT
from .kinds import step
from .plan import require


def require_version(life, version):
    life.heal()
    actual = {member.name: int(query(member.address, "show server_version_num")[0]) // 10000 for member in life.running}
    require(set(actual.values()) == {version}, "effect", f"expected PostgreSQL {version}: {actual}")


@step("cluster upgrade", weight=10, seconds=15, while_paused=True, when=lambda state: state.upgrade == "possible",
      refused=lambda state: state.paused or state.site, then=lambda state: {"upgrade": "open", "backups_before_upgrade": state.backups})
def upgrade(life, choice):
    began = time.monotonic()
    if life.setup.slot:
        life.execute(DRAIN_SLOT, "reports")
    life.operator.run_step(life.machine(choice), "cluster", "upgrade", "--to", life.setup.version + 1, "--terminate-clients", "--yes", *TIMEOUT)
    life.ledger.timelines_since = time.monotonic()
    life.rollback_point = life.point(began)
    require_version(life, life.setup.version + 1)
    for database, table in (("books", "journal"), ("reports", "birds")):
        require(life.sql(f"select 1 from pg_stats where tablename = '{table}'", database), "effect", f"{table} has no statistics")


@step("cluster upgrade", weight=7, when=lambda state: state.upgrade == "open", then={"upgrade": "finished"})
def finish(life, choice):
    life.operator.run_step(life.machine(choice), "cluster", "upgrade", "--finish", "--yes", *TIMEOUT)
    old = [member.name for member in life.environment.members if member.data_version() == life.setup.version]
    require(not old, "effect", f"{old} still have the old version")


@step("cluster upgrade", weight=9, seconds=8, while_paused=True, when=lambda state: state.upgrade == "open", refused=lambda state: state.paused,
      then=lambda state: {"upgrade": "possible", "backups": state.backups_before_upgrade})
def rollback(life, choice):
    began = time.monotonic()
    outcome = life.operator.run_step(life.machine(choice), "cluster", "upgrade", "--rollback", "--confirm", NAME, *TIMEOUT)
    life.return_to(life.rollback_point, began, outcome.messages)
    life.restore_points = [point for point in life.restore_points if point.version == life.setup.version]
    require_version(life, life.setup.version)
