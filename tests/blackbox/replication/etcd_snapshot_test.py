"""etcd is restored from a snapshot that predates a promotion, while no agent is running (D5 to D7)."""
import contextlib
import json
import os
import pathlib
import shutil
import subprocess

import pytest

from harness.agents import BIN
from harness.cluster import PROGRAM
from harness.manual import manual
from harness.servers import http
from harness.waiting import wait_until

MISMATCH = "timeline does not match the record in etcd"


def kill_together(clusters, *members):
    for name in members:
        clusters.site.agents[name].kill()
    for name in members:
        clusters.kill(name)


def empty_etcd(clusters, *members):
    kill_together(clusters, *members)
    etcd = clusters.site.etcd
    etcd.stop()
    arguments = etcd.members[0].arguments
    shutil.rmtree(arguments[arguments.index("--data-dir") + 1])
    etcd.start()


@contextlib.contextmanager
def lost_by_etcd(clusters, *members):
    """Afterwards, the members are down and etcd has the keys that it had before."""
    etcd, snapshot = clusters.site.etcd, os.path.join(clusters.site.directory, "snapshot.db")
    etcd.ctl("snapshot", "save", snapshot)
    yield
    kill_together(clusters, *members)
    etcd.stop()
    arguments = etcd.members[0].arguments
    options = {name: arguments[arguments.index(name) + 1]
               for name in ("--name", "--data-dir", "--initial-cluster", "--initial-cluster-token", "--initial-advertise-peer-urls")}
    owner = os.stat(options["--data-dir"]).st_uid
    shutil.rmtree(options["--data-dir"])
    etcd.ctl("snapshot", "restore", snapshot, *(f"{name}={value}" for name, value in options.items()))
    subprocess.run(["chown", "-R", str(owner), options["--data-dir"]], check=True, timeout=30)
    etcd.start()


def pgdba(clusters, member, *arguments):
    urls = ",".join(clusters.url(name, "") for name in clusters.site.agents if name[0] == member[0])
    return subprocess.run([PROGRAM, *arguments, "--patroni-url", urls], text=True, timeout=120,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT)


def start_and_expect_mismatch(clusters, name):
    clusters.site.agents[name].start()
    wait_until(f"{name} reports the mismatch", 30, lambda: MISMATCH in clusters.site.status(name)["pgdba"]["situation"])
    wait_until(f"{name} serves reads", 30, lambda: clusters.content(name))


def recover(clusters, expected, *options):
    wait_until(f"recover would choose {expected}", 60,
               lambda: f"would make {expected} the leader" in pgdba(clusters, expected, "cluster", "recover", "--dry-run", *options).stdout)
    done = pgdba(clusters, expected, "cluster", "recover", "--yes", *options)
    assert done.returncode == 0, done.stdout
    clusters.wait_role("primary", expected)


def choose_between_histories(clusters, keep, discard):
    wait_until("recover sees the conflict", 60, lambda: "conflicts with" in pgdba(clusters, keep, "cluster", "recover", "--dry-run").stdout)
    refused = pgdba(clusters, keep, "cluster", "recover", "--yes")
    assert refused.returncode == 3 and "--leader" in refused.stdout, refused.stdout
    assert f"only on {discard} will be lost" in pgdba(clusters, keep, "cluster", "recover", "--dry-run", "--leader", keep).stdout
    recover(clusters, keep, "--leader", keep)
    clusters.replicates(keep, discard)


def resume_and_write(clusters, name):
    clusters.site.agents[name].start()
    clusters.wait_role("primary", name)
    wait_until(f"{name} accepts clients", 30, lambda: clusters.content(name))
    clusters.write(name)


def outdate_etcd(clusters, mode):
    """etcd names a1, which has row 1. a2 also has row 2."""
    clusters.create("a1", "a2", synchronous_mode=mode)
    clusters.replicates("a1", "a2")
    if mode:
        clusters.wait_role("quorum", "a2")
    with lost_by_etcd(clusters, "a1", "a2"):
        clusters.site.agents["a1"].stop(40)
        clusters.wait_role("primary", "a2")
        wait_until("a2 accepts clients", 30, lambda: clusters.content("a2"))
        clusters.write("a2")


@pytest.mark.parametrize("mode", ["quorum", False])
def test_the_former_leader_does_not_resume_beside_newer_data(clusters, mode):
    outdate_etcd(clusters, mode)
    start_and_expect_mismatch(clusters, "a2")

    def published_timelines():
        return {member["name"]: member.get("timeline") for member in json.loads(http(clusters.url("a2", "cluster"))[1])["members"]}
    wait_until("etcd shows the timeline of a2", 30, lambda: published_timelines()["a2"] == 2)
    clusters.site.agents["a1"].start()
    assert clusters.first_with_role("primary", "a1", "a2") == "a2"
    clusters.replicates("a2", "a1")
    assert clusters.content("a1") == ["1", "2", "3"]


