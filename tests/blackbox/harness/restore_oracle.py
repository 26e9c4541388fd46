"""A random history of a real cluster, with a model of its contents after every statement, against which restores are checked."""
import copy
import dataclasses
import datetime
import glob
import os
import random
import time

from .backups import Restored, backup, enable, listed, next_second, repository
from .client import ask
from .commands import switch_over
from .waiting import wait_until

ROWS = "select coalesce(string_agg({0}::text, ' ' order by {0}), '') from {1}"


@dataclasses.dataclass
class Contents:
    rows: list = dataclasses.field(default_factory=list)
    tables: list = dataclasses.field(default_factory=list)
    databases: list = dataclasses.field(default_factory=list)
    prepared: list = dataclasses.field(default_factory=list)
    sequence: int = 1


@dataclasses.dataclass
class Target:
    arguments: tuple
    stanza: str
    contents: Contents
    after: str  # the step that follows it
    in_gap: bool = False


def read_contents(sql):
    """`sql(statement, database)` returns the first row. A database counts only if its table can be read."""
    def numbers(column, source):
        return [int(word) for word in sql(ROWS.format(column, source), "postgres")[0].split()]
    databases = numbers("substr(datname, 2)::int", r"pg_database where datname ~ '^d\d+$'")
    return Contents(rows=numbers("id", "(table journal union all table two_phase) t"),
                    tables=numbers("substr(tablename, 2)::int", r"pg_tables where tablename ~ '^t\d+$'"),
                    databases=[int(sql("table marker", f"d{number}")[0]) for number in databases],
                    prepared=numbers("gid::int", "pg_prepared_xacts"),
                    sequence=int(sql("select last_value from counter", "postgres")[0]))


def forks_in_first_segment(restored):
    """How many timelines end in the WAL segment in which the restored one begins."""
    segments = restored.sql(r"""select string_agg(substr(pg_walfile_name(fork[1]::pg_lsn + 1), 9), ' ') from pg_control_checkpoint(),
        regexp_matches(pg_read_file('pg_wal/' || upper(lpad(to_hex(timeline_id), 8, '0')) || '.history'), '^\d+\t(\S+)', 'gn') as fork""")[0].split()
    return segments.count(max(segments))


