"""Callbacks, pre_promote, before_stop and notifications to systemd (docs/callbacks.md)."""
import concurrent.futures
import os
import pathlib
import signal
import socket
import time

import pytest

from harness.hooks import Member, members, servers, signal_etcd  # noqa: F401
from harness.servers import http
from harness.waiting import stays, wait_until

pytestmark = pytest.mark.timeout(500)


def test_order_of_callbacks(servers):  # noqa: F811
    one, two = members(servers, 2)
    two.flag("before_stop.fails")
    for member, role in ((one, "primary"), (two, "replica")):
        assert member.rest("restart", "POST") == 200
        member.expect("before_stop", f"on_restart {role}")
    assert one.rest("config", "PATCH", postgresql={"parameters": {"work_mem": "5MB"}}) == 200
    wait_until("on_reload", 60, lambda: "on_reload replica shop" in two.all_calls())
    assert two.sql("show work_mem")[0] == "5MB"
    servers.wait_replica("m2", "m1")
    assert one.rest("switchover", "POST", leader="m1", candidate="m2") == 200
    one.expect("before_stop", "on_stop primary", "on_role_change replica")
    two.expect("pre_promote", "on_role_change primary")
    one.agent.stop(60)
    one.expect("before_stop", "on_stop replica")
    servers.postmaster("m2").kill()
    two.expect("on_stop primary", "on_start primary")


def test_a_slow_callback_is_killed_by_the_next_and_does_not_affect_the_lock(servers):  # noqa: F811
    one, = members(servers, 1, ttl=8)
    one.flag("on_restart.hangs")
    assert one.rest("restart", "POST") == 200
    script = one.hanging("on_restart")
    callbacks = one.agent.settings["postgresql"]["callbacks"]
    one.reload("postgresql", before_stop="/nonexistent", callbacks={**callbacks, "on_reload": callbacks["on_reload"] + " new"})
    wait_until("the new on_reload", 60, lambda: "new on_reload primary shop" in one.all_calls())
    one.wait_role("primary")
    stays("the primary and its script", 9, lambda: one.rest("leader") == 200 and script.alive(), every=0.5)
    one.agent.stop(60)
    assert one.calls()[-1] == "on_stop primary shop" and not script.alive()


def test_fencing_interrupts_before_stop_and_is_announced(servers):  # noqa: F811
    one, = members(servers, 1)
    postmaster = servers.postmaster("m1")
    one.agent.kill()
    wait_until("the guardian stops the primary", 60, lambda: not postmaster.alive())
    one.agent.start()
    one.expect("on_stop primary", "on_start primary")
    one.reload("postgresql", pg_ctl_timeout=600)
    one.flag("before_stop.hangs")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        pool.submit(one.rest, "restart", "POST")
        script = one.hanging("before_stop")
        signal_etcd(servers, signal.SIGSTOP)
        one.expect("before_stop", "on_stop primary", "on_role_change demoted", "on_role_change replica")
        assert not script.alive()
        assert one.sql("select pg_is_in_recovery()")[0] == "t"
        signal_etcd(servers, signal.SIGCONT)
    wait_until("the primary is announced again", 90, lambda: one.calls()[-1] == "on_role_change primary shop")


def test_a_switchover_waits_for_a_slow_before_stop(servers):  # noqa: F811
    one, _, three = members(servers, 3, synchronous_mode="quorum")
    flag = one.flag("before_stop.hangs")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        pool.submit(one.rest, "switchover", "POST", leader="m1", candidate="m3")
        one.hanging("before_stop")
        stays("the primary runs", 12, lambda: one.sql("select pg_is_in_recovery()")[0] == "f", every=0.5)
        flag.unlink()
    three.wait_role("primary")


@pytest.mark.parametrize("mode", ["quorum", False])
def test_another_member_leads_when_pre_promote_fails(servers, mode):  # noqa: F811
    one, *replicas = members(servers, 3, synchronous_mode=mode)
    one.sql("create table t as select 1 as n")
    for member in replicas:
        wait_until("the row is replicated", 60, lambda: member.sql("select n from t"))
    flags = [member.flag("pre_promote.hangs") for member in replicas]
    one.kill()
    first, = wait_until("a candidate", 60, lambda: [member for member in replicas if "pre_promote" in member.calls()])
    second, = set(replicas) - {first}
    first.flag("pre_promote.fails")
    for flag in flags:
        flag.unlink()
    second.wait_role("primary").sql("insert into t values (2)")
    wait_until("the first candidate follows", 60, lambda: first.sql("select sum(n) from t")[0] == "3")
    assert not [call for call in first.calls() if "primary" in call]
    assert "pre_promote exited with code 1" in str(servers.status(first.name)["pgdba"]["warnings"])


