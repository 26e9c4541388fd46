"""Changes of a cluster's role that would discard WAL which a member has."""
import os
import re
import shutil
import subprocess

import pytest

from harness.agents import BIN
from harness.cluster import PROGRAM
from harness.servers import http
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(300)

AHEAD = "b1 has WAL that the standby leader lacks"
UNKNOWN = "b1 may have WAL that the standby leader lacks"
NOT_COMPARED = "members may have WAL that the standby leader lacks"
AWAITS_RESUME = "waits for the end of the pause"


def command(clusters, line, code=0, members=("b1", "b2")):
    urls = ",".join(clusters.url(name, "").rstrip("/") for name in members)
    result = subprocess.run([PROGRAM, "cluster", *line.split(), "--patroni-url", urls], capture_output=True, text=True, timeout=150)
    assert result.returncode == code, result.stdout + result.stderr
    return result.stdout + result.stderr


def let_b2_lead_without_the_last_row(clusters, cause):
    remote = ("a1", "a2") if cause == "timeline" else ("a1",)
    clusters.create(*remote)
    clusters.create("b1", "b2", standby_cluster=clusters.source(*remote))
    clusters.replicates("a1", "b1", "b2")
    assert "WAL that the standby leader lacks" not in command(clusters, "promote --dry-run")
    if cause == "promoted":
        clusters.site.run(f"{BIN}/pg_ctl", "promote", "--no-wait", "-D", clusters.site.data("b2"))
        wait_until("b2 has its own timeline", 60, lambda: os.path.exists(f"{clusters.site.data('b2')}/pg_wal/00000002.history"))
    else:
        clusters.site.agents["b2"].stop()
    if cause == "timeline":
        clusters.send("a1", "POST", "switchover", {"leader": "a1", "candidate": "a2"})
        clusters.wait_role("primary", "a2")
    clusters.replicates(remote[-1], "b1")
    for name in remote:
        clusters.kill(name)
    clusters.site.agents["b1"].stop()
    if cause != "promoted":
        clusters.start("b2")
    clusters.wait_role("standby-leader", "b2")
    clusters.start("b1")
    wait_until("b1 has read its WAL", 60, lambda: clusters.content("b1") == ["1", "2"] and "xlog" in clusters.site.status("b1"))
    assert clusters.content("b2") == ["1"]


@pytest.mark.parametrize("cause, warning, code", [("stopped", AHEAD, 0), ("timeline", UNKNOWN, 0), ("promoted", UNKNOWN, 6)],
                         ids=["ahead", "later-timeline", "diverged"])
def test_the_promotion_names_a_member_with_more_wal_and_the_command_that_keeps_it(clusters, cause, warning, code):
    let_b2_lead_without_the_last_row(clusters, cause)
    output = command(clusters, "promote --dry-run")
    advice = re.search(f"{warning}.* compare their data .* cluster failover .*(--candidate b1.*)", output)
    assert advice, output

    assert "b1 is the leader" in command(clusters, f"failover {advice[1]} --yes --timeout {10 if code else 60}", code)
    command(clusters, "promote --yes")
    clusters.replicates("b1", "b2")
    assert clusters.content("b2") == ["1", "2", "3"]


def test_the_warning_appears_in_a_pause_and_without_the_position_of_the_leader(clusters):
    let_b2_lead_without_the_last_row(clusters, "stopped")
    command(clusters, "pause")
    assert AHEAD in command(clusters, "config set standby_cluster=null --dry-run")
    clusters.site.run(f"{BIN}/pg_ctl", "stop", "-m", "immediate", "-D", clusters.site.data("b2"))
    wait_until("b2 reports no position", 30, lambda: "xlog" not in clusters.site.status("b2"))
    assert UNKNOWN in command(clusters, "config set standby_cluster=null --dry-run")


def test_the_promotion_warns_without_a_reachable_leader(clusters):
    let_b2_lead_without_the_last_row(clusters, "stopped")
    assert re.search(f"{NOT_COMPARED}.* agent of b2 reachable", command(clusters, "promote --dry-run", members=["b1"]))
    assert re.search("b1 (has|may have) WAL .* its agent reachable", command(clusters, "promote --dry-run", members=["b2"]))
    command(clusters, "pause")
    clusters.site.agents["b2"].kill()
    wait_until("the lock expires", 60, lambda: '"standby_leader"' not in http(clusters.url("b1", "cluster"))[1])
    assert re.search(f"{NOT_COMPARED}.* until there is a leader", command(clusters, "config set standby_cluster=null --dry-run"))