@pytest.mark.parametrize("keep", [True, False])
def test_newer_data_is_kept_until_the_operator_decides(clusters, keep):
    outdate_etcd(clusters, "quorum")
    clusters.site.agents["a1"].start()
    clusters.wait_role("primary", "a1")
    start_and_expect_mismatch(clusters, "a2")
    wait_until("status reports the problem", 30, lambda: "! a2: etcd was restored from a snapshot" in pgdba(clusters, "a2", "status").stdout)
    if keep:
        clusters.site.agents["a1"].stop(40)
        recover(clusters, "a2")
        clusters.site.agents["a1"].start()
        clusters.replicates("a2", "a1")
    else:
        done = pgdba(clusters, "a1", "cluster", "reinit", "a2", "--yes")
        assert done.returncode == 0, done.stdout
        clusters.replicates("a1", "a2")
    assert clusters.content("a2") == (["1", "2", "3"] if keep else ["1", "3"])


def test_recover_warns_of_a_missing_leader_that_etcd_does_not_name(clusters):
    clusters.create("a1", "a2")
    clusters.replicates("a1", "a2")
    with lost_by_etcd(clusters, "a1", "a2"):
        clusters.send("a1", "POST", "switchover", {"leader": "a1", "candidate": "a2"})
        clusters.wait_role("primary", "a2")
        clusters.replicates("a2", "a1")
    start_and_expect_mismatch(clusters, "a1")
    wait_until("the restored keys expire", 60, lambda: "a2" not in http(clusters.url("a1", "cluster"))[1])
    wait_until("recover warns", 30, lambda: "only on a2 will be lost" in pgdba(clusters, "a1", "cluster", "recover", "--dry-run").stdout)


def test_a_promoted_standby_cluster_keeps_its_writes(clusters):
    clusters.create("a1")
    clusters.create("b1", standby_cluster=clusters.source("a1"))
    clusters.replicates("a1", "b1")
    with lost_by_etcd(clusters, "b1"):
        clusters.configure("b1", standby_cluster=None)
        clusters.wait_role("primary", "b1")
        clusters.write("b1")
    start_and_expect_mismatch(clusters, "b1")
    wait_until("recover is refused", 60, lambda: "promoted after the etcd snapshot" in pgdba(clusters, "b1", "cluster", "recover", "--yes").stdout)
    done = pgdba(clusters, "b1", *manual("pgdba cluster promote --timeout 5").split()[1:], "--yes")
    assert done.returncode == 4 and "the change is stored" in done.stdout, done.stdout
    recover(clusters, "b1")
    assert clusters.content("b1") == ["1", "2"]


@pytest.mark.parametrize("forced", [False, True])
def test_the_operator_chooses_between_two_histories_after_another_loss(clusters, forced):
    if forced:
        clusters.create("a1", "a2")
        clusters.replicates("a1", "a2")
        with lost_by_etcd(clusters, "a2"):
            empty_etcd(clusters, "a1", "a2")
            clusters.site.agents["a2"].start()
            recover(clusters, "a2")
            clusters.write("a2")
    else:
        outdate_etcd(clusters, False)
    resume_and_write(clusters, "a1")
    empty_etcd(clusters, "a1")
    for name in ("a1", "a2"):
        clusters.site.agents[name].start()
    choose_between_histories(clusters, "a1", "a2")
    assert clusters.content("a2") == ["1", "3", "4"]


def test_rewriting_the_keys_does_not_discard_newer_data(clusters):
    outdate_etcd(clusters, False)
    resume_and_write(clusters, "a1")
    term = clusters.site.status("a1")["pgdba"]["term"]
    empty_etcd(clusters)
    wait_until("a1 rewrites the keys", 60, lambda: clusters.site.status("a1")["pgdba"]["term"] > term)
    start_and_expect_mismatch(clusters, "a2")
    wait_until("status reports the problem", 30, lambda: "! a2: etcd was restored from a snapshot" in pgdba(clusters, "a2", "status").stdout)
    assert clusters.content("a2") == ["1", "2"]


