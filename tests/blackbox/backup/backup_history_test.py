"""Timeline history files in the archive. Without one, `restore --to latest` once returned old data and reported no gap."""
import glob
import os
import pathlib
import signal

import pytest

from harness.backups import Restored, backup, enable, gaps, now, repository, wait_status
from harness.commands import log, switch_over
from harness.waiting import stays, wait_until

pytestmark = pytest.mark.timeout(600)
SWITCH = "select txid_current(), pg_switch_wal()"


def archive_directory(cluster):
    (found,) = glob.glob(f"{repository(cluster)}/archive/*/*-1")
    return pathlib.Path(found)


def current_history(leader):
    return leader.sql("select left(pg_walfile_name(pg_current_wal_lsn()), 8)", 30)[0] + ".history"


def archive_everything(cluster):
    segment = cluster.primary().sql("select txid_current(), pg_walfile_name(pg_switch_wal())", 30)[1]
    wait_until(f"{segment} is archived", 60, lambda: list(archive_directory(cluster).glob(f"*/{segment}-*.zst")))


def next_leader(cluster):
    cluster.wait_healthy(120)
    switch_over(cluster, seconds=120, verify=False)
    return cluster.wait_healthy(120)


def test_history_file_survives_an_outage_with_a_failover(make_cluster):
    cluster = make_cluster()
    cluster.up()
    enable(cluster, "--max-unarchived-wal", "64MB")
    leader = cluster.wait_healthy(120)
    leader.sql("create table t as select 0 as id", 30)
    archive_everything(cluster)
    archive = archive_directory(cluster)

    os.rename(repository(cluster), repository(cluster) + ".away")
    cluster.act("kill", leader.name)
    leader = cluster.primary(90)
    history = current_history(leader)
    for number in range(1, 11):
        leader.sql(f"insert into t values ({number})", 60)
        leader.sql(SWITCH, 60)
    wait_status(cluster, "were discarded")
    assert os.path.exists(f"{leader.data}/pg_wal/archive_status/{history}.ready")

    os.rename(repository(cluster) + ".away", repository(cluster))
    leader.sql(SWITCH, 60)
    wait_until("the history file is archived", 120, (archive / history).exists)
    wait_until("the discarded segments are a gap", 60, lambda: gaps(cluster), every=1)
    wait_status(cluster, "is not in the archive", 90)


def test_a_member_that_crashes_right_after_its_promotion_returns(make_cluster):
    """Its last segment of the old timeline is a .partial file. The member measured too little WAL, and could not start again."""
    cluster = make_cluster()
    cluster.up()
    enable(cluster)
    old = cluster.wait_healthy(120)
    old.sql("create table t as select generate_series(1, 500000) as id", 60)
    replicas = cluster.replicas()
    servers = {node: node.processes() for node in replicas}
    cluster.act("kill", old.name)
    (winner,) = wait_until("a promotion", 90, lambda: [node for node in replicas if glob.glob(f"{node.data}/pg_wal/*.partial")], every=0.002)
    for process in servers[winner]:
        process.send(signal.SIGSTOP)
    cluster.act("kill", winner.name)
    cluster.act("start", winner.name)
    cluster.act("start", old.name)
    assert cluster.wait_healthy(120).sql("select count(*) from t", 60)[0] == "500000"
    assert "has more WAL than this member" not in log(cluster, winner.name)


def stop_wal_senders(leader, condition="true"):
    for pid in leader.sql(f"select string_agg(pid::text, ' ') from pg_stat_replication where {condition}")[0].split():
        os.kill(int(pid), signal.SIGSTOP)


def test_a_commit_that_only_a_rewound_member_has_acknowledged_survives(make_cluster):
    """pg_rewind keeps the abandoned segment if the source has a .partial file. The member reported that WAL in the election."""
    cluster = make_cluster()
    cluster.up()
    enable(cluster)
    rewound = cluster.wait_healthy(120)
    rewound.sql("create table t (id int)", 30)
    rewound.sql("checkpoint", 60)
    rewound.sql("insert into t values (1)", 30)
    stop_wal_senders(rewound)
    rewound.sql("do $$ begin set local synchronous_commit = local; create table lost as select generate_series(1, 20000); end $$", 30)
    cluster.act("kill", rewound.name)
    cluster.primary(90).sql("insert into t values (2)", 60)
    cluster.act("start", rewound.name)
    leader = cluster.wait_healthy(120)

    stop_wal_senders(leader, f"application_name <> '{rewound.name}'")
    leader.sql("insert into t values (3)", 30)
    for node in (rewound, leader):
        cluster.act("kill", node.name)
    cluster.act("start", rewound.name)
    assert cluster.primary(90).sql("select max(id) from t", 60)[0] == "3"


