"""Keys of the postgresql section: in the dynamic configuration, by role, and for files and programs."""
import concurrent.futures
import json
import os
import pathlib
import shutil
import subprocess

import pytest

from harness import ports
from harness.agents import BIN, TRUST
from harness.cluster import PROGRAM
from harness.servers import http
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(300)
LEASE = {"ttl": 10}


def call(agent, method, path, body=None):
    status, text = http(f"http://127.0.0.1:{agent.rest}{path}", method, body and json.dumps(body), seconds=60)
    assert status == (202 if path == "/reload" else 200), text
    return text


def test_dynamic_keys_apply_to_the_first_clone(site):
    first = site.agent("a", dcs=LEASE, bootstrap={"delay": 0})
    site.wait_leader("a", 90)
    log = pathlib.Path(site.directory, "method.log")
    script = site.write(f"{site.directory}/method", f'echo "$@" > {log}; exit 1')
    call(first, "PATCH", "/config", {"postgresql": {
        "create_replica_methods": ["mine", "basebackup"], "mine": {"command": f"/bin/sh {script}", "note": "\N{ELEPHANT}"},
        "basebackup": {"label": "dynamic"}, "rewind": 5, "data_dir": "/nonexistent", "database": "template1"}})
    site.said("a", "postgresql.rewind: expected a list or a map")
    site.said("a", "postgresql.database changed: this requires a restart of the agent")
    second = site.agent("b")
    site.wait_replica("b", "a")
    assert "--note=\N{ELEPHANT}" in log.read_text()
    assert "LABEL: dynamic" in pathlib.Path(site.data("b"), "backup_label.old").read_text()
    assert "unknown setting" not in second.tail(400)


def wait_value(servers, name, query, value):
    wait_until(f"{query} returns {value} on {name}", 60, lambda: servers.sql(name, query)[0] == value)


def test_settings_follow_the_role(site):
    roles = {"parameters": {"work_mem": "5MB"}, "pg_ident_primary": ["writers x y"],
             "parameters_primary": {"work_mem": "6MB", "max_connections": 33, "temp_buffers": "invalid"},
             "pg_hba_replica": ["host template1 all all reject", *TRUST], "parameters_standby_leader": {"work_mem": "7MB"}}
    state = """select concat_ws(' ', current_setting('work_mem'), current_setting('max_connections'), pg_read_file('pg_ident.conf') ~ 'writers',
               exists (select from pg_hba_file_rules where database = '{template1}'))"""
    primary, replica = "6MB 100 t f", "5MB 100 f t"
    first = site.agent("a", dcs={**LEASE, "postgresql": roles}, bootstrap={"delay": 0, "initdb": [{"auth": "trust"}]}, pg_hba=None)
    site.wait_leader("a", 90)
    site.agent("b", pg_hba=None)
    site.wait_replica("b", "a")
    assert site.sql("a", state)[0] == primary
    wait_value(site, "b", state, replica)
    site.said("b", "parameter temp_buffers was left out")
    rejected = subprocess.run(["psql", "-X", site.conninfo("b") + " dbname=template1", "-c", "select"], capture_output=True, text=True)
    assert "pg_hba.conf rejects" in rejected.stderr

    wait_until("b is a candidate", 30, lambda: "streaming" in call(first, "GET", "/cluster"))
    with concurrent.futures.ThreadPoolExecutor() as pool:
        switchover = pool.submit(call, first, "POST", "/switchover", {"leader": "a", "candidate": "b"})
        assert wait_until("the first session on the new primary", 60, lambda: site.sql("b", state + " where not pg_is_in_recovery()")[0]) == primary
        switchover.result()
    wait_value(site, "a", state, replica)
    call(first, "PATCH", "/config", {"postgresql": {"parameters_primary": None, "pg_ident_primary": None}})
    wait_value(site, "b", state, "5MB 100 f f")

    source = {"host": "127.0.0.1", "port": site.ports["b"]}
    site.agent("c", scope="standby", dcs={**LEASE, "standby_cluster": source}, bootstrap={"delay": 0}, **roles)
    wait_value(site, "c", state, "7MB 100 f f")
    changed = subprocess.run([PROGRAM, "cluster", "config", "set", "postgresql.parameters_standby_leader.work_mem=8MB", "--yes",
                              "--patroni-url", f"http://127.0.0.1:{site.agents['c'].rest}"], capture_output=True, text=True, check=True)
    assert "parameters_standby_leader has no effect, because the member's patroni.yml overrides it" in changed.stderr


