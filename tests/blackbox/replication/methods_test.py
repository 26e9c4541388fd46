"""Bootstrap methods, replica methods and recovery_conf (docs/bootstrap.md). Members a1, a2 … form one cluster, and b1, b2 … another."""
import os
import pathlib
import re
import shutil
import signal
import socket

import pytest

from harness import processes
from harness.agents import BIN
from harness.client import ask
from harness.cluster import PROGRAM
from harness.servers import http
from harness.waiting import stays, wait_until

pytestmark = pytest.mark.timeout(400)
AGENT_DIRECTORY = "/"  # the working directory of every Server


def test_recovery_conf_delays_a_replica_and_supplies_wal_to_pg_rewind(members):
    members.lead("a1", {**members.archiving, "maximum_lag_on_failover": 2 ** 30})
    members.write("a1")
    members.launch("a2", recovery_conf={**members.restore, "recovery_min_apply_delay": "1h"})
    members.wait_role("replica", "a2")
    members.write("a1")
    end = members.site.sql("a1", "select pg_current_wal_flush_lsn()")[0]
    wait_until("a2 has the WAL", 60, lambda: members.site.sql("a2", f"select (pg_last_wal_receive_lsn() >= '{end}')::text")[0] == "true")
    stays("the row is not applied", 1, lambda: members.content("a2") == ["1"])

    members.site.agents["a2"].stop(60)
    members.write("a1")
    segment = members.flush_archive("a1")
    members.site.agents["a1"].stop(60)
    os.remove(members.path("a1", f"pg_wal/{segment}"))
    members.lead("a2")
    members.launch("a1", recovery_conf=members.restore, use_pg_rewind=True)
    members.replicates("a2", "a1")
    assert members.content("a1") == ["1", "2", "4"]
    assert members.copies("a1") == {"clones": 0, "rewinds": 1}
    assert "restore_command" not in members.path("a1", "postgresql.auto.conf").read_text()


def test_bootstrap_from_a_running_cluster(members):
    members.lead("a1", {"synchronous_mode": "quorum", "postgresql": {"parameters": {"max_connections": 150, "work_mem": "7MB"}}})
    members.write("a1")
    command = members.script("copy", f'{members.wait_for("go")}\n{members.basebackup("a1", "$datadir")}')
    post = members.script("post", f'{BIN}/psql "$1" -c "insert into t values (0)"')
    bootstrap = {"method": "copy", "copy": {"command": f"{command} 'two words'", "fast": True, "scope": "reserved"}, "post_bootstrap": post}
    logins = {"authentication": {"superuser": {"username": "postgres", "password": "new"}, "replication": {"username": "replicator", "password": "other"}},
              "pg_hba": ["host template1,replication all 127.0.0.1/32 scram-sha-256", "host postgres all 127.0.0.1/32 trust"]}
    members.launch("b1", None, bootstrap, **logins)
    wait_until("the state is reported", 60, lambda: members.site.status("b1")["state"] == members.published_state("b1") == "running custom bootstrap script")
    members.launch("b2", None, bootstrap, **logins)
    members.site.make("go")
    members.wait_role("replica", "b2")
    assert members.calls("copy") == [[AGENT_DIRECTORY, "two words", "--scope=b", f"--datadir={members.site.data('b1')}", "--fast=True"]]
    assert members.content("b2") == ["0", "1"]
    assert members.site.status("b1")["timeline"] == 1
    assert ask(members.site.conninfo("b1") + " dbname=template1 password=new", "show work_mem")[0] == "4MB"
    assert "synchronous_mode" not in http(members.url("b1", "config"))[1]
    members.kill("b1")
    members.wait_role("primary", "b2")
    members.launch("b1", None, bootstrap, use_pg_rewind=True, **logins)
    members.replicates("b2", "b1")
    assert len(members.calls("copy")) == len(members.calls("post")) == 1


