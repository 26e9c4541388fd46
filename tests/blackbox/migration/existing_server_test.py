"""Servers and backups that were there before pgdba: one becomes the first member as it is, the others clone, nobody is interrupted.

The steps are those of docs/existing-server.md.
"""
import contextlib
import json
import os
import re
import subprocess
import threading

import pytest

from harness import ports, processes
from harness.agents import BIN, debian
from harness.client import Session, ask
from harness.cluster import PROGRAM
from harness.servers import http
from harness.tree import ROOT
from harness.waiting import stays, wait_until


@contextlib.contextmanager
def writing(site, name):
    """One session that inserts all the time; its answers."""
    session, answers, stop = Session(site.conninfo(name), 10), [], threading.Event()

    def write():
        while not stop.is_set():
            answers.append(session.query("insert into mine select 1 returning pg_backend_pid()", 20))
            if answers[-1].outcome != "ok":
                return

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield answers
    finally:
        stop.set()
        thread.join()
        session.close()


def test_running_server_leads_without_a_restart(site):
    """It was stopped, and then read-only for good; the message advised to delete its data."""
    site.initdb("node1", ports.free_ports(1)[0])
    etc = debian(site, "node1")
    site.start("node1", "-c", f"config_file={etc}/postgresql.conf", "-c", "work_mem=7MB")
    site.sql("node1", "create table mine as select 42 as a")
    before = site.postmaster("node1").pid
    with writing(site, "node1") as answers:
        site.agent("node1", dcs={"synchronous_mode": "quorum"}, config_dir=etc)
        site.wait_leader("node1")
        site.agent("node2")
        site.wait_replica("node2", "node1")
        status = site.status("node1")
    assert {answer.outcome for answer in answers} == {"ok"}, answers[-1]
    assert len({answer.value for answer in answers}) == 1, "its session was another one in between"
    assert site.postmaster("node1").pid == before
    assert status["pending_restart"] and "guardian" in status["pending_restart_reason"], status
    wait_until("the rows are on node2", 20, lambda: site.sql("node2", "select count(*) from mine where a = 42")[0] == "1")
    assert site.sql("node2", "show autovacuum_naptime")[0] == "57s"
    assert "max_connections is 57 on this server but 100 in the cluster configuration" in site.agents["node1"].tail(400)

    code, text = http(f"http://127.0.0.1:{site.agents['node1'].rest}/restart", "POST", "{}", seconds=60)
    assert code == 200, text
    wait_until("node1 runs under a guardian of its own", 20, lambda: site.postmaster("node1").pid != before
               and processes.read(site.postmaster("node1").parent).arguments[1:2] == ("guardian",))
    site.wait_leader("node1")
    wait_until("nothing is pending", 20, lambda: not site.status("node1").get("pending_restart"))
    assert site.sql("node1", "select current_setting('autovacuum_naptime'), current_setting('work_mem')") == ("57s", "7MB")
    assert ask(f"host={site.directory} port={site.ports['node1']} user=postgres dbname=postgres", "select 1")[0] == "1", "its socket has moved"


def test_reload_before_the_first_restart(site):
    site.initdb("node1", ports.free_ports(1)[0])
    site.start("node1")
    agent = site.agent("node1")
    site.wait_leader("node1")
    wait_until("the agent has configured the server", 30, lambda: site.sql("node1", "show pgdba.ha_config")[0])
    reload = lambda: http(f"http://127.0.0.1:{agent.rest}/reload", "POST", '{"wait_ms": 50000}', seconds=60)
    code, text = reload()
    assert code == 200 and "take effect at the first restart" in text, text

    # The agent's open connection survives this rule, and must not count as a confirmation.
    site.write(os.path.join(site.data("node1"), "pg_hba.conf"), "local all all reject\n")
    code, text = reload()
    assert code == 503 and "pg_hba.conf rejects" in text, text


def test_stopped_data_leads_and_an_empty_member_clones(site):
    """The empty member made a database of its own and led, and those with the data ended with "system ID mismatch"."""
    site.initdb("node1", ports.free_ports(1)[0])
    site.start("node1")
    site.sql("node1", "create table mine as select 42 as a")
    site.stop("node1")
    site.agent("node1")
    site.agent("node2")
    site.wait_replica("node2", "node1")
    wait_until("the rows are on node2", 20, lambda: site.sql("node2", "select a from mine")[0] == "42")
    assert "guardian" not in site.status("node1").get("pending_restart_reason", {})


