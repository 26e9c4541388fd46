"""A day of operations on one cluster under load, in random order: what people do every month, and faults in between.

Nothing acknowledged may be lost, no WAL be missing in the archive, every node comes back by itself, and the disks do not fill
up. PGDBA_DAY_MINUTES shortens the day, PGDBA_DAY_SEED repeats one."""
import contextlib
import json
import os
import random
import shutil
import signal
import time

import pytest

from harness.archive import nothing_is_missing, turn_on
from harness.client import ask
from harness.traffic import Traffic
from harness.waiting import wait_until

MINUTES = float(os.environ.get("PGDBA_DAY_MINUTES", "30"))
SEED = int(os.environ.get("PGDBA_DAY_SEED", random.SystemRandom().randrange(1_000_000)))
WAL_LIMIT = 1_500  # MB of pg_wal on a node after the day: max_wal_size, and what a checkpoint still holds
GROWTH = 60        # MB that a node's directory may have more in the evening than in the morning, without its WAL and the journal: logs
BACK_IN = 240      # seconds; a node may have to be cloned while others work


class Day:
    """One operation at a time; each ends with every node back in."""

    def __init__(self, cluster, dice):
        self.cluster, self.dice = cluster, dice
        self.bulk = 0
        self.declared = set()
        self.archive = os.path.join(cluster.base, "archive")

    def run(self, *arguments, code=0, seconds=180):
        return self.cluster.run(*arguments, "--name", self.cluster.name, code=code, seconds=seconds)

    def archive_all(self):
        """Compressed, for a day has gigabytes of WAL. It takes no file twice. Returns the first segment that has to be there."""
        os.mkdir(self.archive)
        os.chmod(self.archive, 0o777)
        file = f"{self.archive}/%f"
        turn_on(self.cluster, f"test ! -f {file} && gzip -1 < %p > {file}.part && mv {file}.part {file}",
                f"postgresql.parameters.restore_command=test -f {file} && gzip -dc {file} > %p")
        return self.cluster.primary().sql("select pg_walfile_name(pg_current_wal_lsn())")[0]

    def write_much(self, megabytes):
        """More WAL than a node keeps without a slot; the rows go again, so that only WAL could fill the disk."""
        self.bulk += 1
        primary = self.cluster.primary()
        for statement in (f"create table bulk{self.bulk} as select repeat('y', 1000) t from generate_series(1, {megabytes * 1000})",
                          f"drop table bulk{self.bulk}", "checkpoint"):
            ask(self.cluster.endpoints.conninfo([primary.port], name="bulk"), statement, 120)

    # What operators do.
    def switchover(self):
        leader = self.cluster.primary()
        done = self.run("cluster", "switchover", "--yes", code=None)  # refused while a replica is far behind
        assert (done.code == 0) == (self.cluster.primary() is not leader), done

    def restart_a_member(self):
        self.run("cluster", "restart", self.dice.choice(list(self.cluster.nodes)), "--yes")

    def change_connections(self):
        value = self.dice.choice([60, 80, 100, 150])
        self.run("cluster", "config", "set", f"postgresql.parameters.max_connections={value}", "--yes")
        self.run("cluster", "restart", "--pending", "--yes")

    def reinit_a_replica(self):
        self.run("cluster", "reinit", self.dice.choice(self.cluster.replicas()).name, "--yes")

    def replica_away_while_much_is_written(self):
        replica = self.dice.choice(self.cluster.replicas()).name
        self.run("stop", replica)
        self.write_much(300)
        self.run("start", replica)

    def stop_the_leader(self):
        leader = self.cluster.primary().name
        self.run("stop", leader)
        self.cluster.primary()
        self.run("start", leader)

    def pause_and_resume(self):
        self.run("cluster", "pause", "--yes")
        self.write_much(20)
        self.run("cluster", "resume", "--yes")

    def agent_away_in_pause(self):
        """As for an update of pgdba; PostgreSQL runs on meanwhile."""
        node = self.dice.choice(list(self.cluster.nodes.values()))
        self.run("cluster", "pause", "--yes")
        agent, postmaster = node.agent(), node.postmaster()
        agent.send(signal.SIGTERM)
        wait_until("the agent has ended", 20, lambda: not agent.alive())
        self.write_much(20)
        self.run("start")
        wait_until("an agent is back", 30, node.agent)
        assert postmaster.alive()
        self.run("cluster", "resume", "--yes")

    def declare_a_slot_or_drop_one(self):
        self.declared ^= {self.dice.choice(["backup", "reports"])}
        self.declare(self.declared)

    def declare(self, names):
        # What is given is merged into what is there: only null takes a declaration back.
        kinds = json.dumps({name: {"type": "physical"} if name in names else None for name in ("backup", "reports")})
        self.run("cluster", "config", "set", f"slots={kinds}", "--yes")
        sql = "select coalesce(string_agg(slot_name, ' ' order by slot_name), '') from pg_replication_slots where slot_name in ('backup', 'reports')"
        wait_until("every node has the declared slots", 60, lambda: all(node.sql(sql)[0].split() == sorted(names) for node in self.cluster.nodes.values()),
                   every=0.2)

    def stop_and_start_everything(self):
        self.run("down")
        self.cluster.up()

    def etcd_is_made_anew(self):
        """All data there, everything stopped, etcd's lost."""
        self.run("down")
        for number in (1, 2, 3):
            shutil.rmtree(os.path.join(self.cluster.data_dir, f"etcd{number}", "data"))
        self.cluster.up()

    # What happens to them.
    def node_killed(self):
        leader = self.cluster.primary().name
        self.run("kill", leader)
        self.cluster.primary()
        self.run("start", leader)

    def postmaster_killed(self):
        self.dice.choice([self.cluster.primary(), *self.cluster.replicas()]).postmaster().kill()

    def agent_killed(self):
        self.dice.choice([self.cluster.primary(), *self.cluster.replicas()]).agent().kill()

    def etcd_leader_killed(self):
        self.run("kill", "etcd-leader")
        self.run("start")

    def leases_revoked(self):
        """As an etcd before 3.4.31 does by itself."""
        leases = self.cluster.etcdctl("lease", "list").splitlines()[1:]
        assert leases
        for lease in leases:
            try:
                self.cluster.etcdctl("lease", "revoke", lease)
            except AssertionError as error:
                if "lease not found" not in str(error):  # it may have expired since
                    raise

    def leader_key_deleted(self):
        self.cluster.etcdctl("del", f"/service/{self.cluster.name}/leader")

    OPERATIONS = (switchover, restart_a_member, change_connections, reinit_a_replica, replica_away_while_much_is_written, stop_the_leader,
                  pause_and_resume, agent_away_in_pause, declare_a_slot_or_drop_one, stop_and_start_everything, etcd_is_made_anew, node_killed,
                  postmaster_killed, agent_killed, etcd_leader_killed, leases_revoked, leader_key_deleted)


