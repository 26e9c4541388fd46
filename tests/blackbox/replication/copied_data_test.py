"""A member's data directory under another scope (docs/copies.md): a mistyped scope, a staging system and a standby cluster."""
import itertools
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess

import pytest

from harness import ports
from harness.agents import BIN
from harness.cluster import PROGRAM
from harness.manual import manual
from harness.servers import http
from harness.waiting import stays, wait_until

pytestmark = pytest.mark.timeout(900)


def keys(servers, prefix):
    return servers.run("env", "ETCDCTL_API=3", "etcdctl", "--endpoints", servers.etcd.endpoints[0], "get", "--prefix", "--keys-only", prefix).split()


def wait_recorded(servers, name, scope):
    for file in (servers.data(name) + ".pgdba/cluster.json", servers.data(name) + "/pgdba.scope"):
        wait_until(f"{file} has the scope", 60, lambda: json.loads(pathlib.Path(file).read_text())["scope"] == scope)


def copy(servers, source, name, with_state=True):
    """The source is stopped."""
    shutil.rmtree(servers.make(name))
    servers.run("cp", "-a", servers.data(source), *([servers.data(source) + ".pgdba"] if with_state else []), servers.make(name))


def files(servers, name):
    return {path: path.stat().st_mtime_ns for path in pathlib.Path(servers.data(name)).rglob("*")}


def refused(servers, name, **settings):
    """Starts the agent, and returns the last line that it prints before it exits."""
    agent = servers.agent(name, **settings)
    assert agent.child.wait(40) == 1
    return agent.tail(1)


def run(line, *more, code=0, before=()):
    """Runs the command with which a message ends."""
    words = line.split("run: ")[-1].split()
    assert words[0] == "pgdba", line
    done = subprocess.run([*before, PROGRAM, *words[1:], *more], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120)
    assert code is None or done.returncode == code, done.stderr
    return done


def test_a_mistyped_scope_changes_nothing(site):
    """The only member of a cluster became a second primary under the mistyped scope."""
    site.agent("one", bootstrap={"delay": 0})
    site.wait_leader("one")
    site.sql("one", "create table kept as select 42 as n")
    wait_recorded(site, "one", "shop")
    assert "another pgdba agent" in run(f"pgdba agent {site.agents['one'].path} --separate --yes", code=3).stderr
    site.agents["one"].stop(60)
    assert "nothing to separate" in run(f"pgdba agent {site.agents['one'].path} --separate --yes", code=3).stderr
    before = files(site, "one")
    for typo in ({"scope": "shpo"}, {"top": {"namespace": "/servcie"}}):
        advice = refused(site, "one", **typo)
        assert "belongs to scope shop" in advice
        assert f"still lists 127.0.0.1:{site.ports['one']} as its member one" in run(advice, "--yes", code=3).stderr
    assert keys(site, "/") == keys(site, "/service/shop/") and files(site, "one") == before
    site.agent("one", top={"namespace": "service/"})
    site.wait_leader("one")
    assert site.sql("one", "insert into kept table kept returning n") == ("42",)


def test_a_record_without_a_scope_is_stamped_only_in_its_cluster(clusters):
    servers = clusters.site
    clusters.create("a1", "a2")
    wait_recorded(servers, "a2", "a")
    servers.agents["a2"].stop(60)
    record = pathlib.Path(servers.data("a2") + ".pgdba/cluster.json")
    fields = ("version", "system_id", "term", "leader", "members", "timelines")
    released = {key: value for key, value in json.loads(record.read_text()).items() if key in fields}
    assert released["version"] == 1
    record.write_text(json.dumps(released))
    os.remove(servers.data("a2") + "/pgdba.scope")
    servers.agent("a2", scope="typo")
    servers.said("a2", "missing: a1", 60)
    servers.agents["a2"].stop(60)
    assert json.loads(record.read_text()) == released
    clusters.start("a2")
    clusters.replicates("a1", "a2")
    wait_recorded(servers, "a2", "a")