def test_restored_backup_finishes_its_recovery_and_leads(site):
    """A base backup with point-in-time recovery to a name, as the manual restores it."""
    archive = site.make("archive")
    site.initdb("old", ports.free_ports(1)[0], f"archive_mode = on\narchive_command = 'cp %p {archive}/%f'\n")
    site.start("old")
    site.sql("old", "create table mine as select 1 as a")
    site.run(f"{BIN}/pg_basebackup", "-h", "127.0.0.1", "-p", site.ports["old"], "-U", "postgres", "-D", site.make("node1") + "/data", "-c", "fast")
    site.sql("old", "insert into mine values (2)")
    site.sql("old", "select pg_create_restore_point('noon')")
    site.sql("old", "insert into mine values (3)")
    site.sql("old", "select pg_switch_wal()")
    site.stop("old")
    with open(os.path.join(site.data("node1"), "postgresql.auto.conf"), "a") as file:
        file.write(f"restore_command = 'cp {archive}/%f %p'\nrecovery_target_name = 'noon'\narchive_mode = off\n")
    site.write(os.path.join(site.data("node1"), "recovery.signal"), "")
    site.agent("node1")
    site.wait_leader("node1")
    assert site.sql("node1", "select string_agg(a::text, ' ' order by a) from mine")[0] == "1 2"
    assert site.sql("node1", "create table more (i int)") == ()


def test_a_base_backup_of_the_leader_is_restored_with_and_without_pgdba(site):
    """It has standby.signal, like every member's directory, and must not stay a standby for that."""
    site.initdb("node1", ports.free_ports(1)[0])
    agent = site.agent("node1")
    site.wait_leader("node1")
    site.sql("node1", "create table mine as select 42 as a")
    for copy in ("node2", "plain"):
        site.run(f"{BIN}/pg_basebackup", "-h", "127.0.0.1", "-p", site.ports["node1"], "-U", "postgres", "-D", site.make(copy) + "/data", "-c", "fast")
    agent.stop()
    site.etcd.ctl("del", "--prefix", "/service/")
    site.agent("node2")
    site.wait_leader("node2")
    assert site.sql("node2", "insert into mine table mine returning a") == ("42",)

    steps = re.findall(r"```sh\n(.*?)```", (ROOT / "docs" / "existing-server.md").read_text().split("Settings in the data directory itself:")[1], re.S)
    site.run("sh", "-ec", "".join(steps).replace("/srv/pgdata", site.data("plain")))
    site.ports["plain"] = site.ports["node1"]
    site.start("plain")
    assert site.sql("plain", "insert into mine table mine returning a") == ("42",)


def test_data_of_a_standby_is_left_alone(site):
    """Its primary may live and have more: nobody makes it a leader but a person, who keeps the data in doing so."""
    site.initdb("node1", ports.free_ports(1)[0])
    signal = site.write(os.path.join(site.data("node1"), "standby.signal"), "")
    conf = open(os.path.join(site.data("node1"), "postgresql.conf")).read()
    agent = site.agent("node1")
    site.said("node1", "remove standby.signal from the data directory")
    assert open(os.path.join(site.data("node1"), "postgresql.conf")).read() == conf
    agent.stop()
    os.remove(signal)
    site.agent("node1")
    site.wait_leader("node1")


def test_server_on_another_port_goes_on_and_the_settings_are_named(site):
    """Members would be told an address at which nobody answers. Its agent may come and go meanwhile."""
    site.initdb("node1", ports.free_ports(1)[0])
    site.start("node1")
    before = site.postmaster("node1").pid
    agent = site.agent("node1", port=ports.free_ports(1)[0])
    site.said("node1", f"PostgreSQL is running on port {site.ports['node1']}")
    agent.stop()
    assert site.sql("node1", "select pg_is_in_recovery()")[0] == "f"
    assert not os.path.exists(os.path.join(site.data("node1"), "standby.signal")), "its next start would be read-only"
    site.agent("node1")
    site.wait_leader("node1")
    assert site.postmaster("node1").pid == before


@pytest.fixture
def standby_cluster(site):
    """node1 has no data, would make a database at once, and belongs to a cluster whose primary is elsewhere."""
    remote = {"host": "127.0.0.1", "port": ports.free_ports(1)[0]}
    site.agent("node1", dcs={"standby_cluster": remote}, bootstrap={"delay": 0})
    site.said("node1", "could not reach the remote primary of standby_cluster")
    return site


def ask_member(site, *command, code):
    """As an operator does who knows one member's address."""
    done = subprocess.run([PROGRAM, *command, "--patroni-url", f"http://127.0.0.1:{site.agents['node1'].rest}"], stdin=subprocess.DEVNULL,
                          capture_output=True, text=True, timeout=30)
    assert done.returncode == code, done
    return done.stdout


def test_an_empty_member_of_a_standby_cluster_makes_no_database(standby_cluster):
    """It would be a second cluster beside the remote primary's, and applications could reach it."""
    data = standby_cluster.data("node1")
    stays("no database and no leader", 3, lambda: not os.listdir(data) and not standby_cluster.is_leader("node1"))
    told = json.loads(ask_member(standby_cluster, "status", "-o", "json", code=1))
    assert "standby_cluster" in " ".join(told["problems"] + told["warnings"]), told
    standby_cluster.agents["node1"].stop()
    standby_cluster.agent("node1", bootstrap={"delay": 0})
    standby_cluster.wait_leader("node1")