def test_another_partial_file_of_the_same_name_does_not_block_archiving(make_cluster):
    cluster = make_cluster()
    cluster.up()
    enable(cluster)
    old = cluster.wait_healthy(120)
    old.sql("create table t ()", 30)
    segment = old.sql("select pg_walfile_name(pg_current_wal_lsn())", 30)[0]
    (archive_directory(cluster) / segment[:16] / f"{segment}.partial-{'0' * 40}.zst").touch()
    cluster.act("kill", old.name)
    cluster.primary(90)
    # After its failures the archiver sleeps for a minute, or until the next segment is complete.
    wait_until("the partial file is skipped", 60, lambda: f"skipped {segment}.partial" in log(cluster))
    archive_everything(cluster)


def test_the_restore_test_passes_a_timeline_number_without_a_history_file(make_cluster):
    cluster = make_cluster(nodes=2)
    cluster.up()
    enable(cluster)
    skipped = current_history(next_leader(cluster))
    next_leader(cluster)
    archive_everything(cluster)
    for node in cluster.nodes.values():  # or the leader would archive it again
        pathlib.Path(node.data, "pg_wal", skipped).unlink()
    (archive_directory(cluster) / skipped).unlink()
    assert "contains the latest archived commit" in backup(cluster, "drill").err


def test_missing_history_file_is_a_gap_until_the_leader_archives_it(make_cluster):
    cluster = make_cluster(nodes=2)
    cluster.up()
    enable(cluster)
    cluster.primary().sql("create table t as select 1 as id", 30)
    archive_everything(cluster)
    next_leader(cluster).sql("insert into t values (2)", 30)
    history = current_history(cluster.primary())
    on_that_timeline = now(cluster)
    archive_everything(cluster)
    archive = archive_directory(cluster)

    # Segments are stored in subdirectories, so only history files cannot be archived.
    def lose_history():
        (archive / history).unlink()
        archive.chmod(0o550)

    lose_history()
    assert gaps(cluster) == [history]
    wait_status(cluster, f"{history} is not in the archive", 90)
    with Restored(cluster, "--to", "latest", code=6) as restored:
        assert f"the archive lacks {history}" in restored.result.err
        assert restored.sql("select count(*) from t")[0] == "1"

    archive.chmod(0o750)
    wait_until("the leader has archived the history file", 90, lambda: not gaps(cluster), every=1)

    # A later history file contains the earlier ones.
    next_leader(cluster).sql("insert into t values (3)", 30)
    archive_everything(cluster)
    lose_history()
    assert not gaps(cluster)
    with Restored(cluster, "--to", on_that_timeline) as restored:
        assert restored.sql("select count(*) from t")[0] == "2"
    assert not (archive / history).exists()
    archive.chmod(0o750)


def test_a_replica_that_was_promoted_by_hand_rejoins_although_its_timeline_is_archived(make_cluster):
    """After its rewind, every start failed with "requested timeline does not contain minimum recovery point"."""
    cluster = make_cluster()
    cluster.up()
    enable(cluster)
    leader = cluster.wait_healthy(120)
    promoted = cluster.replicas()[0]
    cluster.run("cluster", "pause", "--name", cluster.name, "--yes")
    promoted.sql("select pg_promote()", 60)
    wait_until("its history file is archived", 60, (archive_directory(cluster) / current_history(promoted)).exists)
    stays("it remains a primary for longer than a replica waits for its stream", 7, promoted.is_primary, every=1)
    leader.sql("create table t as select 1 as id", 30)
    cluster.run("cluster", "resume", "--name", cluster.name, "--yes")
    assert cluster.wait_healthy(120) is leader
    wait_until("it has the leader's row", 30, lambda: promoted.sql("table t") == ("1",))