def production(clusters):
    """a1 and a2 archive their WAL, and have a slot and a subscription. Returns the archive."""
    servers = clusters.site
    archive = servers.make("archive")
    parameters = {"archive_mode": "on", "archive_command": f"cp %p {archive}/%f", "work_mem": "7MB", "max_prepared_transactions": 2}
    clusters.create("a1", "a2", postgresql={"parameters": parameters}, slots={"reader": {"type": "physical"}}, synchronous_mode="quorum")
    servers.sql("a1", f"create subscription feed connection 'host=127.0.0.1 port={ports.free_ports(1)[0]}' publication p with (connect = false)")
    servers.sql("a1", "alter subscription feed enable")
    clusters.configure("a1", pgdba_backup={"enabled": False, "repo": archive, "stanza": "a"})
    clusters.replicates("a1", "a2")
    servers.sql("a2", f"alter system set archive_command = 'cp %p {archive}/%f'")
    wait_until("a2 has the configuration", 60, lambda: "pgdba_backup" in pathlib.Path(servers.data("a2"), "patroni.dynamic.json").read_text())
    wait_recorded(servers, "a2", "a")
    return archive


def assert_separate(clusters, name, archive):
    servers = clusters.site
    servers.wait_leader(name, 90)
    servers.sql(name, "insert into t values (100)")
    assert clusters.content(name) == ["1", "100"]
    assert servers.sql(name, "select subenabled, current_setting('archive_mode'), current_setting('work_mem') from pg_subscription") == ("f", "off", "7MB")
    assert servers.sql(name, "select count(*) from pg_replication_slots") == ("0",)
    assert servers.sql(name, "select count(*) from pg_file_settings where applied and setting like '%/archive/%'") == ("0",)
    assert archive not in http(clusters.url(name, "config"))[1]
    assert "apply worker" not in pathlib.Path(servers.data(name) + ".pgdba/postgresql.log").read_text()
    assert not [file for file in os.listdir(archive) if not file.startswith("00000001")]


def test_copies_become_a_staging_cluster(clusters):
    """A copy waited for the members of the original cluster."""
    servers = clusters.site
    archive = production(clusters)
    servers.agents["a2"].stop(60)
    copy(servers, "a2", "s1")
    copy(servers, "a2", "s2", with_state=False)
    clusters.start("a2")
    before = files(servers, "s1")
    advice = refused(servers, "s1", scope="s", parameters={"archive_command": f"cp %p {archive}/%f"})
    assert "could write to the original's archive" in run(advice, "--yes", code=3).stderr
    advice = refused(servers, "s1", scope="s", recovery_conf={"archive_cleanup_command": f"pg_archivecleanup {archive} %r"})
    assert "could use or delete the original's archive" in run(advice, "--yes", code=3).stderr
    assert "still lists" in run(refused(servers, "s1", scope="s", port=servers.ports["a1"]), "--yes", code=3).stderr
    advice = refused(servers, "s1", scope="s")
    assert "--yes" in run(advice, code=3).stderr and files(servers, "s1") == before
    documented = manual("pgdba agent /etc/staging.yml --separate").replace("/etc/staging.yml", servers.agents["s1"].path)
    assert "as the primary" in run(documented, "--yes").stderr
    servers.agent("s1", scope="s")
    assert_separate(clusters, "s1", archive)

    assert "as a replica" in run(refused(servers, "s2", scope="s"), "--yes").stderr
    servers.agent("s2", scope="s", use_pg_rewind=True)
    servers.wait_replica("s2", "s1")
    wait_until("s2 has the rows of s1", 60, lambda: clusters.content("s2") == ["1", "100"])
    clusters.replicates("a1", "a2")
    assert clusters.content("a1") == ["1", "2"]


def test_copies_that_were_separated_independently_do_not_follow_each_other(clusters):
    """Both had a timeline 2. The second one applied the leader's WAL to its own data, and served reads."""
    servers = clusters.site
    clusters.create("a1", "a2")
    wait_recorded(servers, "a2", "a")
    for name in ("s1", "s2"):
        clusters.replicates("a1", "a2")
        servers.agents["a2"].stop(60)
        copy(servers, "a2", name)
        clusters.start("a2")
        assert "as the primary" in run(refused(servers, name, scope="s"), "--yes").stderr
    servers.agent("s1", scope="s")
    servers.wait_leader("s1")
    servers.sql("s1", "insert into t select generate_series(100, 9000)")
    servers.agent("s2", scope="s")
    servers.said("s2", "differs from the leader's timeline", 60)
    assert http(f"http://127.0.0.1:{servers.agents['s2'].rest}/replica")[0] == 503
    assert http(f"http://127.0.0.1:{servers.agents['s2'].rest}/reinitialize", "POST", '{"force": true}', seconds=60)[0] == 200
    servers.wait_replica("s2", "s1")
    wait_until("s2 has the rows of s1", 60, lambda: clusters.content("s2") == clusters.content("s1"))


