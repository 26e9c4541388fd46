"""Partitions between three servers, of which db1 leads. Packets vanish by nftables in each server's own network, so nobody is told as by a pulled cable.
Clients write through every pooler all the time; what was acknowledged has to be on every server in the end."""
import os

import pytest

from harness.nodes import three
from harness.partitions import KINDS, check_partition

pytestmark = [pytest.mark.timeout(600), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]

LASTS = 25  # more than two leases


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.replace(" ", "_"))
def test_no_acknowledged_write_is_lost(servers, kind):
    members = three(servers)[1:]
    if kind.startswith("no replica lease"):
        members[0].pgdba("cluster", "config", "set", "failure_timeout=0", "--yes")
    if kind == "no replica lease and primary without replication":  # the primary keeps the lock, and has no standby
        members[0].pgdba("cluster", "config", "set", "synchronous_mode_strict=false", "--yes")
    check_partition(members, kind, LASTS)