def test_role_settings_in_a_generated_cluster(make_cluster):
    cluster = make_cluster(nodes=2)
    cluster.up()
    cluster.wait_healthy()
    for setting, reason in [("parameters_replica.work_mem=much", "work_mem"), ("rewind=5", "expected a list"),
                            ("parameters_primary.shared_preload_libraries=no_such_library", "no_such_library"),
                            ('pg_hba_replica=["hots all"]', "role replica: postgresql.pg_hba: rule 1")]:
        refused = cluster.run("cluster", "config", "set", "--yes", f"postgresql.{setting}", code=3)
        assert reason in refused.err, refused
    cluster.run("cluster", "config", "set", "--yes", 'postgresql.pg_hba_primary=["host all alice 127.0.0.1/32 scram-sha-256"]')
    primary, (replica,) = cluster.primary(), cluster.replicas()
    has_rule = "select exists (select from pg_hba_file_rules where user_name = '{alice}')"
    wait_until("the primary has the rule", 30, lambda: primary.sql(has_rule)[0] == "t")
    assert replica.sql(has_rule)[0] == "f"
    old = primary.sql("select pid, pg_terminate_backend(pid) from pg_stat_replication")[0]
    wait_until("the replica reconnects", 30, lambda: primary.sql("select pid from pg_stat_replication")[0] != old)


def test_configuration_files_and_addresses(site):
    site.initdb("a", ports.free_ports(1)[0], "work_mem = 9MB\n")
    os.rename(f"{site.data('a')}/postgresql.conf", f"{site.data('a')}/main.conf")
    first = site.agent("a", dcs=LEASE, config_base_name="main", proxy_address="127.0.0.1:6543")
    site.wait_leader("a", 90)
    assert site.sql("a", "select setting, sourcefile from pg_settings where name = 'work_mem'") == ("9216", f"{site.data('a')}/main.base.conf")
    member = site.run("etcdctl", "--endpoints", site.etcd.endpoints[0], "get", "--print-value-only", "/service/shop/members/a")
    assert json.loads(member)["proxy_url"] == "postgres://127.0.0.1:6543/postgres"

    custom = site.write(f"{site.directory}/custom.conf", "work_mem = 10MB\n")
    second = site.agent("b", custom_conf=custom, krbsrvname="database")
    wait_value(site, "b", "show work_mem", "10MB")
    wait_value(site, "b", "select conninfo ~ 'krbsrvname=database' from pg_stat_wal_receiver", "t")
    site.write(custom, "work_mem = 11MB\n")
    call(second, "POST", "/reload")
    wait_value(site, "b", "show work_mem", "11MB")
    os.remove(custom)
    first.stop(60)
    site.wait_leader("b", 90)
    site.said("b", "instead of postgresql.custom_conf")


def test_renamed_programs(site):
    root = site.make("programs")
    programs = pathlib.Path(root + BIN)  # PostgreSQL finds its other files relative to the executable
    programs.mkdir(parents=True)
    os.symlink("/usr/share", f"{root}/usr/share")
    os.symlink(f"{BIN}/../lib", programs.parent / "lib")
    names = {name: f"vendor-{name}" for name in ("postgres", "initdb", "pg_controldata", "pg_basebackup", "pg_rewind")}
    for name, renamed in names.items():
        (shutil.copy if name == "postgres" else os.symlink)(f"{BIN}/{name}", programs / renamed)
    server, settings = str(programs / "vendor-postgres"), {"bin_dir": str(programs), "bin_name": names}
    site.initdb("a", ports.free_ports(1)[0])
    site.run(f"{BIN}/pg_ctl", "-p", server, "-D", site.data("a"), "-l", f"{site.directory}/server.log", "start")
    adopted = site.postmaster("a").pid
    first = site.agent("a", dcs={**LEASE, "postgresql": settings}, **settings)
    site.wait_leader("a", 90)
    assert site.postmaster("a").pid == adopted
    site.agent("b", bin_dir=None)
    site.wait_replica("b", "a")
    assert os.readlink(f"/proc/{site.postmaster('b').pid}/exe") == server
    first.kill()
    site.wait_leader("b", 90)
    assert not os.path.exists(f"/proc/{adopted}/exe"), "the guardian did not stop the former primary"
