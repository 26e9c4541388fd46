"""A disk that is full. The agent tried the same things again at once: most of a processor, and ten lines a second in the log."""
import os
import signal
import subprocess
import time

import pytest

from harness import processes
from harness.lone import Lone
from harness.waiting import wait_until

LEADS = "the leader with the lock"


@pytest.fixture
def small_disk(folder):
    """A file system of the test's own, with room for a server and little more."""
    path = os.path.join(folder, "disk")
    os.makedirs(path)
    if os.geteuid() != 0:
        pytest.skip("needs root to mount a file system")
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=160m,mode=0777", "pgdba-test", path], check=True)
    yield path
    subprocess.run(["umount", "-l", path], check=True)


def seconds_used(pid):
    with open(f"/proc/{pid}/stat") as file:
        fields = file.read().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


@pytest.mark.parametrize("needs_space", ["select txid_current(), pg_switch_wal()", "checkpoint"], ids=["wal", "checkpoint"])
def test_a_full_disk_makes_no_agent_spin_and_ends_by_itself(program, folder, small_disk, needs_space):
    one = Lone(folder, data=os.path.join(small_disk, "node", "data"))
    os.makedirs(os.path.dirname(one.data))
    os.chmod(os.path.dirname(one.data), 0o777)
    try:
        one.configure()
        one.agent.start()
        wait_until("it leads", 40, lambda: LEADS in one.agent.tail(400))

        def sql(statement):
            return subprocess.run(["psql", "-XAtq", "-h", folder, "-p", str(one.port), "-U", "postgres", "-c", statement], capture_output=True,
                                  text=True, timeout=20, env={**os.environ, "PGPASSWORD": "Super1"})
        wait_until("it takes writes", 30, lambda: sql("create table if not exists t (x text)").returncode == 0)
        # The next checkpoint then first needs space for its own temporary file, whose failure is a PANIC.
        assert sql("checkpoint").returncode == 0
        filler = os.path.join(small_disk, "filler")
        with open(filler, "wb", buffering=0) as file:
            try:
                while True:
                    file.write(bytes(1 << 16))
            except OSError:
                pass
        wait_until("PostgreSQL is down", 60, lambda: sql(needs_space).returncode == 2)
        lines, used, begun = len(one.agent.tail(100000).splitlines()), seconds_used(one.agent.pid), time.monotonic()
        time.sleep(10)  # the measurement period
        assert one.agent.running()
        share = (seconds_used(one.agent.pid) - used) / (time.monotonic() - begun)
        more = one.agent.tail(100000).splitlines()[lines:]
        assert share < 0.1 and len(more) < 30, f"{share:.0%} of a processor, {len(more)} lines in 10 s\n" + "\n".join(more[-40:])
        assert "No space left on device" in one.agent.tail(100000)
        os.unlink(filler)
        wait_until("it takes writes again", 60, lambda: sql("insert into t values ('again')").returncode == 0)
    finally:
        print(one.agent.tail(80) if one.agent else "")
        one.close()
        for process in processes.below(small_disk):
            process.kill()


def test_the_agent_does_not_spin_while_postgresql_is_slow_to_stop(program, folder):
    one = Lone(folder)
    try:
        one.configure()
        one.agent.start()
        wait_until("it leads", 40, lambda: "create_users" in one.agent.tail(400))
        with open(os.path.join(one.data, "postmaster.pid")) as file:
            postmaster = file.readline().strip()
        checkpointer = int(subprocess.check_output(["pgrep", "-P", postmaster, "-f", "checkpointer"]))
        os.kill(checkpointer, signal.SIGSTOP)
        try:
            os.kill(int(postmaster), signal.SIGINT)
            wait_until("PostgreSQL is stopping", 30, lambda: "PostgreSQL is stopping" in one.agent.tail(400))
            used, begun = seconds_used(one.agent.pid), time.monotonic()
            time.sleep(6)  # the measurement period
            share = (seconds_used(one.agent.pid) - used) / (time.monotonic() - begun)
        finally:
            os.kill(checkpointer, signal.SIGCONT)
        assert share < 0.06
    finally:
        one.close()