def test_a_copy_of_a_running_primary(clusters):
    """Its files name the processes of the original, which runs on the same machine."""
    servers = clusters.site
    archive = production(clusters)
    wait_recorded(servers, "a1", "a")
    servers.run(f"{BIN}/psql", "-Xd", servers.conninfo("a1"), "-c", "begin; create table pending (); prepare transaction 'pending'")
    postmaster = servers.postmaster("a1").pid
    servers.run(f"{BIN}/pg_basebackup", "-d", servers.conninfo("a1"), "-D", servers.make("s1") + "/data", "-c", "fast", "-N")
    servers.run("cp", "-a", servers.data("a1") + "/postmaster.pid", servers.data("s1"))
    servers.run("cp", "-a", servers.data("a1") + ".pgdba", servers.make("s1"))
    os.truncate(servers.data("s1") + ".pgdba/postgresql.log", 0)
    run(refused(servers, "s1", scope="s"), "--yes")
    servers.agent("s1", scope="s")
    assert_separate(clusters, "s1", archive)
    servers.sql("s1", "rollback prepared 'pending'")
    servers.agents["s1"].stop(60)
    clusters.replicates("a1", "a2")
    assert servers.postmaster("a1").pid == postmaster


def test_a_copy_of_an_adopted_server_is_recognized(site):
    """It still has its own postgresql.conf."""
    site.initdb("one", ports.free_ports(1)[0], "wal_log_hints=on\n")
    site.start("one")
    site.agent("one", bootstrap={"delay": 0})
    site.wait_leader("one")
    wait_recorded(site, "one", "shop")
    site.run(f"{BIN}/pg_basebackup", "-d", site.conninfo("one"), "-D", site.make("two") + "/data", "-c", "fast", "-N")
    run(refused(site, "two", scope="staging"), "--yes")
    site.agent("two", scope="staging")
    site.wait_leader("two")
    site.sql("two", "create table added ()")


def test_a_copy_that_shares_a_tablespace_is_refused(site):
    site.agent("one", bootstrap={"delay": 0})
    site.wait_leader("one")
    site.sql("one", f"create tablespace fast location '{site.make('fast')}'")
    wait_recorded(site, "one", "shop")
    site.agents["one"].stop(60)
    copy(site, "one", "two")
    assert "is also used by the server" in run(refused(site, "two", scope="staging"), "--yes", code=3).stderr
    assert "is also used by the server" in refused(site, "two", scope="far", dcs={"standby_cluster": {"host": "127.0.0.1", "port": site.ports["one"]}})


def test_the_separation_survives_a_kill_at_each_step(clusters):
    servers = clusters.site
    archive = production(clusters)
    for name in ("a2", "a1"):
        servers.agents[name].stop(60)
    os.truncate(servers.data("a2") + ".pgdba/postgresql.log", 0)
    interrupted = 0
    for step in itertools.count(1):
        copy(servers, "a2", "s1")
        advice = refused(servers, "s1", scope="s")
        done = run(advice, "--yes", code=None, before=("strace", "-o", "/dev/null", "-e", "trace=fsync", "-e", f"inject=fsync:signal=KILL:when={step}"))
        if done.returncode == 0:
            break
        assert done.returncode == -signal.SIGKILL, done.stderr
        if os.path.exists(servers.data("s1") + "/pgdba.separating"):
            interrupted += 1
            assert "was interrupted" in refused(servers, "s1", scope="a")
            run(refused(servers, "s1", scope="s"))
        elif os.path.exists(servers.data("s1") + "/pgdba.scope"):
            run(advice, "--yes")
        servers.agent("s1", scope="s")
        assert_separate(clusters, "s1", archive)
        servers.agents["s1"].stop(60)
        servers.etcd.ctl("del", "--prefix", "/service/s/")
    assert interrupted > 10


