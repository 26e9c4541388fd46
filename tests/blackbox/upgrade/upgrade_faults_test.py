"""A major upgrade is killed at each of its steps, and must end on one version with all acknowledged writes."""
import os
import pathlib
import signal
import subprocess

import pytest

from harness import processes
from harness.commands import manage
from harness.upgrades import check_members, major, record, to, upgrade, writers
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(600)


def has(node, path):
    return os.path.exists(node.data + path)


# Each becomes true when its step begins, given the primary and the replica that is upgraded.
STEPS = {
    "announced": lambda primary, _: record(primary),
    "stopping": lambda primary, _: has(primary, ".pgdba/upgrade.json"),
    "dumping": lambda primary, _: has(primary, ".pgdba/upgrade/began") and has(primary, "/postmaster.opts"),
    "restoring": lambda primary, _: has(primary, ".pgdba/upgrade/began") and has(primary, ".pgdba/upgrade/data/postmaster.pid"),
    "linking": lambda primary, _: has(primary, "/global/pg_control.old"),
    "copying": lambda _, replica: has(replica, ".pgdba/upgrade/began"),
    "installing": lambda primary, _: '"install' in pathlib.Path(primary.data + ".pgdba/upgrade.json").read_text(),
    "starting": lambda primary, _: major(primary) == 18 and has(primary, "/postmaster.pid"),
}
COMMITTED = ("installing", "starting")


def begin(cluster, step):
    command = cluster.popen("cluster", "upgrade", "--name", cluster.name, "--yes", "--timeout", 120, *to(18))
    wait_until(step, 180, lambda: command.poll() is not None or STEPS[step](cluster["pg-primary"], cluster["pg-replica-1"]), every=0.002)
    assert command.poll() is None, command.communicate()
    return command


def crash(*nodes):
    """The supervisor starts their agents again."""
    found = [process for node in nodes for process in node.processes() + processes.below(node.folder)]
    for number in (signal.SIGSTOP, signal.SIGKILL):
        for process in found:
            process.send(number)


def settle(cluster):
    """Waits for the decision, completes an upgrade that was committed, and returns the version."""
    phase = wait_until("the decision", 90, lambda: {record(cluster["pg-replica-2"])["phase"]} & {"aborted", "upgraded"}).pop()
    if phase == "upgraded":
        upgrade(cluster, *to(18))
        upgrade(cluster, "--finish")
    cluster.wait_healthy(120)
    return 18 if phase == "upgraded" else 16


@pytest.mark.parametrize("victim", ["command", "agent", "primary", "replica", "all"])
@pytest.mark.parametrize("step", STEPS)
def test_killed(old, step, victim):
    cluster = old()
    primary, replica, kept = cluster.nodes.values()
    with writers(cluster.pooled(), errors_allowed=victim != "command"):
        command = begin(cluster, step)
        if victim in ("command", "all"):
            command.kill()
        if victim == "agent":
            primary.agent().kill()
        crash(*{"primary": [primary], "replica": [replica], "all": [primary, replica, kept]}.get(victim, []))
        print(command.communicate(timeout=240)[1])
        version = settle(cluster)
    check_members(cluster, version)
    assert version == 18 or (step not in COMMITTED and command.returncode != 0)
    # The fault can arrive after a short step has ended, and a restart during the announcement need not cancel anything.
    assert version == 16 or step in ("announced", "copying", *COMMITTED)


@pytest.mark.parametrize("step", ["linking", "installing"])
@pytest.mark.parametrize("name", ["pg-primary", "pg-replica-1", "pg-replica-2"])
def test_writes_resume_without_a_lost_member(old, step, name):
    cluster = old()
    with writers(cluster.pooled(), errors_allowed=True) as journal:
        command = begin(cluster, step)
        cluster[name].agent().send(signal.SIGSTOP)
        cluster.act("kill", name)
        journal.settle(120)
        print(command.communicate(timeout=240)[1])
        cluster.act("start", name)
        version = settle(cluster)
    check_members(cluster, version)


