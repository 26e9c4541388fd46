"""For a life with the operator's own archive_command: the archive has no gap, and the disks do not fill."""
import contextlib
import os

from harness.archive import segments_since
from harness.waiting import wait_until

from .database import query
from .environments import TIMEOUT
from .routine_steps import slots_setting, wait_for_slots, write_wal

WAL_MARGIN_MB = 450  # what a member may have beyond max_wal_size
GROWTH_MB = 60  # for logs
DATABASES = "select sum(pg_database_size(oid)) / 1e6 from pg_database"
MAX_WAL_SIZE = "select setting::int * 1.048576 from pg_settings where name = 'max_wal_size'"


def megabytes(directory):
    size = 0
    for path, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                size += os.lstat(os.path.join(path, name)).st_size
    return size / 1e6


def disk_use(member):
    """The megabytes of WAL, and of everything else except the databases."""
    wal = megabytes(member.machine.path(f"{member.directory}/data/pg_wal"))
    return round(wal), round(megabytes(member.machine.path(member.directory)) - wal - float(query(member.address, DATABASES)[0]))


class Storage:
    """Turns archiving on. As PostgreSQL's manual requires, the command accepts a file again only if its contents are the same."""

    def __init__(self, life):
        self.life, file = life, f"{life.environment.repository}/%f"
        archive = f"if test -f {file}; then gzip -dc {file} | cmp -s - %p; else gzip -1 < %p > {file}.$$ && mv {file}.$$ {file}; fi"
        settings = ("archive_mode=on", f"archive_command={archive}", f"restore_command=test -f {file} && gzip -dc {file} > %p")
        life.operator.run(life.machine(), "cluster", "config", "set", *(f"postgresql.parameters.{setting}" for setting in settings), "--yes")
        life.operator.run(life.machine(), "cluster", "restart", "--pending", "--yes", *TIMEOUT)
        life.parameters["archive_mode"] = "on"
        life.heal()
        (self.first_segment,) = life.sql("select pg_walfile_name(pg_current_wal_lsn())")
        self.initial = {member: disk_use(member)[1] for member in life.running}

    def check(self):
        life = self.life
        if life.paused:
            life.operator.run(life.machine(), "cluster", "resume", "--yes", *TIMEOUT)
        life.operator.run(life.machine(), "cluster", "config", "set", slots_setting(()), "--yes")
        life.heal()
        wait_for_slots(life, set())
        write_wal(life, 50)
        segments = segments_since(life.sql, self.first_segment)
        wait_until("the archive has no gap", 180, lambda: self.archive_has(segments), every=1)
        wait_until("no disk fills", 120, self.disks_are_level, every=1)

    def archive_has(self, segments):
        missing = segments - set(os.listdir(self.life.environment.repository))
        assert segments and not missing, f"of {len(segments)} segments, these are missing: {sorted(missing)}"
        return True

    def disks_are_level(self):
        for member in self.life.running:
            query(member.address, "checkpoint", seconds=120)
            wal, rest = disk_use(member)
            assert wal < float(query(member.address, MAX_WAL_SIZE)[0]) + WAL_MARGIN_MB, f"{member.name} has {wal} MB of WAL"
            assert rest < self.initial[member] + GROWTH_MB, f"the other files of {member.name} grew from {self.initial[member]} to {rest} MB"
        return True
