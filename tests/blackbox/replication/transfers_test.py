"""pg_rewind and pg_basebackup are stopped when they hang, and only then. An incomplete copy is never used."""
import os
import pathlib
import shutil
import signal
import time

import pytest

from harness import processes
from harness.agents import BIN
from harness.backups import enable, repository
from harness.client import ask
from harness.servers import http, kill_everything_below
from harness.waiting import stays, wait_until

STALL_TIMEOUT = 60
# Controls the real run, which follows a dry run. With the file `hangs`, the source's backend sleeps after the login.
REWIND = f"""#!/bin/bash
here=$(dirname "$0")
[[ $* == *--dry-run* ]] && exec {BIN}/pg_rewind "$@"
[ -e "$here/hangs" ] && exec {BIN}/pg_rewind "${{@/options=\\'/options=\\'-c post_auth_delay=2000 }}"
[ -e "$here/pauses" ] || exec {BIN}/pg_rewind "$@"
touch "$here/before"; while [ -e "$here/before" ]; do sleep 0.1; done
{BIN}/pg_rewind "$@" || exit
touch "$here/after"; while [ -e "$here/after" ]; do sleep 0.1; done
"""

pytestmark = pytest.mark.timeout(600)


class Members:
    """An asynchronous cluster of agents that the test kills and starts."""

    def __init__(self, site):
        self.site, self.directory = site, pathlib.Path(site.make("wrapper"))
        site.write(self.directory / "rewind", REWIND).chmod(0o755)

    def add(self, name, tags=None, **postgresql):
        self.site.agent(name, dcs={"ttl": 10}, bootstrap={"delay": 0}, top={"tags": tags or {}}, use_pg_rewind=True,
                        remove_data_directory_on_rewind_failure=True, bin_name={"pg_rewind": str(self.directory / "rewind")}, **postgresql)

    def start(self, *names):
        self.add(names[0])
        self.site.wait_leader(names[0], 90)
        for name in names[1:]:
            self.add(name)
            self.site.wait_replica(name, names[0], 120)
        return self

    def kill(self, name):
        self.site.agents[name].kill()
        kill_everything_below(os.path.join(self.site.directory, name))

    def post(self, name, route, body="{}"):
        status, text = http(f"http://127.0.0.1:{self.site.agents[name].rest}/{route}", "POST", body, seconds=90)
        assert status == 200, text

    def running(self, text):
        return [process for process in processes.below(self.site.directory) if text in process.command]

    def wait_for_process(self, text):
        """The oldest one."""
        return min(wait_until(f"{text} runs", 120, lambda: self.running(text)), key=lambda process: (process.started, process.pid))

    def flag(self, name):
        return self.directory / name

    def diverge(self, flag):
        """m2 leads, and m1 starts with a table that m2 lacks."""
        self.site.sql("m1", "create table kept as select 1 as id")
        wait_until("m2 has the table", 60, lambda: self.site.sql("m2", "table kept"))
        replicas = [name for name in self.site.agents if name != "m1"]
        for name in replicas:
            self.kill(name)
        self.site.sql("m1", "create table lost ()")
        self.kill("m1")
        self.site.agents["m2"].start()
        self.site.wait_leader("m2", 90)
        for name in replicas[1:]:
            self.site.agents[name].start()
            self.site.wait_replica(name, "m2", 120)
        self.flag(flag).touch()
        self.site.agents["m1"].start()

    def check_follows(self, leader, cloned):
        self.site.wait_replica("m1", leader, 180)
        assert wait_until("m1 serves reads", 60, lambda: self.site.sql("m1", "select id, to_regclass('lost') is null from kept")) == ("1", "t")
        assert ("replica has been created" in self.site.agents["m1"].tail(10000)) == cloned


@pytest.fixture
def members(site):
    return Members(site)


@pytest.fixture
def hung_rewind(members):
    members.start("m1", "m2").diverge("hangs")
    return members.wait_for_process("post_auth_delay")


def test_reinit_cancels_a_rewind(members, hung_rewind):
    """It queued behind the rewind. Also, no program had keepalives."""
    assert "tcp_user_timeout='30000'" in hung_rewind.command
    members.post("m1", "reinitialize")
    members.check_follows("m2", cloned=True)
    assert not hung_rewind.alive() and "received no data" not in members.site.agents["m1"].tail(10000)
    assert "keepalives_idle='10'" in members.site.sql("m1", "show primary_conninfo")[0]


def test_a_hung_rewind_is_stopped(members, hung_rewind):
    with processes.paused(members.wait_for_process(") startup").pid):  # any signal would end the backend's sleep
        members.site.said("m1", "pg_rewind received no data from 127.0.0.1", 3 * STALL_TIMEOUT)
    members.check_follows("m2", cloned=True)
    assert not hung_rewind.alive()


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM], ids=["kill", "stop"])
def test_an_interrupted_rewind_is_not_started(members, hung_rewind, number):
    agent = members.site.agents["m1"]
    agent.child.send_signal(number)
    agent.child.wait(120)
    wait_until("pg_rewind has exited", 60, lambda: not hung_rewind.alive())
    members.kill("m2")
    agent.start()
    members.site.said("m1", "waiting for a leader to clone from", 90)
    stays("m1 remains stopped", 3, lambda: not members.running("bin/postgres -D"), every=0.3)
    members.site.agents["m2"].start()
    members.check_follows("m2", cloned=True)