def test_a_former_member_begins_a_standby_cluster(clusters):
    """The steps of Patroni's standby_cluster.feature. The member waited for those of its former cluster."""
    servers = clusters.site
    slots = {"pm_1": {"type": "physical"}, "test_logical": {"type": "logical", "database": "postgres", "plugin": "test_decoding"}}
    clusters.create("a1", "a2", slots=slots, postgresql={"parameters": {"wal_level": "logical"}})
    logical = "select count(*) from pg_replication_slots where slot_name = 'test_logical'"
    wait_until("the logical slot", 60, lambda: servers.sql("a1", logical) == ("1",))
    wait_recorded(servers, "a1", "a")
    servers.agents["a1"].stop(60)
    clusters.wait_role("primary", "a2")
    os.remove(servers.data("a1") + "/patroni.dynamic.json")
    script = servers.write(servers.make("calls") + "/callback", '#!/bin/sh\necho "$2 $3 $4" >> "$0.$1"\n')
    os.chmod(script, 0o755)

    def start(name):
        servers.agent(name, scope="b", dcs={"ttl": 8, "standby_cluster": clusters.source("a2", primary_slot_name="pm_1")}, use_pg_rewind=True,
                      callbacks={action: f"{script} {name}" for action in ("on_start", "on_role_change")})

    def wait_calls(name, *calls):
        wait_until(f"{name} has run {calls}", 60, lambda: re.findall("(.*) b\n", pathlib.Path(f"{script}.{name}").read_text()) == list(calls))

    start("a1")
    clusters.wait_role("standby-leader", "a1")
    wait_calls("a1", "on_start replica", "on_role_change standby_leader")
    start("b2")
    servers.wait_replica("b2", "a1")
    clusters.replicates("a2", "a1", "b2")
    assert servers.sql("a1", logical) == ("0",) and clusters.copies("a1")["clones"] == 0
    clusters.wait_role("replica", "b2")
    clusters.send("a1", "POST", "switchover", {"leader": "a1", "candidate": "b2"})
    wait_calls("b2", "on_start replica", "on_role_change standby_leader")
    servers.wait_replica("a1", "b2")
    clusters.kill("b2")
    wait_calls("a1", "on_start replica", "on_role_change standby_leader", "on_role_change replica", "on_role_change standby_leader")
    clusters.replicates("a2", "a1")


def test_a_snapshot_begins_a_standby_cluster_and_a_typo_after_its_promotion_does_not(clusters):
    """bootstrap.dcs still names the remote primary, which lacks the writes since the promotion."""
    servers = clusters.site
    archive = production(clusters)
    servers.agents["a2"].stop(60)
    copy(servers, "a2", "b1", with_state=False)
    standby = {"standby_cluster": clusters.source("a1")}
    wait_until("the key of a2 has expired", 60, lambda: "/service/a/members/a2" not in keys(servers, "/service/a/"))
    assert "would count this server as its synchronous standby a2" in refused(servers, "b1", scope="b", dcs=standby, top={"name": "a2"})
    clusters.start("a2")
    clusters.wait_role("quorum", "a2")
    assert "would count this server as its synchronous standby a2" in refused(servers, "b1", scope="b", dcs=standby, top={"name": "a2"})
    clusters.create("b1", **standby)
    clusters.replicates("a1", "b1")
    assert archive not in http(clusters.url("b1", "config"))[1] and clusters.copies("b1")["clones"] == 0
    clusters.configure("b1", standby_cluster=None)
    clusters.wait_role("primary", "b1")
    servers.sql("b1", "insert into t values (100)")
    wait_recorded(servers, "b1", "b")
    servers.agents["b1"].stop(60)
    assert "nothing was changed" in refused(servers, "b1", scope="typo", dcs=standby)
    clusters.start("b1")
    clusters.wait_role("primary", "b1")
    assert clusters.content("b1") == ["1", "2", "100"]
    stays("the archive has only the original's timeline", 1, lambda: all(file.startswith("00000001") for file in os.listdir(archive)))


def test_a_standby_copy_warns_of_the_archive_of_the_original(clusters):
    servers = clusters.site
    archive = production(clusters)
    servers.agents["a2"].stop(60)
    copy(servers, "a2", "b1")
    servers.agent("b1", scope="b", dcs={"standby_cluster": clusters.source("a1")}, parameters={"archive_command": f"cp %p {archive}/%f"})
    servers.said("b1", "the configuration has the original's archive_command", 60)
