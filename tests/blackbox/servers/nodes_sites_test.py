"""A second site: its creation, a swap of roles, a disaster, and faults of the link. The sites are 20 ms apart."""
import concurrent.futures
import json
import os
import pathlib
import shutil
import socket
import tempfile
import threading
import time

import pytest

from harness.cluster import PROGRAM
from harness.journal import Journal
from harness.lan import network_of
from harness.nodes import CONFIG_DIR, assert_repeatable, install, join, sign, write
from harness.sites import DEADLINE, Poolers, Sites, direct, swap
from harness.waiting import stays, wait_until

pytestmark = [pytest.mark.timeout(3600), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]

REFUSED = 3
TIMED_OUT = 4
TTL = 10
SLOTS = "select count(*) from pg_replication_slots where slot_name = '_pgdba_site'"
STATE = "/var/lib/pgdba/prod"


def rows(*values):
    return f"select string_agg(id::text, ',' order by id) from t where id in ({', '.join(map(str, values))})"


def curl(client, server, port, path, *options):
    return client.command("curl", "-sSk", "--max-time", 30, *options, f"https://{server.address}:{port}{path}", code=None)


def rejects_clients(site):
    return all("pg_hba.conf rejects" in direct(server, "select 1", code=None).err for server in site.servers)


def start(site):
    for server in site.servers:
        server.boot()
        server.pgdba("node", "start", "--timeout", 0, code=None)


def power_off(site):
    for server in site.servers:
        server.unplug()  # or the kernel would still deliver the data of closed sockets
        server.power_off()


def swap_under_load(sites, directory, *swaps):
    """Each swap is a pair of the primary site and the standby site. No acknowledged write may be lost."""
    passfile = pathlib.Path(directory, "pgpass")
    passfile.write_text(sites.first.db1.command("cat", f"{CONFIG_DIR}/pgpass").out)
    passfile.chmod(0o600)
    poolers = Poolers((sites.first.servers[-1].address, sites.second.servers[-1].address), passfile=str(passfile))
    with network_of(sites.first.db1):
        with Journal(poolers, pause=0.01, patience=5) as journal:
            journal.reconnect_pause = 1  # each attempt is a TLS login on both sites

            def more_writes():
                wanted = journal.count("ok") + 100
                wait_until("acknowledged writes", DEADLINE, lambda: journal.count("ok") >= wanted)
            more_writes()
            for primary, standby in swaps:
                swap(primary, standby)
                more_writes()
                primary.wait_for(SLOTS, "0")
        print(journal.verify().check(at_least=100 * (len(swaps) + 1)), f"longest gap: {journal.longest_gap():.1f} s")
    assert len({entry.timeline for entry in journal.acknowledged()}) > len(swaps)


@pytest.fixture
def unlinked(program):
    with Sites() as sites:
        sites.create_first(1)
        yield sites


def test_a_demotion_waits_for_the_other_site_to_reconnect(unlinked):
    unlinked.create_second()
    first, standby = unlinked.first, unlinked.second.db1
    startup = direct(standby, "select pid from pg_stat_activity where backend_type = 'startup'").out.strip()
    standby.command("kill", "-STOP", startup)  # only this process starts a WAL receiver
    standby.command("kill", direct(standby, "select pid from pg_stat_wal_receiver").out.strip())
    first.wait("the end of streaming", lambda status: not status["site"]["streaming"])
    assert "not streaming" in first.cluster("demote", code=REFUSED).err

    pause = threading.Timer(2, first.cluster, ["pause"])
    pause.start()
    assert "the cluster is paused" in first.cluster("demote", code=REFUSED).err
    pause.join()
    first.cluster("resume")

    resume = threading.Timer(2, standby.command, ["kill", "-CONT", startup])
    resume.start()
    swap(first, unlinked.second)
    resume.join()


def test_a_primary_whose_demotion_is_paused_stops_at_a_later_promotion(unlinked):
    unlinked.create_second()
    first, second = unlinked.first, unlinked.second
    checkpointer = direct(first.db1, "select pid from pg_stat_activity where backend_type = 'checkpointer'").out.strip()
    first.db1.command("kill", "-STOP", checkpointer)  # a demotion begins with a checkpoint
    with concurrent.futures.ThreadPoolExecutor() as pool:
        demotion = pool.submit(first.cluster, "demote", "--timeout", DEADLINE)
        wait_until("the demotion is stored", DEADLINE, lambda: "this site accepts writes until" in str(first.status()["warnings"]))
        first.cluster("pause")
        first.db1.command("kill", "-CONT", checkpointer)
        direct(first.db1, "insert into t values (1)")
        status = first.status()
        assert not status["healthy"] and "still accepts writes" in str(status["problems"]) and "neither site" not in str(status)
        second.wait("a warning", lambda status: "may accept writes" in str(status["warnings"]))

        second.cluster("promote", "--force")
        second.db1.psql("insert into t values (2)")
        wait_until("the first site is stopped", DEADLINE, lambda: direct(first.db1, "select 1", code=None).code != 0)
        first.cluster("resume")
        assert "waiting: the cluster is paused" in demotion.result().err
    first.wait_for(rows(2), "2")
    swap(second, first)


