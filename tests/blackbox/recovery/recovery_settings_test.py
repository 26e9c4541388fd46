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


def advice(cluster):
    report = cluster.run("doctor", cluster.name, "--json", "--timeout", 20, code=None).json()
    assert report["unknown"] == []
    return next((finding for finding in report["findings"] if finding["check"] == "external writes"), None)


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


def test_doctor_names_the_databases_that_can_write_elsewhere(cluster):
    assert advice(cluster) is None
    for database, extension in (("linked", "dblink"), ("remote", "postgres_fdw"), ("files", "file_fdw")):
        cluster.primary().sql(f"create database {database}", 60)
        execute(cluster, database, f"create extension {extension}")
    path = pathlib.Path(cluster.data_dir, "pooler", "local.ini")
    found = advice(cluster)
    assert found["text"].endswith(": linked (dblink), remote (postgres_fdw)") and found["urgency"] == "advice"
    assert f"transaction_recovery = off at the top of {path}" in found["command"]

    def configure(text):
        path.write_text(text)
        execute(cluster, "pgbouncer", "RELOAD")
    original = path.read_text()
    try:
        configure(original + "linked = role=primary transaction_recovery=off\nlinked_ro = dbname=linked role=replica transaction_recovery=off\n")
        assert advice(cluster)["text"].endswith(": remote (postgres_fdw)")
        configure("transaction_recovery = off\n" + original)
        assert advice(cluster) is None
        configure("transaction_recovery = off\n" + original + "alias = dbname=linked role=primary transaction_recovery=replay\n")
        assert advice(cluster)["text"].endswith(": linked (dblink)")
    finally:
        configure(original)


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