class History:
    """Each method in STEPS changes the cluster and the model. A target is recorded before every step."""

    STEPS = {"commit": 5, "bulk": 1, "quiet": 1, "ddl": 2, "truncate": 1, "vacuum": 1, "sequence": 1, "two_phase": 2, "create_database": 1,
             "drop_database": 3, "switch_wal": 2, "switchover": 2, "crash": 2, "outage": 1, "lose_segment": 1, "take_backup": 2, "restore_in_place": 1}

    def __init__(self, cluster, seed, kinds=("time", "time", "time", "lsn", "name")):
        self.cluster, self.random, self.kinds = cluster, random.Random(seed), kinds
        self.model, self.targets, self.counter = Contents(), [], 1
        self.journal = []  # (time, stanza, contents)
        self.in_gap = False
        cluster.up()
        cluster.run("cluster", "config", "set", "--yes", "--name", cluster.name, "postgresql.parameters.max_prepared_transactions=10")
        self.leader = cluster.primary()
        self.sql("do $$ begin create table journal (id int); create table two_phase (id int); create table ballast (filler text);"
                 " create sequence counter; end $$")
        self.label = enable(cluster)["label"]
        self.leader = cluster.wait_healthy(120)
        self.begin_stanza()

    def sql(self, statement, database="postgres"):
        endpoints = dataclasses.replace(self.cluster.endpoints, database=database)
        return ask(endpoints.conninfo([self.leader.port], name="test"), statement, 120)

    def number(self):
        self.counter += 1
        return self.counter

    def begin_stanza(self):
        catalog = listed(self.cluster)
        self.stanza, self.label = catalog["stanza"], catalog["backups"][-1]["label"]
        self.record()
        next_second()

    def record(self):
        self.journal.append((time.time(), self.stanza, copy.deepcopy(self.model)))

    def mark(self, step):
        kind = "time" if self.in_gap else self.random.choice(self.kinds)
        if kind == "name":
            name = f"point-{self.number()}"
            self.sql(f"select pg_create_restore_point('{name}')")
            # Without a later commit, a crash could lose the restore point.
            self.sql("select pg_logical_emit_message(true, 'test', 'flush')")
            arguments = ("--to", name, "--backup", self.label)
        elif kind == "lsn":
            # The message makes the position durable, and it keeps a COMMIT PREPARED from starting exactly there.
            arguments = ("--to", self.sql("select pg_logical_emit_message(true, 'test', 'flush')")[0])
        else:
            arguments = ("--to", self.sql("select clock_timestamp()")[0])
        self.targets.append(Target(arguments, self.stanza, copy.deepcopy(self.model), step, self.in_gap))

    def run(self, steps):
        for step in steps:
            print(f"{time.strftime('%X')} step: {step}", flush=True)
            self.mark(step)
            getattr(self, step)()
            self.record()

    def random_steps(self, count):
        return self.random.choices(list(self.STEPS), list(self.STEPS.values()), k=count)

    # The steps.
    def commit(self):
        self.model.rows.append(self.number())
        self.sql(f"insert into journal values ({self.counter})")

    def bulk(self):
        """One record that crosses a segment boundary or two."""
        self.sql(f"select pg_logical_emit_message(true, 'test', repeat('x', {self.random.randint(10, 35) << 20}))")

    def quiet(self):
        time.sleep(self.random.uniform(1, 2))

    def ddl(self):
        if self.model.tables and self.random.random() < 0.5:
            self.sql(f"drop table t{self.model.tables.pop(0)}")
        else:
            self.model.tables.append(self.number())
            self.sql(f"create table t{self.counter} (id int primary key)")

    def truncate(self):
        self.sql("truncate journal")
        self.model.rows = [int(word) for word in self.sql(ROWS.format("id", "two_phase"))[0].split()]

    def vacuum(self):
        """Truncation and the relation map take effect without a commit."""
        self.sql("insert into ballast select repeat('x', 500) from generate_series(1, 500)")
        self.sql("delete from ballast")
        self.sql("vacuum ballast")
        self.sql("vacuum full pg_type")

    def sequence(self):
        self.model.sequence = self.number()
        self.sql(f"select setval('counter', {self.counter})")

    def two_phase(self):
        if self.model.prepared:
            number = self.model.prepared.pop()
            self.sql(f"commit prepared '{number}'")
            self.model.rows = sorted([*self.model.rows, number])
        else:
            self.model.prepared.append(self.number())
            self.cluster.run("psql", "--name", self.cluster.name, "--", "-v", "ON_ERROR_STOP=1", "-c",
                             f"begin; insert into two_phase values ({self.counter}); prepare transaction '{self.counter}'")

    def create_database(self):
        number = self.number()
        self.sql(f"create database d{number} strategy {self.random.choice(['wal_log', 'file_copy'])}")
        self.sql(f"create table marker as select {number}", f"d{number}")
        self.model.databases.append(number)

    def drop_database(self):
        if not self.model.databases:
            self.run(["create_database", "drop_database"])
        else:
            self.sql(f"drop database d{self.model.databases.pop(0)} with (force)")

    def switch_wal(self):
        self.sql("select pg_logical_emit_message(true, 'test', 'switch')")
        return self.sql("select pg_walfile_name(pg_switch_wal())")[0]

    def switchover(self):
        if len(self.cluster.nodes) > 1:
            switch_over(self.cluster, seconds=120, verify=False)
            self.leader = self.cluster.wait_healthy(120)

    def crash(self):
        self.cluster.act("kill", self.leader.name)
        if len(self.cluster.nodes) > 1:
            self.cluster.primary(120)
        self.cluster.act("start", self.leader.name)
        self.leader = self.cluster.wait_healthy(120)

    def outage(self):
        place = repository(self.cluster)
        os.rename(place, f"{place}.away")
        try:
            self.run(["commit", "switch_wal", self.random.choice(["commit", "drop_database", "crash"])])
        finally:
            os.rename(f"{place}.away", place)
        self.wait_archived()

    def lose_segment(self):
        self.wait_archived()
        self.in_gap = True
        self.run(["commit"])
        lost = self.wait_archived()
        self.run(["commit"])
        self.wait_archived()
        os.remove(lost)
        self.take_backup()
        next_second()
        self.in_gap = False

    def take_backup(self):
        self.label = backup(self.cluster, "-o", "json").json()["label"]

    def restore_in_place(self):
        target = self.random.choice([one for one in self.targets if not one.in_gap])
        print(f"in place: {target}", flush=True)
        self.wait_archived()
        self.cluster.run("restore", *target.arguments, "--stanza", target.stanza, "--in-place", "--confirm", self.cluster.name,
                         "--name", self.cluster.name, "--timeout", 200, seconds=400)
        self.cluster.run("restore", "--discard-old", "--yes", "--name", self.cluster.name)
        self.leader = self.cluster.wait_healthy(120)
        self.model = copy.deepcopy(target.contents)
        assert read_contents(self.sql) == self.model
        self.begin_stanza()

    def wait_archived(self):
        """Archives everything so far, in a later second than the last statement. Returns the path of the newest file."""
        next_second()
        name = self.switch_wal()
        pattern = f"{repository(self.cluster)}/archive/{self.stanza}/*/*/{name}-*.zst"
        path = wait_until(f"{name} is archived", 120, lambda: glob.glob(pattern), every=0.2)[0]
        wait_until("former primaries have archived their WAL", 120,
                   lambda: not glob.glob(f"{self.cluster.data_dir}/*/data.pgdba/unarchived/archive_status/*.ready"), every=0.2)
        return path

    # The checks.
    def random_target(self):
        """Prefers targets that directly precede a step whose WAL is difficult."""
        weights = [4 if one.after in ("drop_database", "crash", "switchover", "sequence", "two_phase") else 1 for one in self.targets]
        return self.random.choices(self.targets, weights)[0]

    def offered_targets(self):
        """The first and the last time of each range in `backup list`, and `latest`."""
        found = [Target(("--to", "latest"), self.stanza, self.model, "nothing")]
        states = [(at, contents) for at, stanza, contents in self.journal if stanza == self.stanza]
        for span in listed(self.cluster)["restorable"]:
            for edge in (span["from"], span["to"]):
                limit = datetime.datetime.fromisoformat(edge).timestamp()
                contents = next((contents for at, contents in reversed(states) if at <= limit), states[0][1])
                found.append(Target(("--to", edge), self.stanza, contents, "a time in backup list"))
        return found

    def check(self, target):
        """The restored cluster equals the model and has its replicas. Only a target in a gap may be refused."""
        print(f"{time.strftime('%X')} restore: {target}", flush=True)
        arguments = (*target.arguments, "--timeout", 150, *(("--stanza", target.stanza) if target.stanza != self.stanza else ()))
        if target.in_gap:
            plan = self.cluster.run("restore", *arguments, "--name", self.cluster.name, "--dry-run", code=None)
            if plan.code != 0:
                assert plan.code == 3 and "no backup can be recovered to" in plan.err, plan
                return
        with Restored(self.cluster, *arguments) as restored:
            assert read_contents(restored.sql) == target.contents, restored.result
            assert bool(target.contents.prepared) == ("prepared transactions" in restored.result.err), restored.result
            streaming = "select count(*) from pg_stat_replication where state = 'streaming' and application_name like 'pg-%'"
            assert int(restored.sql(streaming)[0]) == len(self.cluster.nodes) - 1, restored.result
            logs = self.cluster.run("logs", "--name", restored.name, "-n", "5000").out
            expected = "several changes of the timeline" if forks_in_first_segment(restored) > 2 else "this replica was created from a backup"
            assert logs.count(expected) == len(self.cluster.nodes) - 1, logs