def test_point_in_time_recovery_survives_a_killed_agent(members):
    backup = members.archived_source()
    # The first call leaves a process behind, and the lock file of the running source.
    command = members.script("restore", f"""cp -a {backup}/. "$datadir"; cp {members.path("a1", "postmaster.pid")} "$datadir"
        if mkdir {members.site.directory}/first; then sleep 300 & echo $! > {members.site.directory}/first/pid; wait; fi""")
    recovery = {**members.restore, "recovery_target_name": "good", "recovery_target_action": "pause", "recovery_target_timeline": "latest"}
    arguments = ("b1", members.archiving, {"method": "restore", "restore": {"command": command, "recovery_conf": recovery}})
    members.launch(*arguments)
    orphan = wait_until("the command runs", 60, lambda: processes.read(int(pathlib.Path(members.site.directory, "first/pid").read_text())))
    for attempt in (1, 2):
        os.kill(members.site.agents["b1"].pid, signal.SIGKILL)
        members.site.agents["b1"].child.wait()
        assert orphan.alive() == (attempt == 1)
        members.launch(*arguments)
        wait_until("recovery pauses", 90, lambda: members.log("b1").count("recovery is paused") == attempt)
        assert members.site.status("b1")["state"] == "starting after custom bootstrap"
        assert not members.site.is_leader("b1")
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("127.0.0.1", members.site.ports["b1"]))
    members.site.run("sh", "-c", re.findall("continue the bootstrap, run: (.*)", members.log("b1"))[-1])
    members.wait_role("primary", "b1")
    assert members.content("b1") == ["1", "2"]
    assert members.site.status("b1")["timeline"] == 2
    assert "maximum_lag_on_failover" not in http(members.url("b1", "config"))[1]
    wait_until("the new timeline is archived", 60, lambda: os.path.exists(f"{members.archive}/00000002.history"))
    members.launch("b2")
    members.replicates("b1", "b2")
    members.kill("b1")
    members.wait_role("primary", "b2")
    assert members.content("b2") == ["1", "2", "4"]


def test_a_bootstrap_pauses_at_its_target_although_the_wal_raises_max_connections(members):
    members.lead("a1", members.archiving)
    members.write("a1")
    backup = os.path.join(members.site.directory, "backup")
    members.site.run(*members.basebackup("a1", backup).split(), "--wal-method=none")
    members.configure("a1", postgresql={"parameters": {"max_connections": 130}})
    wait_until("a restart is pending", 60, lambda: members.site.status("a1").get("pending_restart"))
    members.send("a1", "POST", "restart", {"role": "primary"})
    members.wait_role("primary", "a1")
    members.write_around_restore_point()
    recovery = {**members.restore, "recovery_target_name": "good", "recovery_target_action": "pause"}
    method = {"command": members.script("restore", f'cp -a {backup}/. "$datadir"'), "recovery_conf": recovery}
    members.launch("b1", members.archiving, {"method": "restore", "restore": method})
    resume, = wait_until("recovery pauses", 90, lambda: re.findall("continue the bootstrap, run: (.*)", members.log("b1")))
    members.site.run("sh", "-c", resume)
    members.wait_role("primary", "b1")
    assert members.content("b1") == ["1", "2"]


def test_a_failed_bootstrap_leaves_no_cluster(members):
    copy = {"command": f"cp -a {members.archived_source()} {members.site.data('b1')}", "no_params": True}
    target = {**members.restore, "recovery_target_name": "good"}
    for method, message in [
        ({}, "bootstrap.restore.command is missing"),
        ({**copy, "recovery_conf": {"recovery_target_nmae": "good"}}, "did you mean recovery_target_name?"),
        ({"command": "sh -c 'echo no backup; exit 3'"}, "exited with code 3: no backup"),
        ({"command": "true"}, "did not create a data directory"),
        (copy, "could not locate required checkpoint record"),
        ({**copy, "recovery_conf": {**target, "recovery_target_name": "absent"}}, "recovery ended before configured recovery target"),
        ({**copy, "recovery_conf": {**target, "recovery_target_action": "shutdown"}}, "set recovery_target_action to promote"),
    ]:
        agent = members.launch("b1", None, {"method": "restore", "restore": method})
        assert agent.child.wait(90) != 0
        assert message in members.log("b1")
        assert not members.path("b1", "PG_VERSION").exists()
        assert not {"/service/b/initialize", "/service/b/leader", "/service/b/config"} & set(members.keys())
    assert os.path.exists(members.site.data("b1") + ".failed/PG_VERSION")
    members.lead("b1", None, {"method": "restore", "restore": {**copy, "recovery_conf": target}})
    assert members.content("b1") == ["1", "2"]


def test_the_loser_of_two_bootstraps_from_one_backup_is_cloned(members):
    command = members.script("restore", f'cp -a {members.archived_source()}/. "$datadir"\n[ $name = b2 ] || {members.wait_for("go")}')
    method = {"command": command, "name": "b1", "recovery_conf": {**members.restore, "recovery_target": "immediate"}}
    loser = members.launch("b1", members.archiving, {"method": "restore", "restore": method})
    wait_until("b1 restores", 60, lambda: members.calls("restore"))
    os.kill(loser.pid, signal.SIGSTOP)
    members.lead("b2", None, {"method": "restore", "restore": {**method, "name": "b2", "recovery_conf": members.restore}})
    members.site.make("go")
    os.kill(loser.pid, signal.SIGCONT)
    members.replicates("b2", "b1")
    assert members.content("b1") == ["1", "2", "3", "4"]
    assert "another member created the cluster first" in members.log("b1")