def test_a_standby_leader_that_was_promoted_in_a_pause_is_stopped(unlinked):
    unlinked.create_second()
    first, second = unlinked.first, unlinked.second
    first.cluster("demote")
    second.cluster("pause")
    direct(second.db1, "select pg_promote()")
    direct(second.db1, "insert into t values (1)")
    second.wait("a problem", lambda status: not status["healthy"] and "promoted outside pgdba" in str(status["problems"]))
    assert "has not stopped" in first.cluster("promote", "--timeout", 1, code=TIMED_OUT).err
    assert "neither site" not in str(first.status()) + str(second.status())
    assert "can discard its writes" in second.db1.pgdba("cluster", "resume", code=REFUSED).err
    second.cluster("resume")
    second.wait_for("select pg_is_in_recovery(), count(*) from t", "t|1")
    second.cluster("promote")
    second.db1.psql("insert into t values (2)")
    first.wait_for(rows(1, 2), "1,2")


def test_two_commands_create_a_site_that_can_take_over(unlinked, tmp_path):
    first, second = unlinked.first, unlinked.second
    for role in ("data", "witness", "pooler"):
        assert "issued for a second site" in second.db1.pgdba("node", "join", unlinked.token, "--name", "db9", "--role", role, code=1).err
    assert "with --standby" in second.db1.pgdba("node", "create", "--standby-of", unlinked.join_token, code=1).err
    second.db1.pgdba("node", "create", "--standby-of", unlinked.token, "--dry-run")
    assert "site" not in first.status()
    unlinked.create_second()
    assert_repeatable(second.db1, "create", "--standby-of", unlinked.token)
    assert "not created as a site" in first.db1.pgdba("node", "create", "--standby-of", unlinked.token, code=3).err

    certificate = ("--cert", f"{CONFIG_DIR}/server.crt", "--key", f"{CONFIG_DIR}/server.key")
    assert "etcdserver" in curl(first.db1, first.db1, 2379, "/version", *certificate).out
    assert "alert" in curl(second.db1, first.db1, 2379, "/version", "--tls-max", "1.2", *certificate).err
    for name, line in (("ca.key", 1), ("server.key", 1), ("secrets/rest", 0)):
        secret = first.db1.command("cat", f"{CONFIG_DIR}/{name}").out.splitlines()[line]
        second.db1.command("grep", "-rqsF", "-e", secret, CONFIG_DIR, STATE, code=1)

    with unlinked.link.cut():
        first.db1.psql("insert into t values (10)")  # a commit does not wait for the other site
        stays("the second site is not promoted", TTL + 2, lambda: direct(second.db1, "select pg_is_in_recovery()").out == "t\n", every=1)
        assert "may be writable" in second.cluster("promote", code=REFUSED).err
    second.wait_for(rows(10), "10")
    unlinked.wait_healthy()
    assert "the other site is the primary site" in second.cluster("promote", code=REFUSED).err
    swap_under_load(unlinked, tmp_path, (first, second))
    second.db1.psql("insert into t values (11)")
    first.wait_for(rows(10, 11), "10,11")
    assert not first.cluster("demote", "-o", "json").json()["changed"]
    assert not second.cluster("promote", "-o", "json").json()["changed"]


def test_an_interrupted_creation_resumes_without_a_valid_token(unlinked):
    first, second = unlinked.first, unlinked.second
    second.db1.command("sh", "-c", f"{PROGRAM} node create --standby-of {unlinked.token} & "
                       f"until [ -e {CONFIG_DIR}/node.json ]; do sleep 0.05; done; kill -9 $!")
    first.db1.command("rm", f"{CONFIG_DIR}/tokens.json")
    assert "with --standby-of" in second.db1.pgdba("node", "create", "--cluster", "prod", code=REFUSED).err
    unlinked.create_second()