def test_the_leader_reports_a_term_that_etcd_has_lost(clusters):
    clusters.create("a1", "a2")
    clusters.replicates("a1", "a2")
    agents = clusters.site.agents
    with lost_by_etcd(clusters, "a1", "a2"):
        agents["a1"].stop(40)
        for _ in range(2):
            clusters.wait_role("primary", "a2")
            agents["a2"].stop(40)
            resume_and_write(clusters, "a2")
    resume_and_write(clusters, "a1")
    start_and_expect_mismatch(clusters, "a2")
    wait_until("status reports the term", 30, lambda: "a term that etcd has lost" in pgdba(clusters, "a1", "status").stdout)
    agents["a2"].stop(40)
    shutil.rmtree(clusters.site.data("a2"))
    agents["a1"].stop(40)
    resume_and_write(clusters, "a1")
    agents["a2"].start()
    clusters.replicates("a1", "a2")


def test_a_rejected_history_is_not_elected_when_the_forced_leader_fails(clusters):
    outdate_etcd(clusters, False)
    resume_and_write(clusters, "a1")
    empty_etcd(clusters, "a1")
    clusters.site.agents["a2"].start()
    recover(clusters, "a2")
    clusters.kill("a2")
    clusters.site.agents["a1"].start()
    wait_until("a1 waits", 60, lambda: "has not followed a2" in clusters.site.status("a1")["pgdba"]["situation"])
    resume_and_write(clusters, "a2")
    clusters.replicates("a2", "a1")
    assert clusters.content("a1") == ["1", "2", "4", "5"]


def test_a_rewind_leaves_neither_the_remote_configuration_nor_abandoned_wal(clusters):
    clusters.create("a1")
    clusters.create("b1", standby_cluster=clusters.source("a1"))
    clusters.replicates("a1", "b1")
    clusters.configure("b1", standby_cluster=None)
    clusters.wait_role("primary", "b1")
    clusters.write("b1")
    wait_until("a1 has stored its configuration", 30, pathlib.Path(clusters.site.data("a1"), "patroni.dynamic.json").exists)
    clusters.configure("b1", standby_cluster=clusters.source("a1"))
    clusters.replicates("a1", "b1")
    clusters.kill("b1")
    data = pathlib.Path(clusters.site.data("b1"))
    assert "standby_cluster" in (data / "patroni.dynamic.json").read_text()
    assert not list(data.glob("pg_wal/00000002*"))


def test_a_pause_that_was_lost_with_etcd_names_the_remedy(clusters):
    clusters.create("a1")
    clusters.configure("a1", pause=True)
    stored = pathlib.Path(clusters.site.data("a1"), "patroni.dynamic.json")
    wait_until("the pause is stored", 30, lambda: "pause" in stored.read_text())
    clusters.site.agents["a1"].stop(40)
    empty_etcd(clusters)
    clusters.site.agents["a1"].start()
    wait_until("status reports the problem", 30, lambda: "lost its data during a pause" in pgdba(clusters, "a1", "status").stdout)
    clusters.site.run(f"{BIN}/pg_ctl", "stop", "--no-wait", "-D", clusters.site.data("a1"))
    clusters.wait_role("primary", "a1")


def test_a_canceled_forced_promotion_is_repeated_although_a_rejected_member_is_ahead(clusters):
    flags = clusters.site.make("flags")
    clusters.create("a1", "a2", postgresql={"pre_promote": f"sh -c 'mkdir {flags}/failed || exit 0; sleep 5; exit 1'"})
    clusters.replicates("a1", "a2")
    clusters.site.agents["a2"].stop(40)
    clusters.write("a1")
    empty_etcd(clusters, "a1")
    clusters.site.agents["a2"].start()
    wait_until("a2 is ready", 60, lambda: "would make a2" in pgdba(clusters, "a2", "cluster", "recover", "--dry-run").stdout)
    assert http(clusters.url("a2", "recovery"), "POST", "{}", seconds=60)[0] == 200
    clusters.site.agents["a1"].start()
    assert clusters.first_with_role("primary", "a1", "a2") == "a2"
    clusters.replicates("a2", "a1")
    assert clusters.content("a1") == ["1", "3"]


def test_a_crashed_standby_replays_its_wal_beyond_a_skipped_timeline(clusters):
    flags = clusters.site.make("flags")
    clusters.create("a1", "a2", "a3", synchronous_mode="quorum", postgresql={"pre_promote": f"sh -c '! mkdir {flags}/failed'"})
    clusters.replicates("a1", "a2", "a3")
    for name in ("a2", "a3"):
        clusters.wait_role("quorum", name)
    clusters.site.agents["a1"].stop(40)
    leader = clusters.first_with_role("primary", "a2", "a3")
    standby = "a3" if leader == "a2" else "a2"
    wait_until("the leader accepts clients", 30, lambda: clusters.content(leader))
    clusters.replicates(leader, standby)
    assert clusters.site.status(leader)["timeline"] > 2
    empty_etcd(clusters, standby, leader)
    clusters.site.agents[standby].start()
    recover(clusters, standby)
    assert clusters.content(standby) == ["1", "2"]