def test_pgbackrest_bootstrap_and_delta_restore(members):
    directory = members.site.make("pgbackrest")
    config = members.site.write(f"{directory}/conf", f"[global]\nrepo1-path={directory}\nlock-path={directory}\nspool-path={directory}/spool\n"
                                                     "log-level-file=off\ncompress-type=lz4\nstart-fast=y\n")
    pgbackrest = f"pgbackrest --config={config} --stanza=main"
    dcs = {"postgresql": {"parameters": {"archive_mode": "on", "archive_command": f'{pgbackrest} --pg1-path="$PWD" archive-push %p'}}}
    members.lead("a1", dcs, parameters={"unix_socket_directories": directory})
    members.write("a1")
    for command in ("stanza-create", "backup"):
        members.site.run(*pgbackrest.split(), f"--pg1-path={members.site.data('a1')}", f"--pg1-port={members.site.ports['a1']}",
                         f"--pg1-socket-path={directory}", "--pg1-user=postgres", command, seconds=150)
    members.write_around_restore_point()
    method = {"command": f"{pgbackrest} --pg1-path={members.site.data('b1')} --type=name --target=good restore",
              "no_params": True, "keep_existing_recovery_conf": True}
    members.lead("b1", dcs, {"method": "pgbackrest", "pgbackrest": method})
    assert members.content("b1") == ["1", "2"]

    own = f"{pgbackrest} --pg1-path={members.site.data('b2')}"
    members.launch("b2", create_replica_methods=["pgbackrest", "basebackup"], recovery_conf={"restore_command": f"{own} archive-get %f %p"},
                   pgbackrest={"command": f"{own} --delta restore", "no_params": True, "keep_data": True})
    members.replicates("b1", "b2")
    wait_until("the copy is confirmed", 60, lambda: not members.path("b2", "pgdba.novote").exists())
    with members.path("b2", "base/1/1255").open() as unchanged:
        members.send("b2", "POST", "reinitialize", {})
        wait_until("b2 is restored again", 120, lambda: members.log("b2").count("replica has been created using pgbackrest") == 2)
        members.replicates("b1", "b2")
        assert os.fstat(unchanged.fileno()).st_nlink == 1, "the data directory was emptied"


def test_a_logical_slot_that_is_copied_after_a_rewind_has_its_wal(members):
    """The shutdown for the copy removed that WAL, and the slot was unusable after the next change of leader."""
    slots = {"changes": {"type": "logical", "database": "postgres", "plugin": "test_decoding"}}
    members.create("a1", "a2", maximum_lag_on_failover=2 ** 30, postgresql={"parameters": {"wal_level": "logical", "wal_keep_size": "16MB"}})
    members.configure("a1", slots=slots)
    has_slot = "select count(*) from pg_replication_slots where slot_name = 'changes'"
    wait_until("a2 has the slot", 90, lambda: members.site.sql("a2", has_slot)[0] == "1")
    for _ in range(3):
        members.replicates("a1", "a2")
        members.site.sql("a1", "select pg_switch_wal()")
        members.site.sql("a1", "checkpoint")
    members.replicates("a1", "a2")
    members.site.agents["a2"].stop(60)
    members.write("a1")
    members.kill("a1")
    members.start("a2")
    members.wait_role("primary", "a2")
    members.start("a1")
    members.replicates("a2", "a1")
    wait_until("a1 has the slot again", 90, lambda: members.site.sql("a1", has_slot)[0] == "1")
    members.replicates("a2", "a1")
    assert members.copies("a1")["rewinds"] == 1
    members.send("a2", "POST", "switchover", {"leader": "a2", "candidate": "a1"})
    inserts = "select count(*) from pg_logical_slot_peek_changes('changes', null, null) where data like 'table public.t: INSERT%'"
    assert wait_until("a1 decodes", 30, lambda: members.site.sql("a1", inserts))[0] == "6"


def test_replica_methods_run_in_order(members):
    members.lead("a1")
    copy = members.script("copy", f'unset PGPASSWORD; grep -q :replicator:b "$PGPASSFILE"\n{BIN}/pg_basebackup -d "$connstring" -D "$datadir" -c fast -N')
    foreign = members.script("foreign", f'{BIN}/initdb -N "$path"')
    members.launch("a2", create_replica_method=["foreign", "basebackup", "copy", "foreign"], basebackup={"max-rate": "invalid"},
                   foreign={"command": foreign, "no_params": True, "keep_data": True, "path": members.site.data("a2")},
                   copy={"command": copy, "no_leader": 1})
    members.replicates("a1", "a2")
    assert re.search("foreign restored a different database system.*pg_basebackup exited.*replica has been created using copy", members.log("a2"), re.S)
    assert members.calls("foreign") == [[AGENT_DIRECTORY, f"--path={members.site.data('a2')}"]]
    assert [call[1:-1] for call in members.calls("copy")] == [["--no_leader=1", "--scope=a", "--role=replica", f"--datadir={members.site.data('a2')}"]]


