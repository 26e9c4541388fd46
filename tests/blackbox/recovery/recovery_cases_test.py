"""The limits of transaction recovery, and the cases in which a naive recovery would give a false result."""
import contextlib
import os
import signal
import time

import pytest

from harness.lossy_cluster import lossy_cluster
from harness.processes import paused
from harness.proxy import TO_POOLER, TO_SERVER
from harness.waiting import wait_until
from harness.wire import SYNC, TERMINATE, Failed, Wire, bind, execute, parse, query

SCHEMA = """
    create table writes (key int);
    create table deferred (key int unique deferrable initially deferred);
    create function add() returns int language sql as 'insert into writes values (1) returning 1';
    create view writing as select add();
    create function locking() returns void language sql as 'select pg_advisory_xact_lock(1)';
    create function outer_locking() returns void language sql as 'select locking()';
    create function setting() returns void language plpgsql as 'begin insert into writes values (1); set work_mem = 999; end'"""
WRITE = "insert into writes values (1)"


@pytest.fixture(scope="module")
def lossy(program):
    with lossy_cluster() as lossy:
        lossy.cluster.primary().sql(f"do $$ begin {SCHEMA}; end $$", 60)
        yield lossy


@pytest.fixture
def pooler(lossy):
    lossy.cluster.primary().sql("delete from writes", 60)
    with lossy.pooler(transaction_recovery="replay", transaction_recovery_size=20000, workers=1) as pooler:
        yield pooler


@pytest.fixture
def client(pooler):
    with pooler.wire() as client:
        client.sql("select 1")
        yield client


def error_of(client, sql=None):
    with pytest.raises(Failed) as failure:
        client.sql(sql) if sql else client.finish()
    return failure.value.sqlstate


def written(lossy):
    return int(lossy.cluster.primary().sql("select count(*) from writes", 30)[0])


def console(pooler, command):
    with Wire(pooler.port, "admin", "pgbouncer") as administrator:
        return administrator.table(command)


def outcomes(pooler, database="postgres"):
    [row] = [row for row in console(pooler, "show recovery") if row["database"] == database]
    return {name: int(value) for name, value in row.items() if value.isdigit() and value != "0"}


def is_commit(message):
    return message.body.upper() == b"COMMIT\0"


def backend_that(node, event):
    return int(wait_until(f"a backend waits for {event}", 30, lambda: node.sql(f"select max(pid) from pg_stat_activity where wait_event = '{event}'")[0]))


@pytest.mark.parametrize("statement", ["select random()", "select repeat('x', 30000), random()", f"select length('{'x' * 30000}')", "copy writes to stdout"],
                         ids=["different result", "different end of a long result", "size limit", "COPY"])
def test_a_transaction_that_cannot_be_replayed_fails_like_any_other(lossy, pooler, client, statement):
    client.sql("begin; set timezone = 'Asia/Tokyo'; savepoint s")
    client.rows(parse("kept", "select 5"), SYNC)
    client.sql(WRITE)
    client.sql(statement)
    lossy.relay.disconnect()
    assert [error_of(client, sql) for sql in (WRITE, WRITE, "rollback to s")] == ["40001", "25P02", "40001"] and client.status == "E"
    client.send(query("rollback"))
    assert client.finish()[0] == ("C", b"ROLLBACK\0")
    assert client.rows(bind("kept"), execute(), SYNC) == [("5",)]
    assert client.parameters["TimeZone"] == client.value("show timezone") != "Asia/Tokyo"
    assert written(lossy) == 0 and outcomes(pooler) == {"aborted": 1}


@pytest.mark.parametrize("statement", ["select pg_advisory_lock(1)", "create temp table t ()", "declare c cursor with hold for select 1", "listen c",
                                       "begin; select pg_advisory_xact_lock(1)", "begin; select outer_locking()",
                                       "set pgdba.transaction_recovery = off; commit; prepare p as select 1"])
def test_state_that_is_never_taken_again(lossy, client, statement):
    client.sql(statement)
    client.sql("select 1")
    lossy.relay.disconnect()
    assert error_of(client) == "08006"


def test_a_table_lock_is_not_retried_and_a_rollback_needs_no_error(lossy, pooler):
    with pooler.wire("retry") as first, pooler.wire("retry") as second:
        for client in (first, second):
            client.sql("begin")
            client.sql("lock writes in share mode")
        lossy.relay.disconnect()
        wait_until("both transactions have failed", 30, lambda: outcomes(pooler) == {"aborted": 2})
        assert error_of(first, "commit") == "40001" and first.status == "I"
        assert second.sql("rollback; select 1") == [("1",)] and second.status == "I"


