"""Bootstrap methods, replica methods and recovery_conf. Members a1, a2 … form one cluster, and b1, b2 … another."""
import os
import pathlib

import pytest

from existing_server_test import site  # noqa: F401
from harness.waiting import stays, wait_until
from standby_cluster_test import Clusters

pytestmark = pytest.mark.timeout(400)


class Members(Clusters):
    def __init__(self, servers):
        super().__init__(servers)
        self.archive = servers.make("archive")
        self.restore = {"restore_command": f"test -f '{self.archive}/%f' && gzip -dc < '{self.archive}/%f' > %p"}
        command = f"gzip -1 < %p > {self.archive}/%f.tmp && mv {self.archive}/%f.tmp {self.archive}/%f"
        self.archiving = {"postgresql": {"parameters": {"archive_mode": "on", "archive_command": command}}}

    def launch(self, name, dcs=None, bootstrap=None, **postgresql):
        return self.site.agent(name, scope=name[0], dcs={"ttl": 8, **(dcs or {})}, bootstrap={"delay": 0, **(bootstrap or {})}, **postgresql)

    def lead(self, name, *arguments, **postgresql):
        self.launch(name, *arguments, **postgresql)
        self.wait_role("primary", name)

    def flush_archive(self, name):
        segment = self.site.sql(name, "select pg_walfile_name(pg_switch_wal())")[0]
        wait_until(f"{segment} is archived", 60, lambda: self.path(name, f"pg_wal/archive_status/{segment}.done").exists())
        return segment

    def path(self, name, file):
        return pathlib.Path(self.site.data(name), file)


@pytest.fixture
def members(site):  # noqa: F811
    return Members(site)


def test_recovery_conf_delays_a_replica_and_supplies_wal_to_pg_rewind(members):
    members.lead("a1", {**members.archiving, "maximum_lag_on_failover": 2 ** 30})
    members.write("a1")
    members.launch("a2", recovery_conf={**members.restore, "recovery_min_apply_delay": "1h"})
    members.wait_role("replica", "a2")
    members.write("a1")
    end = members.site.sql("a1", "select pg_current_wal_flush_lsn()")[0]
    wait_until("a2 has the WAL", 60, lambda: members.site.sql("a2", f"select (pg_last_wal_receive_lsn() >= '{end}')::text")[0] == "true")
    stays("the row is not applied", 1, lambda: members.content("a2") == ["1"])

    members.site.agents["a2"].stop(60)
    members.write("a1")
    segment = members.flush_archive("a1")
    members.site.agents["a1"].stop(60)
    os.remove(members.path("a1", f"pg_wal/{segment}"))
    members.lead("a2")
    members.launch("a1", recovery_conf=members.restore, use_pg_rewind=True)
    members.replicates("a2", "a1")
    assert members.content("a1") == ["1", "2", "4"]
    assert members.copies("a1") == {"clones": 0, "rewinds": 1}
    assert "restore_command" not in members.path("a1", "postgresql.auto.conf").read_text()