def test_of_two_forced_promotions_one_prevails(unlinked):
    """Both sites begin timeline 2 at the same position."""
    first, second = unlinked.first, unlinked.second
    unlinked.create_second()
    first.cluster("demote")
    with unlinked.link.cut():
        for site, value in ((first, 20), (second, 21)):
            site.cluster("promote", "--force")
            site.db1.psql(f"insert into t values ({value})")
    wait_until("the second site rejects clients", DEADLINE, lambda: rejects_clients(second), every=0.5)
    first.db1.psql("insert into t values (22)")
    assert second.cluster("demote", "-o", "json").json()["diverged"]["commits"] >= 1
    second.wait_for(rows(20, 21, 22), "20,22")


def test_a_forced_promotion_does_not_wait_for_the_copy_of_the_leader(program):
    with Sites() as sites:
        sites.create_first(2)
        sites.create_second()
        first, second = sites.first, sites.second
        first.db1.psql("insert into t values (20)")
        second.wait_for(rows(20), "20")
        leader = second.leader()
        first.db1.psql("create table padding as select generate_series(1, 3000000)", seconds=DEADLINE)
        second.cluster("reinit", leader.name, "--force", "--timeout", 1, code=None)
        second.wait("the copy has begun", lambda status: "creating replica" in [member["state"] for member in status["members"]])
        with sites.link.cut():
            second.cluster("promote", "--force", "--timeout", 60)
            assert second.leader() is not leader and second.leader().psql(rows(20)).out.strip() == "20"


def test_passwords_certificates_and_unlinking(unlinked):
    first, second = unlinked.first, unlinked.second
    unlinked.create_second()
    assert "set-password" in first.cluster("rotate-passwords", code=REFUSED).err
    assert "cluster unlink" in first.cluster("upgrade", "--to", 18, code=REFUSED).err
    assert "already has another site" in first.db1.pgdba("node", "token", "--standby", code=REFUSED).err
    assert "must be a size" in first.cluster("config", "set", "max_slot_wal_keep_size=-1", code=REFUSED).err
    assert "one of two sites" in second.cluster("config", "set", "standby_cluster=null", "--force", code=REFUSED).err
    assert "only the primary site" in second.cluster("unlink", code=REFUSED).err

    first.db1.psql("alter role replicator password 'changed'; insert into t values (30)")
    second.wait_for(rows(30), "30")
    for site in (first, second):
        site.db1.command("sh", "-c", f"echo changed | {PROGRAM} cluster set-password replicator")
    renewed = sign(first.db1, first.db1.command("cat", f"{CONFIG_DIR}/ca.crt").out, 11 * 366 * 86400, authority=True)
    install(first.db1, "ca.crt", renewed)
    wait_until("the renewed CA is trusted", DEADLINE, lambda: renewed in second.db1.command("cat", f"{STATE}/data.pgdba/both-sites.crt").out)

    install(first.db1, "rules.yml", "postgresql:\n  pg_hba:\n    - hostssl app app all scram-sha-256\n  parameters:\n    max_connections: 250\n")
    first.cluster("config", "set", "--file", f"{CONFIG_DIR}/rules.yml")
    first.cluster("restart", "--pending")
    first.db1.psql("insert into t values (31)")
    second.wait_for(rows(31), "31")
    second.wait_for("show max_connections", "250")
    for port in (5432, 6432):
        login = second.db1.command("env", f"PGPASSFILE={CONFIG_DIR}/pgpass", "psql",
                                   f"host={first.db1.address} port={port} user=postgres sslmode=require", code=2)
        assert "no pg_hba.conf entry" in login.err

    first.cluster("unlink")
    second.wait("the missing link is reported", lambda status: "not linked" in status["site"]["other"]["error"])
    second.cluster("promote", code=REFUSED)
    second.cluster("promote", "--force")
    second.cluster("unlink")
    for site in (first, second):
        site.wait_for(SLOTS, "0")
        assert "site" not in site.status()
        write(site.db1)


def test_a_cluster_without_a_site_is_demoted_and_promoted(unlinked):
    site = unlinked.first
    assert "--host" in site.cluster("demote", code=2).err
    assert "member of this cluster" in site.cluster("demote", "--host", site.db1.address, code=REFUSED).err
    source = ("--host", unlinked.second.db1.address, "--port", 5433, "--primary-slot-name", "dr", "--restore-command", "exit 1", "--application-name", "far")
    assert [site.cluster("demote", *source, "-o", "json").json()["changed"] for _ in range(2)] == [True, False]
    assert site.db1.pgdba("cluster", "config", "show", "-o", "json").json()["config"]["standby_cluster"] == {
        "host": unlinked.second.db1.address, "port": "5433", "primary_slot_name": "dr", "restore_command": "exit 1", "application_name": "far"}
    assert "read-only" in direct(site.db1, "insert into t values (1)", code=1).err
    assert [site.cluster("promote", "-o", "json").json()["changed"] for _ in range(2)] == [True, False]
    direct(site.db1, "insert into t values (1)")