def test_listen_and_prepare_survive_a_switchover(lossy, pooler, client):
    client.sql("set pgdba.restore_listen = on")
    client.sql(f"""{WRITE}; listen "A ""b"; prepare p(int) as select $1 + 1, ';' -- comment""")
    lossy.cluster.run("cluster", "switchover", "--name", lossy.cluster.name, "--yes")
    assert client.sql("execute p(1)") == [("2", ";")]
    lossy.cluster.primary().sql("""notify "A ""b", 'hello'""", 30)
    assert client.until("A")[-1][1].endswith(b'A "b\0hello\0')
    assert written(lossy) == 1 and outcomes(pooler) == {"restored": 1}
    lossy.cluster.wait_healthy()


@pytest.mark.parametrize("statement", ["select * from writing", "select 1 into copied", f"begin; {WRITE}; commit", f"do 'begin {WRITE}; end'", "vacuum writes"])
def test_a_commit_without_an_id_stays_unknown(lossy, pooler, client, statement):
    lossy.relay.arm(TO_POOLER)
    assert error_of(client, statement) == "08007"
    assert written(lossy) <= 1 and outcomes(pooler) == {"unknown": 1}


def test_a_commit_that_changes_the_session_is_reported_before_the_disconnection(lossy, client):
    lossy.relay.arm(TO_POOLER, when=is_commit)
    client.sql("select setting()")
    assert error_of(client) == "08006" and written(lossy) == 1


def test_a_backend_that_may_still_commit_is_not_overtaken(lossy, pooler, client):
    console(pooler, "set failover_hold_timeout = 2")
    lossy.relay.arm(TO_SERVER, when=is_commit, keep_server=True)
    assert error_of(client, WRITE) == "08007" and written(lossy) == 0


@pytest.mark.parametrize("direction", [TO_POOLER, TO_SERVER], ids=["committed", "repeated"])
def test_a_commit_in_doubt_goes_before_the_queue(lossy, pooler, client, direction):
    """It waited behind all other clients, and received 08007 after failover_hold_timeout."""
    console(pooler, "set default_pool_size = 1")
    console(pooler, "set failover_hold_timeout = 2")
    with contextlib.ExitStack() as stack:
        others = [stack.enter_context(pooler.wire()) for _ in range(4)]
        client.sql(f"begin; {WRITE}")
        for waiting, other in enumerate(others):
            other.send(query(f"select count(*), pg_sleep({0.15 if waiting else 3}) from writes"))
            wait_until("it is queued", 20, lambda: sum(int(row["cl_waiting"]) for row in console(pooler, "show pools")) > waiting)
        lossy.relay.arm(direction, when=is_commit)
        client.sql("commit")
        assert others[-1].rows()[0][0] == "1" and written(lossy) == 1


def test_success_waits_for_the_standbys(lossy, client):
    """A backend that is terminated while it waits has committed only locally."""
    primary = lossy.cluster.primary()
    receivers = [int(replica.sql("select pid from pg_stat_wal_receiver")[0]) for replica in lossy.cluster.replicas()]
    try:
        for pid in receivers:
            os.kill(pid, signal.SIGSTOP)
        client.send(query(WRITE))
        first = backend_that(primary, "SyncRep")
        lossy.relay.disconnect()
        primary.sql(f"select pg_terminate_backend({first}, 5000)", 30)
        backend_that(primary, "SyncRep")
        client.socket.settimeout(0.3)
        with pytest.raises(TimeoutError):
            client.next()
    finally:
        for pid in receivers:
            os.kill(pid, signal.SIGCONT)
    client.socket.settimeout(30)
    assert client.finish()[0] == ("C", b"INSERT 0 1\0") and written(lossy) == 1


@pytest.mark.parametrize("lost", [False, True], ids=["connected", "connection lost"])
def test_the_success_of_a_canceled_commit_waits_for_the_standbys(lossy, client, lost):
    """PostgreSQL reports success for a commit whose wait is canceled, although only the primary has it."""
    primary = lossy.cluster.primary()
    client.sql("set client_min_messages = error")
    with contextlib.ExitStack() as stack:
        for pid in [int(replica.sql("select pid from pg_stat_wal_receiver")[0]) for replica in lossy.cluster.replicas()]:
            stack.enter_context(paused(pid))
        client.send(query(WRITE))
        backend_that(primary, "SyncRep")
        client.cancel()
        confirming = "select count(*) from pg_stat_activity where wait_event = 'SyncRep' and query like '%lo_unlink%'"
        wait_until("the pooler's own commit waits", 30, lambda: int(primary.sql(confirming)[0]))
        if lost:
            lossy.relay.disconnect()
        client.socket.settimeout(0.3)
        with pytest.raises(TimeoutError):
            client.next()
    client.socket.settimeout(30)
    assert client.finish()[0] == ("C", b"INSERT 0 1\0") and written(lossy) == 1


def test_a_second_loss_is_not_retried(lossy, client):
    lossy.relay.arm(TO_SERVER, when=is_commit, before_close=lambda: lossy.relay.arm(TO_SERVER, when=is_commit))
    assert error_of(client, WRITE) == "40001" and client.status == "I" and written(lossy) == 0