@pytest.mark.parametrize("successor_has_the_wal", [True, False])
def test_the_source_fails_before_a_rewound_member_is_consistent(members, successor_has_the_wal):
    """The member remained in the state "starting", and waited for WAL from the former leader."""
    cluster = members.start("m1", "m2", "m3").site
    members.diverge("pauses")
    wait_until("the dry run has finished", 120, members.flag("before").exists)
    segment = pathlib.Path("pg_wal", cluster.sql("m2", "select pg_walfile_name(pg_current_wal_lsn())")[0])
    earlier_wal = shutil.copy(cluster.data("m2") / segment, members.directory)
    if not successor_has_the_wal:
        members.kill("m3")
    cluster.sql("m2", "create table late ()")
    members.flag("before").unlink()
    wait_until("pg_rewind has finished", 120, members.flag("after").exists)
    shutil.copyfile(earlier_wal, cluster.data("m1") / segment)  # as if the table had been created after pg_rewind copied that file
    if successor_has_the_wal:
        cluster.sql("m2", "create table later ()")
        wait_until("m3 has the WAL", 60, lambda: cluster.sql("m3", "select count(*) from later"))
    cluster.postmaster("m2").send(signal.SIGSTOP)
    members.flag("after").unlink()
    wait_until("m1 waits for WAL", 60, lambda: members.running("m1/data -c") and cluster.status("m1")["state"] == "starting")
    members.kill("m2")
    if not successor_has_the_wal:
        cluster.agents["m3"].start()
    members.check_follows("m3", cloned=not successor_has_the_wal)


def copying(members, name):
    """Returns pg_basebackup once it receives data."""
    wait_until("the copy has begun", 120, lambda: os.path.exists(os.path.join(members.site.data(name), "base")))
    return members.wait_for_process("bin/pg_basebackup")


def check_cloned_once(members, name, leader):
    members.site.wait_replica(name, leader, 300)
    assert members.site.agents[name].tail(10000).count(" clone from ") == 1


def test_a_slow_clone_outlasts_a_stalled_disk_and_a_switchover(members):
    """The source closed the WAL stream after 20 s, and the copy began again."""
    members.start("m1", "m2").add("source", tags={"clonefrom": True, "nofailover": True})
    members.site.wait_replica("source", "m1", 120)
    wait_until("etcd shows that the source streams", 60, lambda: http(f"http://127.0.0.1:{members.site.agents['m1'].rest}/cluster")[1].count("streaming") == 2)
    members.add("new", basebackup={"max-rate": "200k"})  # about two minutes
    copy = copying(members, "new")
    assert f"port='{members.site.ports['source']}'" in copy.command
    for number, seconds in ((signal.SIGSTOP, 40), (signal.SIGCONT, 0)):
        for process in members.running("bin/pg_basebackup"):
            process.send(number)
        time.sleep(seconds)
    members.post("m1", "switchover", '{"leader": "m1", "candidate": "m2"}')
    assert copy.alive()
    check_cloned_once(members, "new", "m2")


def test_a_clone_waits_for_a_long_checkpoint(members):
    members.start("m1")
    with processes.paused(members.wait_for_process(": checkpointer").pid):
        members.add("new")
        copy = members.wait_for_process("bin/pg_basebackup")
        stays("pg_basebackup waits", STALL_TIMEOUT + 20, copy.alive, every=1)
    check_cloned_once(members, "new", "m1")


@pytest.mark.parametrize("sender", ["sending backup", "streaming"])
def test_a_hung_clone_is_repeated(members, sender):
    members.start("m1").add("new", basebackup={"max-rate": "2M"})
    copy = copying(members, "new")
    wait_until("the agent reports progress", 60, lambda: "pg_basebackup, " in str(members.site.status("new")))
    with processes.paused(members.wait_for_process(f") {sender}").pid):
        members.site.said("new", "pg_basebackup received no data from 127.0.0.1", 3 * STALL_TIMEOUT)
        members.site.wait_replica("new", "m1", 180)
    assert not copy.alive()


def test_a_hung_clone_of_a_source_that_has_grown_is_repeated(members):
    """The progress showed 100 %, so the WAL that kept arriving counted as progress."""
    cluster = members.start("m1").site
    members.add("new", basebackup={"max-rate": "4M"})
    copy = copying(members, "new")
    sender = members.wait_for_process(") sending backup")
    with processes.paused(sender.pid):
        for database in ("postgres", "template1"):
            ask(f"{cluster.conninfo('m1')} dbname={database}", "create table grown as select repeat('x', 1000) from generate_series(1, 25000)", 60)
        cluster.sql("m1", "checkpoint")
    exceeded = "select backup_streamed = backup_total from pg_stat_progress_basebackup"
    wait_until("the copy exceeds the estimate", 120, lambda: cluster.sql("m1", exceeded)[0] == "t")
    time.sleep(2.5)  # pg_basebackup reports once a second

    def stopped_despite_new_wal():
        cluster.sql("m1", "insert into grown values ('y')")
        return not copy.alive()
    with processes.paused(sender.pid):
        wait_until("pg_basebackup is stopped", 3 * STALL_TIMEOUT, stopped_despite_new_wal, every=1)
    cluster.said("new", "pg_basebackup received no data from 127.0.0.1", 30)
    cluster.wait_replica("new", "m1", 180)


def test_a_hung_restore_from_the_repository_is_replaced_by_a_base_backup(make_cluster):
    cluster = make_cluster(nodes=2)
    cluster.up()
    enable(cluster, "--clone")
    cluster.wait_healthy()
    (replica,) = cluster.replicas()
    largest = max(pathlib.Path(repository(cluster), "backup").glob("*/*F/*/**/*"), key=lambda path: path.stat().st_size)
    largest.unlink()
    os.mkfifo(largest)  # opening it blocks
    cluster.run("cluster", "reinit", replica.name, "--yes", "--timeout", 300, seconds=330)
    assert "made no progress for 90 s" in cluster.run("logs", replica.name, "-n", 500).out
    assert not [process.command for process in processes.below(cluster.base) if "restore:local" in process.command]
    cluster.wait_healthy()
