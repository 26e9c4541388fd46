"""A disk that takes nothing any more and gives no error: PostgreSQL answers every question from memory, and whoever commits waits. The file
system of one node is a real one on a loop device, frozen as a snapshot does it."""
import contextlib
import os
import subprocess
import time

import pytest

from harness.disks import Disk
from harness.traffic import traffic
from harness.waiting import wait_until


@contextlib.contextmanager
def disk_below(directory, image):
    """What lies in `directory` moves onto a file system of its own."""
    aside = directory + ".aside"
    os.rename(directory, aside)
    os.mkdir(directory)
    disk = Disk(directory, image)
    try:
        subprocess.run(["cp", "-a", aside + "/.", directory], check=True)
        yield disk
    finally:
        disk.go_on()
        subprocess.run(["umount", "--lazy", directory], check=True)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root to mount a file system")
@pytest.mark.parametrize("what", ["data", "node"])
@pytest.mark.short_lease
def test_a_primary_whose_disk_hangs_is_replaced(make_cluster, what):
    cluster = make_cluster()
    cluster.up()
    name = cluster.primary().name
    cluster.act("stop", name, wait=True)
    node = cluster[name]
    with disk_below(node.data if what == "data" else node.folder, os.path.join(cluster.base, "disk")) as disk:
        cluster.act("start", name, wait=True)
        cluster.wait_healthy()
        cluster.run("cluster", "switchover", "--candidate", name, "--name", cluster.name, "--yes")
        cluster.wait_healthy()
        with traffic(cluster, f"the disk of the primary hangs ({what})", probe=False) as journal:
            disk.hang()
            hung = time.monotonic()
            wait_until("another member leads", 90, lambda: any(other.name != name and other.is_primary() for other in cluster.nodes.values()))
            promoted = time.monotonic()
            wait_until("writes flow", 60, lambda: journal.acknowledged_since(promoted))
            print(f"another member led after {time.monotonic() - hung:.1f} s")
            disk.go_on()
        cluster.wait_healthy(90)
        cluster.down()