def test_a_switchover_that_pre_promote_cancels_is_not_reported_as_successful(servers):  # noqa: F811
    one, two = members(servers, 2, synchronous_mode="quorum")
    two.flag("pre_promote.fails")
    status, answer = http(f"http://127.0.0.1:{one.agent.rest}/switchover", "POST", '{"leader": "m1", "candidate": "m2"}',
                          {"Content-Type": "application/json"}, seconds=90)
    assert status == 503 and "m2 acquired the leader lock but was not promoted" in answer
    assert "pre_promote exited with code 1" in str(servers.status("m2")["pgdba"]["warnings"])
    one.wait_role("primary")


def test_a_slow_pre_promote_keeps_the_lock_and_ends_with_it(servers):  # noqa: F811
    one, two = members(servers, 2, synchronous_mode="quorum", ttl=8)
    flag = two.flag("pre_promote.hangs")
    one.kill()
    script = two.hanging("pre_promote")
    stays("the lock is renewed", 18, lambda: servers.status("m2")["pgdba"]["lock_ms"] > 0 and script.alive(), every=0.5)
    signal_etcd(servers, signal.SIGSTOP)
    wait_until("the script is killed", 60, lambda: not script.alive())
    failure = two.flag("pre_promote.fails")
    flag.unlink()
    signal_etcd(servers, signal.SIGCONT)
    servers.said("m2", "releasing the leader lock: the promotion is canceled", 90)
    assert two.sql("select pg_is_in_recovery()")[0] == "t"
    failure.unlink()
    two.wait_role("primary")


def test_callbacks_in_a_standby_cluster(servers):  # noqa: F811
    source, = members(servers, 1)
    remote = {"host": "127.0.0.1", "port": servers.ports["m1"]}
    one = Member(servers, "s1", scope="far", standby_cluster=remote)
    one.expect("on_start standby_leader")
    two = Member(servers, "s2", scope="far", standby_cluster=remote)
    two.expect("on_start replica")
    one.kill()
    two.expect("on_role_change standby_leader")
    assert source.rest("config", "PATCH", standby_cluster={"host": "127.0.0.1", "port": servers.ports["s2"]}) == 200
    source.expect("before_stop", "on_stop primary", "on_role_change standby_leader")
    assert two.rest("config", "PATCH", standby_cluster=None) == 200
    two.expect("pre_promote", "on_role_change primary")
    two.wait_role("primary").sql("create table t as select 1")
    wait_until("the former primary follows", 60, lambda: source.sql("select * from t"))
    assert len(source.calls()) == source.seen


def test_notifications_to_systemd(servers):  # noqa: F811
    path = os.path.join(servers.directory, "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(path)
        manager.settimeout(60)
        servers.own(path)
        one, = members(servers, 1, environment={**os.environ, "NOTIFY_SOCKET": path})
        assert manager.recv(100) == b"READY=1"
        assert (one.directory / "environment").read_text() == "/ unset\n"
        for command in ("/bin/true", "'invalid"):
            before = time.monotonic_ns() // 1000
            one.reload("postgresql", before_stop=command)
            text, _, microseconds = manager.recv(100).rpartition(b"=")
            assert text == b"RELOADING=1\nMONOTONIC_USEC" and before <= int(microseconds) <= time.monotonic_ns() // 1000
            assert manager.recv(100) == b"READY=1"
        one.agent.stop(60)
        assert manager.recv(100) == b"STOPPING=1"


def test_callbacks_in_the_dynamic_configuration(servers):  # noqa: F811
    calls = os.path.join(servers.make("m1"), "calls")
    servers.agent("m1", bootstrap={"delay": 0}, dcs={"postgresql": {"callbacks": {"on_start": f"sh -c 'echo $* > $0' {calls}"}}})
    wait_until("on_start", 60, lambda: pathlib.Path(calls).read_text() == "on_start primary shop\n")
