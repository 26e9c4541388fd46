"""What load balancers and the successor see of a former primary."""
import concurrent.futures
import json
import os
import signal
import subprocess

import pytest

from harness.agents import BIN
from harness.hooks import Member, servers  # noqa: F401
from harness.waiting import stays, wait_until

pytestmark = pytest.mark.timeout(500)


def sync_key(servers):  # noqa: F811
    command = ["/usr/bin/etcdctl", "--endpoints", servers.etcd.endpoints[0], "get", "--print-value-only", "/service/shop/sync"]
    key = json.loads(subprocess.check_output(command, env={**os.environ, "ETCDCTL_API": "3"}, timeout=60))
    return key["leader"], key["sync_standby"]


def standby_names(member):
    """The agent's own login works while clients are blocked."""
    with open(os.path.join(member.site.data(member.name), "postmaster.pid")) as file:
        port, directory = file.read().splitlines()[3:5]
    return member.site.run(f"{BIN}/psql", "-h", directory, "-p", port, "-U", "postgres", "-XAtc", "show synchronous_standby_names").strip()


def strict_pair(servers, **dcs):  # noqa: F811
    """m2 leads after the shutdown of m1, and blocks clients until m1 returns."""
    one = Member(servers, "m1", **dcs).wait_role("primary")
    two = Member(servers, "m2")
    wait_until("m2 is synchronous", 90, lambda: sync_key(servers) == ("m1", "m2"))
    assert one.rest("config", "PATCH", synchronous_mode_strict=True) == 200
    one.sql("create table orders as select 42 as id")
    one.agent.stop(60)
    servers.said("m2", "Commits will be delayed", 60)
    return one, two


@pytest.mark.parametrize("mode, names", [("quorum", "ANY 1 (m1)"), (True, "m1")], ids=["quorum", "priority"])
def test_strict_mode_keeps_the_former_primary_as_a_voter(servers, mode, names):  # noqa: F811
    """After its shutdown, the successor named only the placeholder, and the former primary could not take over."""
    one, two = strict_pair(servers, synchronous_mode=mode)
    wait_until("m2 waits for m1", 30, lambda: standby_names(two) == names)
    stays("m1 is a voter", 2, lambda: sync_key(servers) == ("m2", "m1"))
    assert two.rest("primary") == 503

    two.kill()
    one.agent.start()
    wait_until("m1 is elected", 90, lambda: sync_key(servers) == ("m1", "m2"))
    two.agent.start()
    one.wait_role("primary")
    assert one.sql("insert into orders select id + 1 from orders returning id") == ("43",)


def test_the_replica_check_waits_until_clients_are_accepted(servers):  # noqa: F811
    """/replica briefly answered 503 after the former primary had reported that it was running and streaming."""
    one, two = strict_pair(servers, synchronous_mode="quorum", ttl=120)
    two.agent.child.send_signal(signal.SIGSTOP)  # m1 blocks clients until m2 reports that it accepts them
    one.agent.start()
    wait_until("m1 streams", 60, lambda: servers.status("m1")["replication_state"] == "streaming")
    assert one.rest("replica") == 503, "the wait has a limit"

    before = servers.status("m1")["postmaster_start_time"]
    servers.postmaster("m1").send(signal.SIGQUIT)
    wait_until("m1 streams again", 60, lambda: (status := servers.status("m1"))["postmaster_start_time"] != before and "replication_state" in status)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        check = pool.submit(one.rest, "replica")
        assert one.rest("primary") == 503
        stays("the check waits", 0.5, lambda: not check.done())
        two.agent.child.send_signal(signal.SIGCONT)
        assert check.result() == 200
    assert one.sql("select id from orders") == ("42",)
