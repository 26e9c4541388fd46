"""`pgdba import` with failovers, restarts of the source, and commands that are killed."""
import contextlib
import signal

import pytest

from harness.imports import ORDER, Application, assert_equal_tables, cluster_session, create_accounts, cut_over, in_cluster, run_import, running_import
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(1100)


def fail_over(cluster):
    former = cluster.primary()
    cluster.act("kill", former.name)
    wait_until("another primary", 60, lambda: cluster.primary() is not former)
    cluster.act("start", former.name)


def wait_until_copying(cluster, name):
    wait_until("a table is partly copied", 120, lambda: in_cluster(
        cluster, name, "select 1 from pg_subscription_rel where srsubstate = 'd' and pg_relation_size(srrelid) > 1e6"), every=0.01)


def finish_and_compare(cluster, source, name, tables, application):
    """Equal checksums while nothing writes; then a cutover under writes, which loses none."""
    application.stopping.set()
    application.thread.join()
    count = source.sql(name, "select count(*) from orders")
    wait_until("the last order is replicated", 120, lambda: in_cluster(cluster, name, "select count(*) from orders") == count)
    assert_equal_tables(cluster, source, name, tables)
    with Application(cluster, source, name, ORDER) as moving:
        moving.wait_for_write(source.port)
        cut_over(cluster, name, seconds=600)
        moving.wait_for_write(cluster.pooler_port)
    print(f"write pause: {moving.pause():.2f} s")
    assert application.ids() | moving.ids() <= {row[0] for row in in_cluster(cluster, name, "select id from orders")}
    assert in_cluster(cluster, name, "select sum(balance - id % 1000) = (select count(*) from orders) from accounts0") == [(True,)]
    assert source.remains(name) == []


@pytest.mark.parametrize("megabytes", [100, 2048])
def test_a_failover_during_the_copy(fresh, source, megabytes):
    name = f"failover{megabytes}"
    tables = create_accounts(source, name, 4, megabytes * 1050)
    with Application(fresh, source, name, ORDER) as application:
        with running_import(fresh, source, "start", source.url(name), "--app", name) as process:
            wait_until_copying(fresh, name)
            fail_over(fresh)
            errors = process.communicate(timeout=900)[1]
            print(errors)
            assert process.returncode == 0 and "waiting:" in errors
        finish_and_compare(fresh, source, name, tables, application)
    fresh.run("down", "--name", fresh.name, "--purge", "--yes", seconds=300)  # the fixture would allow too little time for this much data


def test_the_copy_continues_after_a_killed_command_and_a_crash_of_the_source(cluster, source):
    tables = create_accounts(source, "crash", 3, 80000)
    start = ("start", source.url("crash"), "--app", "crash")
    with running_import(cluster, source, *start):
        wait_until("the database exists", 60, lambda: in_cluster(cluster, "crash", "select 1"), every=0.01)
    with Application(cluster, source, "crash", ORDER) as application:
        with running_import(cluster, source, *start):
            wait_until_copying(cluster, "crash")
        source.control("restart", "immediate")
        run_import(cluster, "start", "--app", "crash", password="")
        finish_and_compare(cluster, source, "crash", tables, application)


def test_a_table_whose_slot_is_lost_is_copied_again(cluster, source):
    """The state that a failover leaves between a worker's dropping of its slot and its commit."""
    tables = create_accounts(source, "lost", 1, 100)
    run_import(cluster, "start", source.url("lost"), "--app", "lost")
    in_cluster(cluster, "lost", "update pg_subscription_rel set srsubstate = 'f' where srrelid = 'accounts0'::regclass; delete from accounts0 where id = 1; "
               "insert into pg_replication_origin select 77, format('pg_%s_%s', srsubid, srrelid) from pg_subscription_rel where srsubstate = 'f'")
    in_cluster(cluster, "postgres", """update pgdba_import.imports set record = record || '{"phase": "copying"}' where app = 'lost'""")
    assert "copied again" in run_import(cluster, "start", "--app", "lost").err
    cut_over(cluster, "lost")
    assert_equal_tables(cluster, source, "lost", tables)


@contextlib.contextmanager
def cutover_held_in_pause(cluster, source, name, *options):
    """The table `held` is copied during the pause, and a lock in the cluster blocks that."""
    with contextlib.closing(cluster_session(cluster, name)) as session:
        session.execute("begin; lock table held in share mode")
        with running_import(cluster, source, "cutover", "--app", name, "--yes", "--observe", 0, *options) as process:
            wait_until("the copy waits", 60, lambda: in_cluster(cluster, name, "select 1 from pg_locks where relation = 'held'::regclass and not granted"))
            assert not source.is_writable(name)
            yield process


def test_a_cutover_that_fails_in_the_pause_returns_to_the_source(cluster, source):
    create_accounts(source, "back", 1, 100)
    source.sql("back", "create table held as select 1", user="back")
    run_import(cluster, "start", source.url("back"), "--app", "back", "--keyless", "copy")
    with Application(cluster, source, "back", ORDER) as application:
        for options, fault, reason in [(("--max-pause", 5), lambda _: None, "exceeded --max-pause"),
                                       ((), lambda process: process.send_signal(signal.SIGINT), "interrupted"),
                                       ((), lambda _: fail_over(cluster), "remains on the source")]:
            with cutover_held_in_pause(cluster, source, "back", *options) as process:
                fault(process)
                assert reason in process.communicate(timeout=120)[1] and process.returncode != 0
            application.wait_for_write(source.port)
        with cutover_held_in_pause(cluster, source, "back") as process:
            process.kill()
        assert "writes are paused" in run_import(cluster, "status", "--app", "back", code=1).json()["problems"][-1]
        cut_over(cluster, "back")
        application.wait_for_write(cluster.pooler_port)
    assert application.ids() <= {row[0] for row in in_cluster(cluster, "back", "select id from orders")}
    assert source.remains("back") == []


def test_abort_ends_the_pause_of_a_killed_cutover(cluster, source):
    source.create("given_up", "create table held as select 1")
    run_import(cluster, "start", source.url("given_up"), "--app", "given_up", "--keyless", "copy")
    with cutover_held_in_pause(cluster, source, "given_up") as process:
        process.kill()
    run_import(cluster, "abort", "--app", "given_up", "--yes", password="")
    assert (source.remains("given_up"), source.is_writable("given_up")) == ([], True)
