"""The lines of docs/install.md as they stand, on three fresh Debian systems with a real systemd; then what systemd does with the units.
The tests share the cluster, and each finds it whole."""
import time

import pytest

from harness import systemd_cluster
from harness.booted import Booted, shown, typed
from harness.contract import check_contract
from harness.manual import manual
from harness.nodes import CONFIG_DIR, Writer, listed, write
from harness.systemd_cluster import AGENT, ETCD, KEEPER, POOLER, SECONDS, UNITS, whole
from harness.timing import record_time
from harness.tree import ROOT
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(2400)
made, db = systemd_cluster.made, systemd_cluster.db


def test_each_of_the_three_commands_takes_ten_seconds_at_most(made):
    assert len(SECONDS) == len(made)
    for seconds in SECONDS:
        record_time("node.create_or_join_under_systemd", seconds)


def test_the_units_run_hardened(db):
    for server in db:
        assert [shown(server, unit, "NRestarts") for unit in UNITS] == ["0"] * 4
        assert "db1" in server.command("runuser", "-u", "nobody", "--", "env", "HOME=/nonexistent", "pgdba", "status").out
    assert "Got notification message" not in db[0].command("journalctl", "-u", AGENT).out, "PostgreSQL speaks to systemd"
    typed(db[0], "sudo pgdba doctor")
    for unit in UNITS:
        assert db[0].command("cat", f"/etc/systemd/system/{unit}.service").out == (ROOT / "tests" / "golden" / "node" / f"{unit}.service").read_text()
        # Up to 4.9 its word is "OK".
        print(db[0].command("systemd-analyze", "security", "--threshold=49", unit).out.splitlines()[-1])


def postmasters(db):
    return [server.command("pgrep", "-xo", "postgres").out for server in db]


def test_postgresql_runs_on_under_a_new_agent(db):
    """`systemctl restart` handed over and restarted PostgreSQL, and a new package left the old agent running."""
    before, restart = postmasters(db), manual("sudo systemctl restart pgdba-prod-agent")
    with Writer(db[1]) as writer:
        for line in (restart, "dpkg -i /pgdba_*.deb", f"systemctl kill --kill-whom=main --signal=KILL {AGENT}"):
            for server in db[:2]:
                agent = shown(server, AGENT, "MainPID")
                typed(server, line)
                wait_until("a new agent", 30, lambda: shown(server, AGENT, "MainPID") not in ("0", agent))
            time.sleep(12)  # a lease that nobody renews ends
            assert postmasters(db) == before, line
        # An archive_command may need /tmp, and systemd deletes a private one with the agent.
        db[0].psql("copy t to program 'cat > $(mktemp)'")
        # An agent that had only just started ended without its server.
        typed(db[0], restart + "; " + manual("sudo systemctl stop pgdba-prod-agent"))
        db[0].command("pgrep", "-x", "postgres", code=1)
        stopped = time.monotonic()
        write(db[2])
        record_time("node.first_write_after_leader_agent_stop", time.monotonic() - stopped)
    assert writer.written and not writer.errors, writer.errors
    typed(db[0], manual("sudo systemctl start pgdba-prod-agent"))


def test_postgresql_writes_into_directories_that_are_named_later(db):
    typed(db[0], "mkdir /mnt/x; mount -t tmpfs tmpfs /mnt/x")
    for directory in ("/backup", "/mnt/x", "/srv/x", "/var/lib/x", "/opt/x", "/usr/x", "/etc/x", "/home/x"):
        db[0].command("install", "-d", "-o", "postgres", directory)
        closed = directory.startswith(("/usr", "/etc", "/home"))
        db[0].psql(f"copy t to '{directory}/t'", code=int(closed))
        db[0].command("test", "-e", f"{directory}/t", code=int(closed))


def test_deployment_contract(db):
    check_contract(lambda *words: db[1].command("pgdba", *words, code=None), "prod", "server", db[1].name, "/root", f"/proc/{db[1].first}/root")
    followed = typed(db[1], "timeout 6 pgdba logs -f -n 1 keeper & sleep 2; pgdba stop keeper; pgdba start; wait")
    assert "keeper | Stopped" in followed


