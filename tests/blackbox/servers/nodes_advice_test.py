"""`top` and the commands that pgdba suggests, on the servers of `pgdba node`."""
import os
import re

import pytest

from harness.nodes import CONFIG_DIR, PROGRAM, create, join
from harness.waiting import wait_until

pytestmark = [pytest.mark.timeout(600), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]


def commands(server):
    return {each["check"]: each["command"] for each in server.pgdba("doctor", "--json", code=None).json()["findings"]}


def run_as_printed(server, command):
    """The servers have no sudo."""
    assert command.startswith("sudo "), command
    server.command("sh", "-ec", re.sub("^sudo", "env", re.sub("^sudo -u postgres", "runuser -u postgres -- env", command)), seconds=120)


def test_suggested_commands_have_sudo(servers):
    """Copied as printed, they failed for lack of the cluster's passwords."""
    (db1,) = servers(1)
    create(db1)
    db1.pgdba("cluster", "pause", "--yes")
    assert commands(db1)["pause"] == f"sudo {PROGRAM} cluster resume"
    run_as_printed(db1, commands(db1)["pause"])
    assert commands(db1)["no backup"].startswith(f"sudo {PROGRAM} backup enable")
    assert db1.pgdba("app", "url", "missing", "-o", "json", code=2).json()["next"] == f"sudo {PROGRAM} app list"
    assert "sudo pgdba cluster restart --pending" in db1.pgdba("cluster", "config", "set", "--yes", "max_connections=150").err
    remote = db1.pgdba("doctor", "--patroni-url", f"https://{db1.address}:8008", "--cacert", f"{CONFIG_DIR}/ca.crt", code=None).out
    assert re.search(rf"^ +{PROGRAM} cluster restart --cacert {CONFIG_DIR}/ca.crt --pending --patroni-url", remote, re.M), remote

    db1.psql("alter role postgres set session_preload_libraries = not_installed")
    run_as_printed(db1, commands(db1)["library"])
    assert "library" not in commands(db1)


def test_top_works_while_the_agents_have_no_addresses_from_etcd(servers):
    """It failed, although PostgreSQL was running at the addresses that each server knows."""
    db1, db2 = servers(2)
    join(db2, create(db1))
    for server in (db1, db2):
        server.command("sh", "-ec", "kill -STOP $(pidof etcd)")
    for server in (db1, db2):
        server.command("sh", "-ec", 'for pid in $(pidof pgdba); do if grep -qaP "\\0agent\\0" /proc/$pid/cmdline; then kill -KILL $pid; fi; done')
    assert [member["host"] for member in db2.pgdba("status", "-o", "json", code=None).json()["members"]] == [None, None]
    db2.command("sh", "-c", 'runuser -u postgres -- psql -h /var/lib/pgdba/prod/run -Xc "select pg_sleep(300)" > /dev/null 2>&1 &')
    wait_until("top shows the session", 30, lambda: "pg_sleep(300)" in db2.pgdba("top", "--once").out)
