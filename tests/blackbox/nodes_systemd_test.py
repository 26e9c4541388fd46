"""The lines of docs/install.md as they stand, on three fresh Debian systems with a real systemd; then what systemd does with the units.
The tests share the cluster, and each finds it whole."""
import concurrent.futures
import contextlib
import os
import platform
import re
import time

import pytest

from harness.booted import Booted, own_control_group, tree_for
from harness.lan import Switch
from harness.nodes import FOLDER, Writer, listed, write
from harness.waiting import wait_until
from package_test import ROOT, build_package

pytestmark = [pytest.mark.long, pytest.mark.timeout(2400),
              pytest.mark.skipif(os.geteuid() != 0 or not own_control_group(), reason="systemd needs root and a control group of version 2")]
UNITS = ETCD, AGENT, POOLER, KEEPER = [f"pgdba-prod-{name}" for name in ("etcd", "agent", "pooler", "keeper")]


def documented(page, begin):
    """The first command of a page that begins so."""
    return re.search(rf"(?:^|\$ |`)({re.escape(begin)}[^`\n]*)", (ROOT / "docs" / page).read_text(), re.M)[1]


def typed(server, line):
    began = time.monotonic()
    done = server.command("sh", "-ec", line, seconds=600)
    print(f"{server.name}$ {line[:40]}: {time.monotonic() - began:.1f} s")
    return done.out


def shown(server, unit, name):
    return server.command("systemctl", "show", "--value", "-p", name, unit).out.strip()


def install_package(server, package):
    with package.open("rb") as content:
        server.command("dd", f"of=/{package.name}", stdin=content)
    typed(server, documented("install.md", "sudo apt install").replace("…", "*") + " -y --no-install-recommends -o Dpkg::Options::=--force-unsafe-io")
    assert server.command("ss", "-Hltn").out == "", "the package has started something"


def whole(db):
    """The servers, the primary first, once all is well."""
    for server in db:
        wait_until(f"the units of {server.name}", 90, lambda: server.command("systemctl", "is-active", *UNITS).out.split() == ["active"] * 4, every=0.5)
    wait_until("both replicas confirm", 120, lambda: db[0].psql("select count(*) from pg_stat_replication where sync_state = 'quorum'").out.strip() == "2",
               every=0.5)
    for server in db:
        write(server)
    primary = db[0].psql("select inet_server_addr()").out.strip()
    return sorted(db, key=lambda server: server.address != primary)


@pytest.fixture(scope="module")
def made(program):
    release = platform.freedesktop_os_release()["VERSION_ID"]
    package = build_package(release)
    tree = tree_for(release, package)
    with contextlib.ExitStack() as stack:
        switch = stack.enter_context(contextlib.closing(Switch()))
        db = [stack.enter_context(contextlib.closing(Booted(switch, number, tree))) for number in (1, 2, 3)]
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(install_package, db, [package] * 3))
        line = typed(db[0], documented("install.md", "sudo pgdba node create")).splitlines()[-1]
        for server in db[1:]:
            typed(server, line)
        typed(db[2], documented("install.md", "sudo -u postgres") + " -c 'create table t (id int)'")
        yield db


@pytest.fixture
def db(made):
    began = int(time.time())
    yield whole(made)
    for server in made:
        if server.outer.poll() is not None:
            server.boot()
        print(server.command("journalctl", "-o", "short-precise", f"--since=@{began}", "-u", AGENT, "-u", POOLER, "-n", 100).out)


def test_the_units_run_hardened(db):
    for server in db:
        assert [shown(server, unit, "NRestarts") for unit in UNITS] == ["0"] * 4
        assert "db1" in server.command("runuser", "-u", "nobody", "--", "env", "HOME=/nonexistent", "pgdba", "status").out
    typed(db[0], "sudo pgdba doctor")
    for unit in UNITS:
        assert db[0].command("cat", f"/etc/systemd/system/{unit}.service").out == (ROOT / "tests" / "golden" / "node" / f"{unit}.service").read_text()
        # Up to 4.9 its word is "OK".
        print(db[0].command("systemd-analyze", "security", "--threshold=49", unit).out.splitlines()[-1])


def test_postgresql_runs_on_under_a_new_agent(db):
    primary = db[0]
    started, agent = primary.psql("select pg_postmaster_start_time()").out, shown(primary, AGENT, "MainPID")
    with Writer(db[1]) as writer:
        typed(primary, documented("operate.md", "sudo systemctl kill"))
        wait_until("a new agent", 30, lambda: shown(primary, AGENT, "MainPID") not in ("0", agent))
        time.sleep(15)  # the former agent's lease ends
    assert writer.written and not writer.errors, writer.errors
    assert primary.psql("select pg_postmaster_start_time()").out == started
    # An archive_command may need /tmp, and systemd deletes a private one with the agent.
    primary.psql("copy t to program 'cat > $(mktemp)'")
    # It stops a server that it has not started.
    primary.command("systemctl", "stop", AGENT)
    primary.command("pgrep", "-x", "postgres", code=1)
    primary.command("systemctl", "start", AGENT)


def test_what_is_killed_is_started_again(db):
    for unit in (ETCD, POOLER, KEEPER):
        before = shown(db[1], unit, "MainPID")
        db[1].command("systemctl", "kill", "--signal=KILL", unit)
        wait_until(f"{unit} again", 30, lambda: shown(db[1], unit, "MainPID") not in ("0", before))
    whole(db)


def test_the_primary_hands_over_before_its_reboot(db):
    with Writer(db[1]) as writer:
        db[0].shut_down()
        write(db[2])
        db[0].boot()
        assert whole(db)[0] is not db[0]
    assert writer.written and not writer.errors, writer.errors
    assert shown(db[0], "etcd", "ActiveState") == "inactive" and db[0].command("pg_lsclusters", "-h").out == "", "Debian's own have started"


def test_an_idle_client_does_not_hold_up_the_poolers_restart(db):
    """On SIGTERM the pooler takes no new client and waits for the old ones, which an application's own pool never closes."""
    db[1].command("systemd-run", f"--setenv=PGPASSFILE={FOLDER}/pgpass", "psql", "-c", "select 1", "-c", r"\! touch /run/idle; sleep 100", db[1].target())
    wait_until("the client", 20, lambda: db[1].command("ls", "/run/idle"))
    db[1].command("systemctl", "restart", POOLER, seconds=20)
    write(db[1])


@pytest.mark.parametrize("end", [Booted.power_off, Booted.shut_down])
def test_all_come_back_by_themselves(db, end):
    rows = db[0].psql("select count(*) from t").out
    for server in reversed(db):
        end(server)
    # Without a majority etcd is not ready, which must not keep a server from ending its boot.
    db[0].boot()
    wait_until("the end of the boot", 30, lambda: db[0].command("systemctl", "is-active", "multi-user.target"), every=0.5)
    for server in db[1:]:
        server.boot()
    wait_until("all rows", 90, lambda: db[1].psql("select count(*) from t").out == rows)
    whole(db)


def test_a_server_leaves_no_unit_behind_and_joins_again(db):
    db[0].pgdba("node", "leave", "--yes", seconds=150)
    assert db[0].command("find", "/etc/systemd", "-name", "pgdba-*").out == ""
    db[0].command("pgrep", "-u", "postgres", code=1)
    assert db[0].name not in listed(db[1])
    typed(db[0], typed(db[1], documented("operate.md", "sudo pgdba node token")))
    whole(db)