def test_down_during_pg_upgrade_leaves_the_old_directory_usable(old):
    cluster = old()
    with writers(cluster.pooled()):
        pass
    command = begin(cluster, "restoring")
    command.send_signal(signal.SIGINT)
    cluster.down()
    command.communicate(timeout=30)
    assert processes.below(cluster.data_dir) == []
    cluster.up()
    check_members(cluster, settle(cluster))


def test_rollback_without_the_new_primary(old):
    cluster = old()
    with writers(cluster.pooled()):
        pass
    upgrade(cluster, *to(18))
    cluster.act("freeze", "pg-primary")
    upgrade(cluster, "--rollback", "--confirm", cluster.name, code=6)
    cluster.act("thaw", "pg-primary")
    cluster.wait_healthy(120)
    check_members(cluster, 16)


def test_an_open_upgrade_is_noticed_while_the_kept_member_is_down(old):
    cluster = old()
    cluster.act("kill", upgrade(cluster, *to(18), "-o", "json").json()["kept"])
    for command in (["rotate-passwords"], ["config", "set", "standby_cluster.host=127.0.0.1"]):
        assert "upgrade is not finished" in manage(cluster, *command, code=3).err


def test_finish_cancels_a_rollback_that_lost_the_kept_member(old):
    cluster = old()
    with writers(cluster.pooled(), errors_allowed=True) as journal:
        upgrade(cluster, *to(18))
        cluster["pg-primary"].agent().send(signal.SIGSTOP)
        kept = cluster["pg-replica-2"]
        kept.rest("/pgdba/upgrade", "POST", {"job": "rollback", "id": record(kept)["id"]})
        cluster.act("kill", kept.name)
        cluster["pg-primary"].agent().send(signal.SIGCONT)
        for node in (cluster["pg-primary"], cluster["pg-replica-1"]):
            wait_until("the agent has restarted for the rollback", 30, lambda: "rolling back" in node.rest("/patroni")[1])
        assert "--finish" in cluster.run("cluster", "upgrade", "--rollback", "--timeout", 3, code=4).err
        assert "cancels the rollback" in upgrade(cluster, "--finish", code=6).err
        journal.settle()
        cluster.act("start", kept.name)
        finished = upgrade(cluster, "--finish")
    assert "all members run PostgreSQL 18" in finished.err
    check_members(cluster, 18)


def test_the_kept_member_stays_down_when_etcd_loses_its_keys(old):
    cluster = old()
    kept = cluster["pg-replica-2"]
    with writers(cluster.pooled(), errors_allowed=True):
        upgrade(cluster, *to(18))
        cluster.etcdctl("del", "--prefix", f"/service/{cluster.name}/")
        crash(kept)
        wait_until("the record is restored", 90, lambda: record(cluster.primary())["phase"] == "upgraded")
        assert major(kept) == 16 and kept.postmaster() is None
        settle(cluster)
    check_members(cluster, 18)


RESET_FIRST_REQUESTS = r"""
#define _GNU_SOURCE
#include <errno.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
ssize_t send(int fd, const void *data, size_t size, int flags) {
  static time_t first;
  if (!memmem(data, size, REQUEST, strlen(REQUEST))) return sendto(fd, data, size, flags, NULL, 0);
  if (!first) first = time(NULL);
  if (time(NULL) > first + 1) return sendto(fd, data, size, flags, NULL, 0);
  errno = ECONNRESET;
  return -1;
}
"""


@pytest.mark.parametrize("interrupted, phase", [("POST /pgdba/upgrade ", "waiting for the agent of"), (" HTTP/1.1", "waiting for a member")],
                         ids=["record", "status"])
def test_the_first_request_is_repeated_while_an_agent_restarts(cluster, interrupted, phase):
    """A repeated command exited with 5 if it reached an agent that was just restarting on the upgraded data."""
    library = os.path.join(cluster.base, "reset.so")
    subprocess.run(["cc", "-shared", "-fPIC", f'-DREQUEST="{interrupted}"', "-x", "c", "-o", library, "-"], input=RESET_FIRST_REQUESTS, text=True,
                   check=True, timeout=120)
    result = cluster.run("cluster", "upgrade", "--name", cluster.name, "--to", major(cluster.primary()),
                         environment={**cluster.environment(), "LD_PRELOAD": library})
    assert phase in result.err and "already runs PostgreSQL" in result.err