def test_a_failover_does_not_complete_a_promotion_that_was_stored_in_a_pause(clusters):
    let_b2_lead_without_the_last_row(clusters, "stopped")
    command(clusters, "pause")
    assert AHEAD in command(clusters, "config set standby_cluster=null --yes")
    assert AWAITS_RESUME in command(clusters, "failover --candidate b1 --yes", code=3)
    assert clusters.site.sql("b2", "select pg_is_in_recovery()")[0] == "t"

    command(clusters, f"config set standby_cluster.host=127.0.0.1 standby_cluster.port={clusters.site.ports['a1']} --yes")
    command(clusters, "failover --candidate b1 --yes")
    command(clusters, "config set standby_cluster=null --yes")
    command(clusters, "resume --yes")
    clusters.wait_role("primary", "b1")
    clusters.replicates("b1", "b2")
    assert clusters.content("b2") == ["1", "2", "3"]


def test_a_promotion_waits_for_the_end_of_a_pause_in_which_etcd_was_lost(clusters):
    clusters.create("a1")
    clusters.create("b1", "b2", standby_cluster=clusters.source("a1"))
    clusters.replicates("a1", "b1", "b2")
    command(clusters, "pause")
    command(clusters, "config set standby_cluster=null --yes")
    clusters.site.etcd.stop()
    shutil.rmtree(f"{clusters.site.directory}/etcd/etcd1")
    clusters.site.etcd.start()
    wait_until("b1 has recreated the keys", 60, lambda: "recreating the cluster's keys" in clusters.site.agents["b1"].tail(100))
    clusters.wait_role("standby-leader", "b1")
    command(clusters, "restart b1 --yes --timeout 30")
    assert clusters.site.sql("b1", "select pg_is_in_recovery()")[0] == "t"

    command(clusters, "resume --yes")
    clusters.wait_role("primary", "b1")
    clusters.replicates("b1", "b2")


def test_an_apply_delay_lasts_until_the_end_of_the_pause(clusters):
    clusters.create("a1")
    clusters.create("b1", "b2", standby_cluster=clusters.source("a1"))
    clusters.replicates("a1", "b1", "b2")
    command(clusters, "config set standby_cluster.recovery_min_apply_delay=1h --yes")
    wait_until("the delay applies", 30, lambda: clusters.site.sql("b1", "show recovery_min_apply_delay")[0] == "1h")
    clusters.write("a1")
    command(clusters, "pause")
    command(clusters, "config set standby_cluster=null --yes")
    command(clusters, "restart b1 --yes --timeout 30")
    assert clusters.content("b1") == ["1"]

    command(clusters, "resume --yes")
    clusters.wait_role("primary", "b1")
    assert clusters.content("b1") == ["1", "2"]


def store_demotion_in_pause(clusters):
    clusters.create("a1")
    clusters.create("b1", "b2", standby_cluster=clusters.source("a1"))
    clusters.replicates("a1", "b1", "b2")
    command(clusters, "promote --yes")
    clusters.replicates("b1", "b2")
    command(clusters, "pause")
    command(clusters, f"config set standby_cluster.host=127.0.0.1 standby_cluster.port={clusters.site.ports['a1']} --yes")


def test_a_restart_does_not_carry_out_a_demotion_that_was_stored_in_a_pause(clusters):
    store_demotion_in_pause(clusters)
    assert AWAITS_RESUME in command(clusters, "restart b1 --yes --timeout 30", code=1)
    clusters.replicates("b1", "b2")
    assert clusters.content("b2") == ["1", "2", "3"]

    command(clusters, "resume --yes")
    clusters.wait_role("standby-leader", "b1")
    clusters.replicates("a1", "b1", "b2")


def test_a_switchover_does_not_carry_out_a_demotion_that_was_stored_in_a_pause(clusters):
    store_demotion_in_pause(clusters)
    assert AWAITS_RESUME in command(clusters, "switchover --candidate b2 --yes --timeout 20", code=3)

    command(clusters, "config set standby_cluster=null --yes")
    command(clusters, "switchover --candidate b2 --yes")
    clusters.replicates("b2", "b1")
    assert clusters.content("b1") == ["1", "2", "3"]
