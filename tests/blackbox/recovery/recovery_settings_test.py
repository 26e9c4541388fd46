"""The default of transaction_recovery in a cluster, doctor's advice about it, and readers of a silent replica."""
import json
import pathlib

import psycopg

from harness.waiting import wait_until


def execute(cluster, database, sql):
    with psycopg.connect(cluster.pooled(database).conninfo(), autocommit=True, connect_timeout=60) as connection:
        cursor = connection.execute(sql)
        return cursor.fetchall() if cursor.description else None


def modes(cluster):
    return {row[0]: row[1] for row in execute(cluster, "pgbouncer", "SHOW RECOVERY")}


def test_only_a_new_cluster_retries(cluster):
    execute(cluster, "postgres_ro", "select 1")
    assert modes(cluster).items() >= {"*": "retry", "*_ro": "retry", "postgres_ro": "retry"}.items()
    path = pathlib.Path(cluster.data_dir, "cluster.json")
    new = json.loads(path.read_text())
    old = {key: value for key, value in new.items() if key != "retry_transactions"}
    for stored, expected in ((old, "off"), (new, "retry")):
        cluster.down()
        path.write_text(json.dumps(stored))
        cluster.up()
        assert set(modes(cluster).values()) == {expected}
    cluster.wait_healthy()


def test_a_connection_attempt_to_a_silent_replica_ends_when_its_key_expires(cluster):
    primary, replicas = cluster.primary(), cluster.replicas()
    primary.sql("create database unread", 60)
    wait_until("no replica lags", 30, lambda: all(row[6] == 0 for row in execute(cluster, "pgbouncer", "SHOW CLUSTER")))
    execute(cluster, "pgbouncer", "SET server_connect_timeout = 600")
    try:
        for replica in replicas:
            cluster.act("freeze", replica.name)
        assert execute(cluster, "unread_ro", "select inet_server_port()") == [(primary.port,)]
        assert "its member has left the cluster" in pathlib.Path(cluster.data_dir, "log", "pooler.log").read_text()
    finally:
        for replica in replicas:
            cluster.act("thaw", replica.name)
    cluster.wait_healthy()