def test_a_terminated_or_canceled_statement_is_not_repeated(lossy, client):
    primary, slow = lossy.cluster.primary(), query("insert into writes select 1 from pg_sleep(20)")
    client.send(slow)
    backend_that(primary, "PgSleep")
    lossy.relay.arm(TO_POOLER, when=lambda message: message.kind == "E")
    client.cancel()
    assert error_of(client) == "57014"
    client.send(slow)
    primary.sql(f"select pg_terminate_backend({backend_that(primary, 'PgSleep')})")
    assert error_of(client) == "57P01" and written(lossy) == 0


@pytest.mark.parametrize("database", ["postgres", "postgres_ro"])
def test_only_the_statement_of_the_crashed_backend_is_not_repeated(lossy, pooler, database):
    with contextlib.ExitStack() as stack:
        by_port = {}
        while True:  # until two clients are on the same member
            culprit = stack.enter_context(pooler.wire(database=database))
            [(port, pid)] = culprit.sql("begin; select inet_server_port(), pg_backend_pid()")
            if bystander := by_port.get(port):
                break
            by_port[port] = culprit
        bystander.sql("rollback")
        bystander.sql("begin; select 1")
        for each in (culprit, bystander):
            each.send(query("select 2 from pg_sleep(1)"))
        time.sleep(0.2)
        os.kill(int(pid), signal.SIGKILL)
        with pytest.raises(Failed, match="08006 .* may have caused the crash"):
            culprit.finish()
        assert bystander.rows() == [("2",)]
    lossy.cluster.wait_healthy()


def test_results_that_arrive_with_the_last_message_of_a_backend_are_discarded(lossy, pooler):
    primary = lossy.cluster.primary()
    with pooler.wire("retry") as client:
        client.send(query("select n, pg_sleep(n) is null from generate_series(0, 1) n"))
        backend_that(primary, "PgSleep")
        os.kill(int(primary.sql("select pid from pg_stat_activity where backend_type = 'checkpointer'")[0]), signal.SIGKILL)
        assert client.rows() == [("0", "f"), ("1", "f")]
    lossy.cluster.wait_healthy()


def test_only_a_forced_switchover_interrupts_a_transaction(lossy, pooler, client):
    cluster, old = lossy.cluster, lossy.cluster.primary()
    client.sql(f"begin; {WRITE}")
    cluster.run("cluster", "switchover", "--name", cluster.name, "--yes", code=1)
    assert cluster.primary() is old
    cluster.run("cluster", "switchover", "--name", cluster.name, "--yes", "--terminate-clients")
    client.sql("commit")
    assert cluster.primary() is not old and written(lossy) == 1 and outcomes(pooler) == {"replayed": 1}
    cluster.wait_healthy()


def test_a_forced_switchover_waits_for_a_slow_pooler(lossy, pooler, client):
    cluster, old = lossy.cluster, lossy.cluster.primary()
    client.sql(f"begin; {WRITE}")
    with cluster.popen("cluster", "switchover", "--name", cluster.name, "--yes", "--terminate-clients") as switchover:
        registration = ("get", "--prefix", f"/service/{cluster.name}/pgdba/pooler/")
        wait_until("the pooler reports the open transaction", 60, lambda: "holding" in cluster.etcdctl(*registration))
        with paused(pooler.pid):
            time.sleep(2.2)  # beyond the drain timeout
        error = switchover.communicate(timeout=60)[1]
    assert switchover.returncode == 0, error
    client.sql("commit")
    assert cluster.primary() is not old and written(lossy) == 1 and outcomes(pooler) == {"replayed": 1}
    assert pooler.logged().count("holding new transactions") == 1
    cluster.wait_healthy()


def test_the_internal_block_is_invisible(lossy, pooler, client):
    client.send(query("insert into deferred values (1), (1)"))
    assert [kind for kind, _ in client.until("Z")] == ["E", "Z"] and client.status == "I"
    for statement in ("vacuum writes", "create index concurrently on deferred (key)", "begin", "set transaction isolation level serializable", "commit"):
        client.sql(statement)
    client.send(query("insert into writes select 1 from pg_sleep(0.2)"), TERMINATE)
    time.sleep(0.05)
    client.close()
    wait_until("the write of a client that did not wait", 10, lambda: written(lossy) == 1)


def test_an_invalid_mode_is_reported(client):
    client.sql("set pgdba.transaction_recovery = yes")
    client.send(query("select 1"))
    assert b"Available values: off, retry, replay." in dict(client.finish())["N"]


def test_a_role_that_cannot_log_in_does_not_wait_for_a_failover(lossy):
    """PostgreSQL uses the same SQLSTATE as for a primary that blocks clients."""
    lossy.cluster.primary().sql("create role locked nologin password 'secret'", 30)
    with lossy.pooler({"postgres": "role=primary", "locked": "dbname=postgres role=primary user=locked password=secret"}) as pooler:
        with pytest.raises(Failed, match="28000 .* is not permitted to log in"):
            pooler.wire(database="locked")
