"""Backups under settings and faults that once broke them silently."""
import glob
import os

from harness.backups import Restored, backup, enable, gaps, listed, repository, wait_status
from harness.waiting import wait_until

SWITCH = "select txid_current(), pg_switch_wal()"


def test_limits_overrides_queue_and_damage(make_cluster):
    cluster = make_cluster(nodes=1)
    cluster.up()
    primary = cluster.primary()
    primary.sql("create table t as select generate_series(1, 2000) as id")
    primary.sql("vacuum freeze t")
    primary.sql("alter role postgres set idle_session_timeout = '300ms'")
    primary.sql("alter role postgres set default_transaction_read_only = on")
    first = enable(cluster, "--keep", "1", "--max-unarchived-wal", "64MB")["label"]

    primary.sql("alter system set archive_command = '/bin/true'")
    primary.sql("select pg_reload_conf()")
    primary.sql(SWITCH)
    wait_status(cluster, "was undone")
    backup(cluster, "drill")
    assert not gaps(cluster)

    with open(f"{primary.data}/" + primary.sql("select pg_relation_filepath('t')")[0], "r+b") as file:
        file.seek(12000)
        file.write(b"garbage!")
    assert "is damaged" in backup(cluster, "--full", code=None).err
    assert "is damaged" in cluster.run("status", code=None).out
    assert [one["label"] for one in listed(cluster)["backups"] if not one["damaged"]] == [first]
    assert "is damaged" in cluster.run("restore", "--to", "latest", "--dry-run", seconds=200).out
    assert "is damaged" not in cluster.run("restore", "--to", "latest", "--backup", first, "--dry-run", seconds=200).out
    with Restored(cluster, "--to", "latest") as restored:
        assert "the restored data has pages with invalid checksums" in restored.result.err

    os.rename(repository(cluster), repository(cluster) + ".away")
    for _ in range(8):
        primary.sql(SWITCH, 30)
    wait_status(cluster, "were discarded")
    wait_until("the queue is within its limit", 30, lambda: len(glob.glob(f"{primary.data}/pg_wal/archive_status/{'?' * 24}.ready")) <= 4)