def test_what_the_manual_says_of_looking_and_settings(db):
    assert typed(db[1], manual("sudo pgdba node list")).count("voter") == 3
    assert CONFIG_DIR in typed(db[1], manual("pgdba node status"))
    assert "starts member=" in typed(db[1], manual("journalctl -u 'pgdba-prod-*'"))
    assert any("join request accepted" in typed(server, manual("journalctl -u pgdba-prod-keeper")) for server in db)
    typed(db[1], manual("pgdba node start"))
    typed(db[1], manual("sudo pgdba cluster config set postgresql.parameters.work_mem=64MB") + " --yes")
    wait_until("the setting", 30, lambda: db[2].psql("show work_mem").out.strip() == "64MB")

    psql = ["env", f"PGPASSFILE={CONFIG_DIR}/pgpass", "psql", "-c", "insert into t values (1)"]
    poolers = ",".join(f"{server.address}:6432" for server in db)
    plain = f"postgresql://postgres@{db[0].address}:6432/postgres?sslmode=disable"
    assert "SSL required" in db[1].command(*psql, plain, code=2).err
    db[1].pgdba("cluster", "config", "set", "pgdba_access.require_tls=none", "--yes")
    db[1].command(*psql, plain)
    assert "no encryption" in db[1].command(*psql, plain.replace("6432", "5432"), code=2).err
    typed(db[0], f"systemctl stop {POOLER}; echo 'client_tls_sslmode = require' >> {CONFIG_DIR}/pooler.local.ini")
    db[1].command(*psql, f"postgresql://postgres@{poolers}/postgres?sslmode=verify-ca&sslrootcert={CONFIG_DIR}/ca.crt")
    typed(db[0], f"systemctl start {POOLER}")
    write(db[0])
    db[1].command(*psql, plain, code=2)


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
    db[1].command("systemd-run", f"--setenv=PGPASSFILE={CONFIG_DIR}/pgpass", "psql", "-c", "select 1", "-c", r"\! touch /run/idle; sleep 100", db[1].target())
    wait_until("the client", 20, lambda: db[1].command("ls", "/run/idle"))
    began = time.monotonic()
    db[1].command(*manual("sudo systemctl restart pgdba-prod-pooler").split(), seconds=60)  # less than the unit's TimeoutStopSec
    record_time("node.pooler_restart_with_idle_client", time.monotonic() - began)
    write(db[1])


@pytest.mark.parametrize("end", [Booted.power_off, Booted.shut_down])
def test_all_come_back_by_themselves(db, end):
    rows = db[0].psql("select count(*) from t").out
    for server in reversed(db):
        end(server)
    # Without a majority etcd is not ready, which must not keep a server from ending its boot.
    db[0].boot()
    wait_until("the end of the boot", 60, lambda: db[0].command("systemctl", "is-active", "multi-user.target"), every=0.5)
    for server in db[1:]:
        server.boot()
    wait_until("all rows", 90, lambda: db[1].psql("select count(*) from t").out == rows)
    whole(db)


def test_a_server_leaves_no_unit_behind_and_joins_again(db):
    typed(db[0], manual("sudo pgdba node leave") + " --yes")
    assert db[0].command("find", "/etc/systemd", "-name", "pgdba-*").out == ""
    db[0].command("pgrep", "-u", "postgres", code=1)
    assert db[0].name not in listed(db[1])
    typed(db[0], typed(db[1], manual("sudo pgdba node token")))
    whole(db)


def empty(server):
    server.unplug()
    typed(server, manual("sudo systemctl disable --now pgdba-prod-agent pgdba-prod-pooler pgdba-prod-keeper pgdba-prod-etcd"))
    typed(server, manual("sudo rm -r /etc/pgdba/prod /var/lib/pgdba/prod"))
    server.plug()
    # A connection that joins a lookup of a neighbour from while the cable was out fails with it.
    server.command("ip", "neighbour", "flush", "all")


@pytest.mark.parametrize("line", [manual("sudo pgdba node replace db2") + " --yes", manual("sudo pgdba node leave db2") + " --yes; pgdba node token"],
                         ids=["replace", "leave"])
def test_another_server_takes_the_place_of_a_dead_one(db, made, line):
    empty(made[1])
    token = typed(made[0], line).split()[-1]
    assert "db2" not in listed(made[0])
    typed(made[1], f"echo {token} | " + manual("pgdba node join -"))
    whole(db)


def test_two_servers_are_gone_for_good(db):
    *gone, last = db
    assert "etcd has a quorum" in last.pgdba("node", "recover", "--yes", code=3).err
    last.pgdba("cluster", "config", "set", "postgresql.parameters.work_mem=9MB", "--yes")
    rows = last.psql("select count(*) from t").out
    for server in gone:
        server.command("systemctl", "stop", ETCD)
    assert "is still running" in last.pgdba("node", "recover", "--yes", code=3).err
    for server in gone:
        server.unplug()
    assert f"would run with {last.name} as the only server" in typed(last, manual("sudo pgdba node recover --dry-run"))
    assert "--yes" in last.pgdba("node", "recover", code=3).err

    # An agent that had not reached etcd ended without the server of the one before it.
    typed(last, f"pgrep -x postgres; systemctl restart {AGENT}; systemctl stop {AGENT}; ! pgrep -x postgres")

    line = typed(last, manual("sudo pgdba node recover") + " --yes")
    assert last.psql("select count(*) from t").out == rows and last.psql("show work_mem").out.strip() == "9MB"
    assert list(listed(last)) == [last.name]
    for server in gone:
        empty(server)
        typed(server, line)
    whole(db)
    last.power_off()
    write(gone[0])
