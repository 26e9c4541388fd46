"""A bootstrap method that copies a cluster of the real Patroni, with its configuration files and passwords."""
import os

import pytest

from harness.agents import BIN
from harness.mixed import PASSWORD, MixedCluster
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(400)


def test_bootstrap_from_the_leader_and_a_replica_of_patroni(members, folder, tree13):
    with MixedCluster(folder, tree13, {"a": "patroni", "b": "patroni"}, synchronous_mode=True) as patroni:
        patroni.sql("a", "create table t as select 0 as n")
        wait_until("the replica has the table", 60, lambda: patroni.sql("b", "select n from t"))
        for scope, port in zip(patroni.names, patroni.ports):
            leader, replica = f"{scope}1", f"{scope}2"
            method = {"command": os.path.join(BIN, "pg_basebackup"), "no_params": True, "checkpoint": "fast", "pgdata": members.site.data(leader),
                      "dbname": f"host=127.0.0.1 port={port} user=replicator password={PASSWORD}"}
            rules = ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 scram-sha-256"]
            members.lead(leader, None, {"method": "copy", "copy": method}, pg_hba=rules)
            members.launch(replica, pg_hba=rules)
            members.replicates(leader, replica)
            assert members.content(replica) == ["0", str(members.rows)]
        assert patroni.ready()
