"""The watchdog, with a file or FIFO in place of the device (docs/callbacks.md)."""
import os
import re
import signal
import subprocess

import pytest

from harness.hooks import Member, members, servers, signal_etcd  # noqa: F401
from harness.servers import http
from harness.waiting import stays, wait_until

pytestmark = pytest.mark.timeout(500)

# Answers the watchdog ioctls like a driver whose shortest timeout is 10 s, and records the timeout in the file.
DRIVER = r"""
#include <linux/watchdog.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <unistd.h>
static int timeout = 60;
int ioctl(int fd, unsigned long request, int* value) {
  if (request == WDIOC_GETSUPPORT) *value = WDIOF_SETTIMEOUT | WDIOF_MAGICCLOSE, lseek(fd, 0, SEEK_END);
  else if (request == WDIOC_SETTIMEOUT) dprintf(fd, "ioctl=%d\n", timeout = *value < 10 ? 10 : *value);
  else if (request == WDIOC_GETTIMEOUT) *value = timeout;
  else return syscall(SYS_ioctl, fd, request, value);
  return 0;
}
"""


def received(member, pattern):
    wait_until(f"the device's input ends with {pattern!r}", 60, lambda: re.search(pattern + r"\Z", member.device.read_text()))


def test_the_watchdog_follows_the_primary(servers):  # noqa: F811
    one, two = members(servers, 2, watchdog={}, ttl=30)
    received(one, "Ctimeout=25\n11+")
    assert one.rest("config", "PATCH", ttl=300) == 200
    received(one, r"\A[^V]*Ctimeout=295\n11+")
    assert one.rest("config", "PATCH", ttl=20) == 200
    received(one, "Ctimeout=15\n1+")
    assert one.rest("config", "PATCH", pause=True) == 200
    received(one, "V")
    assert one.rest("config", "PATCH", pause=False) == 200
    received(one, "Ctimeout=15\n1+")
    one.reload("watchdog", safety_margin=-1)
    received(one, "Ctimeout=10\n1+")
    assert two.device.read_text() == ""
    assert one.rest("switchover", "POST", leader="m1", candidate="m2") == 200
    received(one, "V")
    received(two, "Ctimeout=15\n1+")
    two.agent.stop(60)
    received(two, "V")


def test_no_primary_without_a_required_watchdog(servers):  # noqa: F811
    one, two, three = members(servers, 3, watchdog={"mode": "required"}, synchronous_mode="quorum")
    assert one.rest("config", "PATCH", ttl=6) == 400 and one.rest("config", "PATCH", retry_timeout=3) == 200
    two.device.unlink()
    wait_until("watchdog_failed", 60, lambda: servers.status("m2")["watchdog_failed"])
    assert "watchdog_failed" not in servers.status("m3")
    assert one.rest("switchover", "POST", leader="m1", candidate="m2") == 412
    one.reload("watchdog", device=str(one.directory / "missing"))
    three.wait_role("primary")
    servers.wait_replica("m1", "m3")
    one.wait_role("quorum")
    three.kill()
    servers.said("m2", "not competing for the leader lock", 60)
    stays("no promotion", 12, lambda: "pre_promote" not in one.calls() + two.calls())
    servers.write(two.device, "")
    two.wait_role("primary")


def test_only_a_failed_agent_lets_the_watchdog_expire(servers):  # noqa: F811
    one, = members(servers, 1, watchdog={}, ttl=20)
    postmaster = servers.postmaster("m1")
    one.agent.kill()
    before = one.device.read_text()
    assert "V" not in before
    one.agent.start()
    received(one, re.escape(before) + "[^V]*Ctimeout=15\n1+")
    one.wait_role("primary")
    signal_etcd(servers, signal.SIGSTOP)
    received(one, "V")
    assert not postmaster.alive()
    servers.said("m1", "the watchdog is about to expire")
    signal_etcd(servers, signal.SIGCONT)
    one.wait_role("primary")
    received(one, "Ctimeout=15\n1+")


def test_keepalives_continue_in_failsafe_mode(servers):  # noqa: F811
    one, _ = members(servers, 2, watchdog={"mode": "required"}, failsafe_mode=True)
    wait_until("the failsafe key", 60, lambda: "m2" in http(f"http://127.0.0.1:{one.agent.rest}/failsafe")[1])
    serves_without_etcd(one)


def test_keepalives_continue_under_the_replica_lease(servers):  # noqa: F811
    one, _ = members(servers, 2, watchdog={"mode": "required"}, synchronous_mode="quorum", failure_timeout=4)
    servers.said("m1", "a silent leader is now replaced", 60)
    wait_until("the replica lease", 60, lambda: servers.status("m1")["pgdba"]["support_ms"])
    serves_without_etcd(one)


def serves_without_etcd(one):
    signal_etcd(one.site, signal.SIGSTOP)
    stays("the watchdog is armed", 15, lambda: "V" not in one.device.read_text())
    received(one, re.escape(one.device.read_text()) + "[^V]*1")
    one.sql("create table t ()")


def compile_driver(site, source):
    library = os.path.join(site.directory, "driver.so")
    subprocess.run(["cc", "-shared", "-fPIC", "-x", "c", "-o", library, "-"], input=source, text=True, check=True, timeout=120)
    return library


def test_a_device_without_magic_close_is_reported_and_used(servers, program):  # noqa: F811
    one = Member(servers, "m1", watchdog={"driver": "default"}, ttl=20).wait_role("primary")
    one.agent.stop(60)
    one.agent.environment["LD_PRELOAD"] = compile_driver(servers, DRIVER.replace(" | WDIOF_MAGICCLOSE", ""))
    one.agent.start()
    received(one, "ioctl=15\n11+")
    one.wait_role("primary")
    warning = "does not support magic close, so the kernel disarms it"
    servers.said("m1", warning)
    doctor = subprocess.run([program, "doctor", "--patroni-url", f"http://127.0.0.1:{one.agent.rest}"], capture_output=True, text=True, timeout=60)
    assert warning in " ".join(doctor.stdout.split())


def test_linux_driver_and_unusable_devices(servers):  # noqa: F811
    library = compile_driver(servers, DRIVER)
    one = Member(servers, "m1", watchdog={"driver": "default"}, ttl=20).wait_role("primary")
    servers.said("m1", "not a watchdog device")
    one.agent.stop(60)
    assert one.device.read_text() == ""
    one.agent.environment["LD_PRELOAD"] = library
    one.agent.start()
    received(one, "ioctl=15\n11+")
    one.reload("watchdog", mode="required", safety_margin=19)
    servers.said("m1", "its timeout is 10 s instead of 5 s")
    received(one, "V")
    assert one.rest("primary") == 503

    fifo = one.directory / "fifo"
    os.mkfifo(fifo)
    with open(os.open(servers.own(fifo), os.O_RDONLY | os.O_NONBLOCK), "rb", buffering=0) as reader:
        one.reload("watchdog", mode="automatic", driver="testing", device=str(fifo))
        one.wait_role("primary")
        assert reader.read(12) == b"Ctimeout=5\n1"
        assert one.rest("config", "PATCH", ttl=6) == 200
        servers.said("m1", "ttl must be at least 7 s")
        wait_until("the magic close", 60, lambda: reader.read(1000).endswith(b"V"))
