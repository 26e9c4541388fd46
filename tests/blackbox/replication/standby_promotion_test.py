"""The promotion of a standby cluster in which another member has WAL that the standby leader lacks."""
import os
import re
import subprocess

import pytest

from harness.agents import BIN
from harness.cluster import PROGRAM
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(300)

WARNING = "b1 has WAL that the standby leader lacks"


def command(clusters, line, code=0):
    urls = ",".join(clusters.url(name, "").rstrip("/") for name in ("b1", "b2"))
    result = subprocess.run([PROGRAM, "cluster", *line.split(), "--patroni-url", urls], capture_output=True, text=True, timeout=150)
    assert result.returncode == code, result.stdout + result.stderr
    return result.stdout + result.stderr


def let_b2_lead_without_the_last_row(clusters, cause):
    clusters.create("a1")
    clusters.create("b1", "b2", standby_cluster=clusters.source("a1"))
    clusters.replicates("a1", "b1", "b2")
    assert "has WAL that" not in command(clusters, "promote --dry-run")
    if cause == "stopped":
        clusters.site.agents["b2"].stop()
    else:
        clusters.site.run(f"{BIN}/pg_ctl", "promote", "--no-wait", "-D", clusters.site.data("b2"))
        wait_until("b2 has its own timeline", 60, lambda: os.path.exists(f"{clusters.site.data('b2')}/pg_wal/00000002.history"))
    clusters.replicates("a1", "b1")
    clusters.kill("a1")
    clusters.site.agents["b1"].stop()
    if cause == "stopped":
        clusters.start("b2")
    clusters.wait_role("standby-leader", "b2")
    clusters.start("b1")
    wait_until("b1 has read its WAL", 60, lambda: clusters.content("b1") == ["1", "2"])
    assert clusters.content("b2") == ["1"]


@pytest.mark.parametrize("cause", ["stopped", "promoted"])
def test_the_promotion_names_a_member_with_more_wal_and_the_command_that_keeps_it(clusters, cause):
    let_b2_lead_without_the_last_row(clusters, cause)
    wait_until("promote warns", 30, lambda: WARNING in command(clusters, "promote --dry-run"))
    output = command(clusters, "config set standby_cluster=null --dry-run")
    advice = re.search(f"{WARNING}.* cluster failover .*(--candidate b1.*)", output)
    assert advice, output

    assert "b1 is the leader" in command(clusters, f"failover {advice[1]} --yes --timeout 10", code=6 if cause == "promoted" else 0)
    command(clusters, "promote --yes")
    clusters.replicates("b1", "b2")
    assert clusters.content("b2") == ["1", "2", "3"]
