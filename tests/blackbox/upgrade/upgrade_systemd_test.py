"""A major upgrade and other maintenance inside the sandbox of the systemd units."""
import os
import subprocess

import pytest

from harness import systemd_cluster
from harness.booted import typed
from harness.nodes import Writer
from harness.systemd_cluster import whole
from harness.upgrades import programs

pytestmark = pytest.mark.timeout(2400)
made, db = systemd_cluster.made, systemd_cluster.db


@pytest.fixture(scope="module")
def installed(made):
    """The programs find their time zones only under their original prefix."""
    prefix = os.path.dirname(programs(17))
    for server in made:
        with subprocess.Popen(["tar", "-cP", "--exclude=include", "--exclude=*.a", prefix], stdout=subprocess.PIPE) as archive:
            server.command("tar", "-xP", stdin=archive.stdout)
        server.command("cp", "-al", prefix, "/usr/lib/postgresql/17")


def test_maintenance_commands(db):
    typed(db[1], "pgdba app create shop; pgdba cluster config tune; pgdba top --once; pgdba cluster rotate-passwords --superuser change --yes")
    assert db[2].psql("select current_database()", "shop").out == "shop\n"


def test_rollback(db, installed):
    db[0].psql("create table versions as select 'old' v")
    typed(db[0], "sudo pgdba cluster upgrade --to 17 --yes")
    db[0].psql("insert into versions values ('new')")
    assert "lose all writes" in typed(db[0], "sudo pgdba cluster upgrade --rollback --dry-run")
    typed(db[0], "sudo pgdba cluster upgrade --rollback --confirm prod")
    assert db[0].psql("table versions").out == "old\n"


def test_upgrade_with_a_reboot_of_the_kept_member(db, installed):
    with Writer(db[0]) as writer:
        typed(db[1], "sudo pgdba cluster upgrade --to 17 --dry-run")
        typed(db[1], f"sudo pgdba cluster upgrade --to 17 --yes --keep {db[2].name}")
        db[2].shut_down()
        db[2].boot()
        typed(db[1], "sudo pgdba cluster upgrade --finish --yes")
    assert writer.errors == []
    db[0].power_off()
    db[0].boot()
    for server in whole(db):
        assert server.psql("select count(*), current_setting('server_version_num')::int / 10000 from t where id = 2").out == f"{writer.written}|17\n"