def test_tags_backups_and_slots_of_the_first_site(program):
    """A join erased the tags of the other servers, the link stopped a nostream member, and demote dropped logical slots silently."""
    with Sites() as sites:
        sites.create_first(3)
        first, (db1, db2, db3) = sites.first, sites.first.servers
        repository = sites.enter_context(tempfile.TemporaryDirectory(dir=os.path.dirname(db1.base)))
        shutil.chown(repository, "postgres")
        db1.pgdba("backup", "enable", "--repo", repository, "--yes", seconds=DEADLINE)
        join(db2, sites.join_token)
        db2.command("sh", "-c", f"echo 'tags: {{nostream: true}}' >> {CONFIG_DIR}/patroni.yml")
        join(db3, sites.join_token)
        wait_until("the file is regenerated", DEADLINE, lambda: db3.address in db2.command("cat", f"{CONFIG_DIR}/patroni.yml").out)
        sites.second.db1.pgdba("node", "create", "--standby-of", sites.token, seconds=2 * DEADLINE)
        first.cluster("reload")
        first.wait("archive recovery", lambda status: status["members"][1]["state"] == "in archive recovery")
        db1.psql("insert into t values (90)")
        db1.psql("select pg_switch_wal()")
        first.wait_for(rows(90), "90")
        assert "one of two sites" in db1.pgdba("restore", "--to", "latest", "--in-place", "--confirm", "prod", code=REFUSED).err

        first.cluster("config", "set", 'slots={"app": {"database": "postgres", "plugin": "pgoutput"}}', "wal_level=logical")
        assert "drops logical slot app" in first.cluster("demote", "--dry-run").err


