"""The database name NAME_ro: a client's reads never go back in time, and the name is read-only wherever it leads."""
import contextlib
import subprocess

import psycopg

from harness.commands import configure
from harness.pooler import BIN
from harness.replication import replay_paused
from harness.waiting import wait_until


def connect(cluster, database="postgres_ro"):
    return psycopg.connect(cluster.pooled(database).conninfo(), autocommit=True, options="-c pgdba.max_staleness=1h")


def value(connection, sql):
    return connection.execute(sql).fetchone()[0]


def wait_replayed(nodes, sql, expected):
    wait_until(f"{sql} returns {expected} on the replicas", 30, lambda: all(node.sql(sql)[0] == expected for node in nodes))


def wait_both_replicas_are_used(cluster):
    def ports():
        with contextlib.ExitStack() as stack:
            clients = [stack.enter_context(connect(cluster)) for _ in range(4)]
            for client in clients:
                client.execute("begin")
            return {value(client, "select inet_server_port()") for client in clients}
    expected = {node.port for node in cluster.replicas()}
    wait_until("both replicas serve reads", 30, lambda: ports() == expected)


def reader_of(cluster, node):
    """The pooler selects the replica of a new client, based on positions that the members publish with a delay."""
    def attempt():
        client = connect(cluster)
        if value(client, "select inet_server_port()") == node.port:
            return client
        client.close()
        return None
    return wait_until(f"a client reads from {node.name}", 30, attempt)


def create_counter(cluster):
    cluster.primary().sql("drop table if exists counter")
    cluster.primary().sql("create table counter as select 1 as n")
    wait_replayed(cluster.replicas(), "table counter", "1")
    wait_both_replicas_are_used(cluster)


def test_reads_never_go_back_in_time(cluster):
    """Open transactions of other clients occupy a varying number of server connections, which pushes the readers to other ones."""
    create_counter(cluster)
    behind, current = cluster.replicas()
    with contextlib.ExitStack() as stack:
        readers = [stack.enter_context(reader_of(cluster, node)) for node in (behind, current) * 2]
        others = [stack.enter_context(connect(cluster)) for _ in range(4)]
        stack.enter_context(replay_paused(behind))
        cluster.primary().sql("update counter set n = 2")
        wait_replayed([current], "table counter", "2")
        seen = [[] for _ in readers]
        for turn in range(10):
            for other in others[: turn % 5]:
                other.execute("begin; select 1")
            for reader, values in zip(readers, seen):
                values.append(value(reader, "table counter"))
            for other in others[: turn % 5]:
                other.execute("commit")
    assert seen[1] == seen[3] == [2] * 10, "a client of the current replica moved to the one that is behind"
    assert seen == [sorted(values) for values in seen]


def test_client_of_a_lost_replica_does_not_move_to_one_that_is_behind(cluster):
    create_counter(cluster)
    with connect(cluster) as reader:
        reader.execute("begin")
        port = value(reader, "select inet_server_port()")
        current, behind = sorted(cluster.replicas(), key=lambda node: node.port != port)
        with replay_paused(behind):
            cluster.primary().sql("update counter set n = 2")
            wait_until("the client reads the new value", 30, lambda: value(reader, "table counter") == 2)
            reader.execute("commit")
            cluster.act("stop", current.name)
            try:
                assert [value(reader, "table counter") for _ in range(5)] == [2] * 5
            finally:
                cluster.act("start", current.name)


def test_parallel_pg_dump(cluster, folder):
    """Its workers import a snapshot, which exists only on the replica that exported it."""
    for number in range(3):
        cluster.primary().sql(f"create table dumped{number} as select 'row of table {number}' as line")
    wait_replayed(cluster.replicas(), "select count(*) from dumped2", "1")
    wait_both_replicas_are_used(cluster)
    for attempt in range(3):
        dump = subprocess.run([f"{BIN}/pg_dump", "-Fd", "-j3", "-f", f"{folder}/{attempt}", cluster.pooled("postgres_ro").conninfo()],
                              capture_output=True, text=True, timeout=60)
        assert dump.returncode == 0, dump.stderr
        script = subprocess.run([f"{BIN}/pg_restore", "-f", "-", f"{folder}/{attempt}"], capture_output=True, text=True, check=True).stdout
        assert all(f"row of table {number}" in script for number in range(3))


def test_name_is_read_only_when_it_leads_to_the_primary(make_cluster):
    cluster = make_cluster(nodes=1)
    cluster.up()
    cluster.primary().sql("create table written (n int)")
    attempts = [[], ["reset all"], ["discard all"], ["set default_transaction_read_only = off"], ["begin read write"],
                ["begin", "set transaction read write"]]
    accepted = []
    for preparation in attempts:
        with connect(cluster) as client:
            assert value(client, "select pg_is_in_recovery()") is False
            # A standby rejects READ WRITE with 0A000, and the write itself with 25006.
            with contextlib.suppress(psycopg.errors.ReadOnlySqlTransaction, psycopg.errors.FeatureNotSupported):
                for sql in (*preparation, "insert into written values (1)", "commit"):
                    client.execute(sql)
                accepted.append(preparation)
    assert accepted == []
    with connect(cluster, "postgres") as client:
        client.execute("insert into written values (2)")
        assert client.execute("table written").fetchall() == [(2,)]


def assert_current_reads_continue_with_a_warning(cluster):
    """The cluster has no primary, and NAME_ro has its default max_staleness."""
    def psql(database, sql):
        return subprocess.run([f"{BIN}/psql", "-XAtc", sql, cluster.pooled(database).conninfo()], capture_output=True, text=True, timeout=60, check=True)

    psql("pgbouncer", "set failover_hold_timeout = 1")
    read = psql("postgres_ro", "select pg_is_in_recovery()")
    assert read.stdout == "t\n" and "this replica may lack recent commits" in read.stderr


def test_a_client_of_the_lost_primary_does_not_hold_up_other_readers(make_cluster):
    cluster = make_cluster()
    cluster.up()
    configure(cluster, "ttl=60")
    lock = f"/service/{cluster.name}/leader"
    create_counter(cluster)
    primary, (lost, survivor) = cluster.primary(), cluster.replicas()
    with reader_of(cluster, survivor) as reader, contextlib.closing(connect(cluster)) as stranded:
        with replay_paused(survivor):
            cluster.act("kill", lost.name)
            primary.sql("update counter set n = 2")
            stranded.execute("set pgdba.max_staleness = 0")
            assert value(stranded, "select inet_server_port()") == primary.port
            stranded.execute("set pgdba.max_staleness = '1h'")
            cluster.act("kill", primary.name)
        stranded.pgconn.send_query(b"table counter")
        for expected in (lock, ""):
            for _ in range(15):
                assert value(reader, "select inet_server_port() from pg_sleep(0.1)") == survivor.port
            with connect(cluster) as newcomer:
                assert value(newcomer, "select inet_server_port()") == survivor.port
            assert cluster.etcdctl("get", "--keys-only", lock).strip() == expected
            cluster.etcdctl("del", lock)
    assert_current_reads_continue_with_a_warning(cluster)