def megabytes(directory):
    """Of all files below; they come and go meanwhile."""
    size = 0
    for path, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                size += os.lstat(os.path.join(path, name)).st_size
    return size / 1e6


def disk_use(cluster):
    """Of each node's directory: (MB of WAL, MB of all else but the journal's rows)."""
    rows = int(cluster.primary().sql("select coalesce(pg_total_relation_size(to_regclass('journal')), 0)")[0]) / 1e6
    wal = {node.name: megabytes(os.path.join(node.data, "pg_wal")) for node in cluster.nodes.values()}
    return {node.name: (round(wal[node.name]), round(megabytes(node.folder) - wal[node.name] - rows)) for node in cluster.nodes.values()}


@pytest.mark.timeout(int(MINUTES * 60) + 1200)
@pytest.mark.parametrize("day_number", [1, 2])
def test_a_mixed_day(make_cluster, day_number):
    dice = random.Random(f"{SEED}-{day_number}")
    cluster = make_cluster()
    cluster.up()
    cluster.wait_healthy()
    day = Day(cluster, dice)
    print(f"PGDBA_DAY_SEED={SEED}")
    first = day.archive_all()
    day.write_much(50)
    morning = disk_use(cluster)
    counts = {}
    with Traffic(cluster.endpoints, writers=4, pause=0.02, read_write=True) as traffic:
        began = time.monotonic()
        while time.monotonic() < began + MINUTES * 60:
            operation = dice.choice(Day.OPERATIONS)
            at = time.monotonic() - began
            print(f"{at:7.1f} s  {operation.__name__}", flush=True)
            operation(day)
            cluster.wait_healthy(BACK_IN)
            traffic.settle()
            counts[operation.__name__] = counts.get(operation.__name__, 0) + 1
            print("           MB of WAL and of all else:", disk_use(cluster), flush=True)
    verdict = traffic.verify().check(at_least=1000)
    cluster.wait_same_everywhere(60)
    print(verdict, counts)
    nothing_is_missing(cluster, day.archive, first, seconds=180)
    day.declare(())
    day.write_much(50)  # with checkpoints, after which nothing old is needed

    def level():
        evening = disk_use(cluster)
        assert all(wal < WAL_LIMIT and rest < morning[name][1] + GROWTH for name, (wal, rest) in evening.items()), (morning, evening)
        return evening
    print("MB of WAL and of all else:", morning, "in the morning,", wait_until("no disk fills up", 120, level, every=1), "in the evening")