def test_a_method_runs_every_command_of_a_list(members):
    """Only the first command ran."""
    members.lead("a1")
    copy = members.script("copy", f'{BIN}/pg_basebackup -d "$connstring" -D "$datadir" -c fast -N')
    members.launch("a2", create_replica_methods=["copy"], copy={"command": f"true; cd /usr && NAME=value {copy}"})
    members.replicates("a1", "a2")
    assert "replica has been created using copy" in members.log("a2")
    assert [call[:2] for call in members.calls("copy")] == [["/usr", "--scope=a"]]


def test_a_replica_is_created_without_a_leader_unless_it_is_a_voter(members):
    methods = members.no_leader_methods(members.archived_source(synchronous_mode="quorum"))
    members.launch("a2")
    members.wait_role("quorum", "a2")
    members.write("a1")
    for name in ("a1", "a2"):
        os.kill(members.site.agents[name].pid, signal.SIGSTOP)
    for name in ("a1", "a2"):
        members.kill(name)
    shutil.rmtree(members.site.data("a2"))
    wait_until("the lock expires", 60, lambda: "/service/a/leader" not in members.keys())
    members.launch("a2", **methods)
    members.launch("a3", **methods)
    members.site.said("a2", "a backup could lack writes", 60)
    wait_until("a3 runs", 90, lambda: members.site.status("a3")["state"] == "running")
    stays("no backup is promoted", 2, lambda: "/service/a/leader" not in members.keys())
    assert [call[-2:] for call in members.calls("restore")] == [[f"--datadir={members.site.data('a3')}", "--connstring="]]
    assert "needs_leader" not in members.log("a3")
    members.lead("a1")
    members.wait_role("replica", "a2")
    members.replicates("a1", "a2", "a3")
    assert members.content("a3") == ["1", "2", "3", "4", "5"]
    assert members.copies("a3") == {"clones": 1, "rewinds": 0}


def test_a_synchronous_cluster_without_data_is_recovered_through_a_new_member(members):
    methods = members.no_leader_methods(members.archived_source(synchronous_mode="quorum"))
    members.kill("a1")
    shutil.rmtree(os.path.join(members.site.directory, "a1"))
    members.launch("a1", **methods)
    members.site.said("a1", "start a member with a new name", 60)
    members.launch("a2", **methods)
    wait_until("a2 has replayed the archive", 90, lambda: members.content("a2") == ["1", "2", "3"])
    wait_until("a2 has published its state", 60, lambda: members.published_state("a2") == "running")
    home = members.site.make("home")
    members.site.run("env", f"HOME={home}", PROGRAM, "cluster", "recover", "--yes", "--patroni-url", members.url("a2", ""), seconds=120)
    members.replicates("a2", "a1")
    assert members.content("a1") == ["1", "2", "3", "4"]


def test_a_forced_reinitialization_cancels_a_method_that_hangs(members):
    members.lead("a1")
    copy = members.script("copy", f'if [ $(wc -l < "$0.calls") -lt 3 ]; then sleep 300; fi\n{BIN}/pg_basebackup -d "$connstring" -D "$datadir" -c fast -N')
    members.launch("a2", create_replica_methods=["copy"], copy={"command": copy})
    for attempt in (1, 2):  # the first clone was not requested
        wait_until(f"attempt {attempt} hangs", 60, lambda: len(members.calls("copy")) == attempt)
        if attempt == 2:
            assert http(members.url("a2", "reinitialize"), "POST", "{}", seconds=30) == (503, "reinitialize already in progress")
        members.send("a2", "POST", "reinitialize", {"force": True})
    members.replicates("a1", "a2")
    assert len(members.calls("copy")) == 3


def test_an_asynchronous_cluster_continues_from_its_archive(members):
    methods = members.no_leader_methods(members.archived_source())
    members.site.agents["a1"].stop(60)
    members.lead("a2", **methods)
    assert members.content("a2") == ["1", "2", "3"]


def test_a_standby_cluster_is_created_by_its_replica_method(members):
    method = members.no_leader_methods(members.archived_source())["restore"]
    for name, source in (("b1", {}), ("c1", members.source("a1"))):
        members.launch(name, {"standby_cluster": {**members.restore, **source, "create_replica_methods": ["restore"]}}, restore=method)
        members.wait_role("standby-leader", name)
        wait_until(f"{name} has replayed the archive", 60, lambda: members.content(name) == ["1", "2", "3"])
    without_host, with_host = (call[-1] for call in members.calls("restore"))
    assert without_host == "--connstring=" and f"port='{members.site.ports['a1']}'" in with_host
    members.replicates("a1", "c1")
