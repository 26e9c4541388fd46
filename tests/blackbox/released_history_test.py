"""Compatibility with release 769dd78, using its program built from git history. No archives are needed.

The tests of released_769dd78_test.py run again here, on clusters that the released program creates first.
"""
import os
import shutil
import time

import pytest

from harness import releases
from harness.cluster import PROGRAM, fresh_folder
from harness.nodes import FOLDER, install, sign
from harness.releases import DEADLINE, Servers, executables, file_identity, pgdba, supervised_pid, switch_over, wait_healthy
from harness.waiting import wait_until
from released_769dd78_test import (  # noqa: F401 (pytest collects the imported tests, which then use the `release` fixture below)
    assert_server_data,
    test_encrypted_repository_restores_to_latest,
    test_servers_start_keep_the_recorded_interfaces_and_fail_over,
    test_up_cluster_keeps_the_recorded_interfaces,
    test_up_cluster_opens_with_its_data_settings_and_backups,
)

INSTALLED = "/run/bin/pgdba"  # each server has its own /run
PROCESSES = ("supervisor", "agent", "keeper", "pooler", "guardian")
# The signals of `systemctl restart` under pgdba's units. Here the supervisor starts the service again.
RESTART_SIGNALS = {"agent": "USR2", "keeper": "TERM", "pooler": "INT"}

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root: the released clusters have fixed ports and paths and run in namespaces"),
    pytest.mark.timeout(3600),  # the first test may have to build the released program
]


@pytest.fixture(scope="module")
def released_program(program):
    return releases.build("769dd78")


@pytest.fixture(scope="module")
def release(released_program):
    directory = fresh_folder()
    try:
        releases.create_archives(released_program, directory)
        yield directory
    finally:
        shutil.rmtree(directory)


def test_servers_renew_certificates_that_expired_while_they_were_stopped(release):
    with Servers() as servers:
        servers.unpack(release)
        for server in servers.all:
            install(server, "server.crt", sign(server, server.command("cat", f"{FOLDER}/server.crt").out, seconds=-60))
        servers.start()
        for server in servers.all:
            server.command("openssl", "x509", "-in", f"{FOLDER}/server.crt", "-noout", "-checkend", 300 * 86400)
            assert_server_data(server)


def install_program(server, program):
    """Replaces the program file by rename, as dpkg does, and returns the identity of the new file."""
    server.command("install", "-D", program, f"{INSTALLED}.new")
    server.command("mv", f"{INSTALLED}.new", INSTALLED)
    return file_identity(f"/proc/{server.first}/root{INSTALLED}")


def postmaster_pid(server):
    return server.command("head", "-n", 1, f"/var/lib/pgdba/{releases.NODE_CLUSTER}/data/postmaster.pid").out.strip()


def wait_for_writes(journal):
    since = time.monotonic()
    wait_until("50 more acknowledged writes", DEADLINE, lambda: sum(write.sent >= since for write in journal.acknowledged()) >= 50)


def update(server, journal):
    """Updates one server by signals: agent and keeper, then the pooler. Returns the identity of the new program file."""
    postmaster, (old,) = postmaster_pid(server), executables(server)["guardian"]
    new = install_program(server, PROGRAM)
    assert new != old
    # Without systemd the supervisor comes first, because it starts services from its own executable.
    server.command("kill", supervised_pid(server, "supervisor"))
    wait_until(f"the supervisor of {server.name} exits", DEADLINE, lambda: "supervisor" not in executables(server))
    pgdba(server, "node", "start", "--timeout", DEADLINE, program=INSTALLED)
    for service, signal in RESTART_SIGNALS.items():
        assert executables(server)[service] == {old}
        server.command("kill", "-s", signal, supervised_pid(server, service))
        wait_until(f"the {service} of {server.name} runs the new program", DEADLINE, lambda: executables(server).get(service) == {new})
    wait_healthy(server, program=INSTALLED)
    wait_for_writes(journal)
    assert postmaster_pid(server) == postmaster, f"the update restarted PostgreSQL on {server.name}"
    assert executables(server) == {**dict.fromkeys(PROCESSES, {new}), "guardian": {old}}
    return new


def test_rolling_update_under_write_load_loses_no_acknowledged_write(released_program):
    with Servers() as servers:
        old = {server: install_program(server, released_program) for server in servers.all}
        servers.create(INSTALLED)
        for server in servers.all:
            assert executables(server) == dict.fromkeys(PROCESSES, {old[server]})
        second = servers.named(wait_healthy(servers.all[0], program=INSTALLED))
        first, last = (server for server in servers.all if server is not second)

        with releases.write_load(servers.all) as journal:
            wait_for_writes(journal)
            new = {first: update(first, journal)}
            # Mixed versions: the old program hands over to the new one, and the new one back to an old one.
            switch_over(second, candidate=first.name, program=INSTALLED)
            wait_for_writes(journal)
            new[second] = update(second, journal)
            switch_over(first, candidate=last.name, program=INSTALLED)
            wait_for_writes(journal)
            new[last] = update(last, journal)
            assert wait_healthy(last, program=INSTALLED) == last.name, "updating the leader caused a failover"

            # A guardian keeps its program until its PostgreSQL restarts.
            pgdba(first, "cluster", "restart", "--timeout", DEADLINE, "--yes", program=INSTALLED)
            switch_over(first, program=INSTALLED)
            wait_for_writes(journal)
            journal.stop()
            verdict = journal.verify(DEADLINE).check(at_least=350)
            assert not verdict.unknown
            print(verdict)

        for server in servers.all:
            assert executables(server) == dict.fromkeys(PROCESSES, {new[server]})
            assert_server_data(server)