class TestThreeServersEach:
    @pytest.fixture(scope="class")
    def pair(self, program):
        with Sites() as sites:
            sites.create_first(3)
            sites.create_second()
            yield sites

    @pytest.fixture
    def sites(self, pair):
        pair.wait_healthy()
        return pair

    def test_both_sites_show_the_other_and_the_second_serves_reads(self, sites):
        first, second = sites.first, sites.second
        first.db1.psql("insert into t values (40)")
        second.wait_for(rows(40), "40")
        for server in second.servers:
            assert server.psql(rows(40)).out.strip() == server.psql(rows(40), "postgres_ro").out.strip() == "40"
            assert "read-only" in server.psql("insert into t values (41)", code=1).err
        senders = "select application_name, sync_state, ssl from pg_stat_replication join pg_stat_ssl using (pid) where state = 'streaming' order by 1"
        assert first.db1.psql(senders).out.split() == ["_pgdba_site|async|t", "db2|quorum|t", "db3|quorum|t"]
        assert "sslmode=verify-ca" in direct(second.leader(), "select conninfo from pg_stat_wal_receiver").out
        first.wait_for(SLOTS, "1")
        second.wait_for(SLOTS, "0")
        for site, other, role in ((first, second, "standby"), (second, first, "primary")):
            hosts = ",".join(server.address for server in other.servers)
            site.wait("all hosts and no lag", lambda status: status["site"]["other"]["hosts"] == hosts and status["site"]["lag_bytes"] == 0)
            assert f"other site: prod at {hosts} ({role}, streaming)   lag: " in site.db1.pgdba("status").out
            metrics = {line.split("{")[0]: line.split()[-1] for line in curl(site.db1, site.leader(), 8008, "/metrics").out.splitlines()}
            assert metrics["pgdba_site_reachable"] == metrics["pgdba_site_streaming"] == "1" and "pgdba_site_lag_bytes" in metrics

    def test_roles_swap_and_swap_back_under_load(self, sites, tmp_path):
        first, second = sites.first, sites.second
        with network_of(first.db1):
            began = time.monotonic()
            socket.create_connection((second.db1.address, 8008), DEADLINE).close()
            assert time.monotonic() - began >= 0.02
        swap_under_load(sites, tmp_path, (first, second), (second, first))

    def test_failovers_of_either_site_are_followed(self, sites):
        for site, value in ((sites.first, 50), (sites.second, 51)):
            leader = site.leader()
            leader.power_off()
            writer, reader = (next(server for server in each.servers if server is not leader) for each in (sites.first, sites.second))
            write(writer, DEADLINE)
            writer.psql(f"insert into t values ({value})")
            wait_until("the row arrives", DEADLINE, lambda: reader.psql(rows(value)).out.strip() == str(value), every=0.5)
            leader.boot()
            leader.pgdba("node", "start", "--timeout", DEADLINE, seconds=2 * DEADLINE)

    def test_a_site_that_is_ahead_of_the_new_primary_is_rewound(self, sites):
        leader, reader = sites.first.leader(), sites.second.leader()
        survivor = next(server for server in sites.first.servers if server is not leader)
        senders = direct(leader, "select pid from pg_stat_replication where application_name like 'db_'").out.split()
        leader.command("kill", "-STOP", *senders)
        direct(leader, "set synchronous_commit = local; insert into t values (60)")
        wait_until("only the second site has the row", DEADLINE, lambda: direct(reader, rows(60)).out.strip() == "60")
        leader.unplug()
        leader.power_off()
        write(survivor, DEADLINE)
        survivor.psql("insert into t values (61)")
        sites.second.wait_for(rows(60, 61), "61")
        leader.boot()
        leader.pgdba("node", "start", "--timeout", DEADLINE, seconds=2 * DEADLINE)

    def test_disaster_forced_promotion_return_and_demotion(self, sites):
        first, second = sites.first, sites.second
        with sites.link.cut():
            xid = first.db1.psql("insert into t values (70) returning xmin").out.strip()
            power_off(first)
        assert "may be writable" in second.cluster("promote", code=REFUSED).err
        text = second.cluster("promote", "--force").err
        assert "behind the position" in text and "cannot stop the other site" in text
        second.db1.psql("insert into t values (71)")

        def closed():
            answers = [direct(server, "insert into t values (72)", code=None) for server in first.servers]
            accepted.extend(answer for answer in answers if answer.code == 0)
            return rejects_clients(first) and first.status()["site"]["role"] == "superseded" and first.status()["leader"]
        accepted = []
        start(first)
        wait_until("the first site rejects clients", DEADLINE, closed, every=0.3)
        with sites.link.cut():
            power_off(first)
            start(first)
            wait_until("it remembers the promotion", DEADLINE, closed, every=0.3)
            stays("clients are rejected", 5, lambda: all(direct(server, "select 1", code=None).code for server in first.servers), every=0.5)
        assert not accepted
        assert "cluster demote" in first.db1.pgdba("node", "start", code=6).err
        first.wait("the link", lambda status: status["site"]["other"]["reachable"])
        assert "Committed transactions in it" in first.db1.pgdba("cluster", "demote", code=REFUSED, seconds=DEADLINE).err
        assert rejects_clients(first)

        saved = first.cluster("demote", "-o", "json").json()["diverged"]
        holder = next(server for server in first.servers if server.name == saved["member"])
        programs = json.loads(holder.command("cat", f"{CONFIG_DIR}/node.json").out)["bin_dir"]
        dump = holder.command("sh", "-c", f"for f in {saved['directory']}/*[0-9A-F]; do {programs}/pg_waldump --xid {xid} $f; done", code=None)
        assert saved["commits"] >= 1 and "INSERT" in dump.out and "COMMIT" in dump.out
        first.wait_for(rows(70, 71), "71")
        first.wait_healthy("standby")
        swap(second, first)

    def test_a_broken_link_retains_limited_wal(self, sites):
        first, second = sites.first, sites.second
        first.cluster("config", "set", "max_slot_wal_keep_size=48MB", "wal_keep_size=16MB")
        with sites.link.cut():
            needed = first.db1.psql("insert into t values (80) returning substr(pg_walfile_name(pg_current_wal_lsn()), 9)").out.strip()
            for site in (first, second):
                site.wait("a warning", lambda status: "could not reach the other site" in str(status["warnings"]))
            assert first.status()["site"]["lag_bytes"] > 0 and second.status()["site"]["role"] == "standby"
            assert "could not take over" in first.cluster("demote", code=REFUSED).err
            for _ in range(7):
                first.db1.psql("insert into t values (1); select pg_switch_wal(); checkpoint", seconds=DEADLINE)
            first.wait_for(f"checkpoint; select count(*) from pg_ls_waldir() where name like '%{needed}'", "0")
        second.wait_for(rows(80), "80")

    def test_a_removed_server_leaves_the_address_list(self, sites):
        sites.first.servers.pop().pgdba("node", "leave", "--yes", seconds=DEADLINE)
        hosts = ",".join(server.address for server in sites.first.servers)
        sites.second.wait("two hosts", lambda status: status["site"]["other"]["hosts"] == hosts)
        sites.wait_healthy()
