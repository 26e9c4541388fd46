"""Servers that were set up before pgdba: Debian's cluster tools, and data directories that cannot be renamed."""
import os
import pathlib
import re
import shutil
import subprocess

import pytest

from harness import ports
from harness.agents import BIN
from harness.cluster import PROGRAM
from harness.tree import ROOT
from harness.upgrades import programs
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(600)
VERSION = BIN.split("/")[4]


def cluster_command(site, *arguments, code=0):
    done = subprocess.run([PROGRAM, "cluster", *arguments, "--patroni-url", f"http://127.0.0.1:{site.agents['one'].rest}"],
                          capture_output=True, text=True, timeout=200, stdin=subprocess.DEVNULL, env={**os.environ, "HOME": site.directory})
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


def upgrade(site, code=0):
    return cluster_command(site, "upgrade", "--pg-bin-dir", programs(18), "--without-backup", "--yes", code=code)


def test_debian_tools_lose_the_cluster_until_pgdba_is_removed(site):
    """pg_dropcluster deleted the data of a running cluster."""
    def debian(*arguments):
        return site.run("env", f"PG_CLUSTER_CONF_ROOT={site.directory}/etc", *arguments)

    site.make("etc")
    site.make("one")
    (site.ports["one"],) = ports.free_ports(1)
    configuration = pathlib.Path(site.directory, "etc", VERSION, "main")
    debian("pg_createcluster", VERSION, "main", "-d", site.data("one"), "-p", site.ports["one"], "-s", site.directory, "-l", f"{site.directory}/log",
           "--start-conf", "manual", "--locale", "C.UTF-8", "-o", f"external_pid_file={site.directory}/pid", "--", "-A", "trust", "-U", "postgres")
    debian("pg_ctlcluster", VERSION, "main", "start")
    site.agent("one", config_dir=str(configuration))
    site.wait_leader("one")
    assert "main" in debian("pg_lsclusters")

    configuration.chmod(0o555)
    cluster_command(site, "restart", "one", "--yes")
    wait_until("status has the command", 60, lambda: f"mv --backup {configuration}/postgresql.conf" in cluster_command(site, "status"))
    configuration.chmod(0o755)
    cluster_command(site, "restart", "one", "--yes")
    assert "main" not in debian("pg_lsclusters")
    wait_until("the warning is gone", 60, lambda: "pg_dropcluster" not in cluster_command(site, "status"))
    site.sql("one", "create table kept as select 42 n")

    site.agents["one"].stop(60)
    first, _, second = re.findall(r"```sh\n(.*?)```", (ROOT / "docs" / "existing-server.md").read_text().split("## Removing pgdba")[1], re.S)
    site.run("sh", "-ec", (first + second).replace("/var/lib/postgresql/15/main", site.data("one")).replace("/etc/postgresql/15/main", str(configuration)))
    debian("pg_ctlcluster", VERSION, "main", "start")
    assert site.sql("one", "insert into kept table kept returning n") == ("42",)


@pytest.mark.parametrize("kind", ["link", "mount"])
def test_the_printed_steps_make_a_data_directory_upgradable(site, kind):
    if kind == "mount" and os.geteuid() != 0:
        pytest.skip("needs root")
    site.initdb("one", ports.free_ports(1)[0])
    data, disk = site.data("one"), os.path.join(site.directory, "disk")
    shutil.move(data, disk)
    if kind == "link":
        os.symlink(disk, data)
    else:
        os.mkdir(data)
        subprocess.run(["mount", "--bind", disk, data], check=True)
    try:
        site.agent("one")
        site.wait_leader("one")
        site.sql("one", "create table kept as select 42 n")
        directory, steps = re.search(r"set postgresql.data_dir to (\S+), .* as root: (.*)", upgrade(site, code=3)).groups()
        site.agents["one"].stop(60)
        subprocess.run(steps, shell=True, check=True)
        site.agent("one", data_dir=directory)
        site.wait_leader("one")
        upgrade(site)
        assert site.sql("one", "select n, current_setting('server_version_num')::int / 10000 from kept") == ("42", "18")
        site.agents["one"].stop(60)
    finally:
        if kind == "mount":
            subprocess.run(["umount", "--lazy", data], check=True)
