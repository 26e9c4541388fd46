"""The tags replicatefrom, nostream and clonefrom (docs/tags.md)."""
import os
import pathlib

import pytest
import yaml

from harness import archive
from harness.commands import configure, log, pgdba, warnings
from harness.replication import mark, replicates, slots, wait_synchronous
from harness.rest import members, patch, post_switchover, tag
from harness.servers import http
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(450)


def slot_of(node):
    return node.name.replace("-", "_")


def wait_source(node, source):
    query = "select max(sender_port) from pg_stat_wal_receiver where status = 'streaming'"
    wait_until(f"{node.name} streams from {source.name}", 90, lambda: node.sql(query)[0] == str(source.port), every=0.2)


def wait_problems(cluster, text=None):
    def reported():
        problems = cluster.status(code=None)["problems"]
        assert text in " ".join(problems) if text else not problems, problems
        return True
    wait_until(f"status reports {text or 'no problem'}", 60, reported, every=0.5)


def cascade(cluster):
    primary, (relay, leaf) = cluster.primary(), cluster.replicas()
    tag(leaf, replicatefrom=relay.name)
    wait_source(leaf, relay)
    return primary, relay, leaf


@pytest.mark.parametrize("fault, repair, slots_ttl", [("kill", "start", 1800), ("stop", "start", 0), ("freeze", "thaw", 1800)])
def test_a_cascade_bypasses_its_relay_and_returns(fresh, fault, repair, slots_ttl):
    patch(fresh, {"member_slots_ttl": slots_ttl, "synchronous_mode_strict": fault == "freeze"})
    primary, relay, leaf = cascade(fresh)
    marker = mark(leaf)
    assert members(primary)[leaf.name]["role"] == "replica"
    replicates(primary, leaf)
    wait_problems(fresh)
    if slots_ttl:
        end = int(primary.sql("select pg_current_wal_flush_lsn() - '0/0'")[0])
        wait_until("the leader advances the unused slot", 60, lambda: slots(primary)[slot_of(leaf)] >= end)
    else:
        expected = [[slot_of(relay)], [slot_of(leaf)], []]
        wait_until("only slots in use remain", 60, lambda: [list(slots(node)) for node in (primary, relay, leaf)] == expected)
    fresh.act(fault, relay.name)
    replicates(primary, leaf)
    wait_source(leaf, primary)
    wait_until("the member is synchronous", 60, lambda: leaf.rest("/quorum")[0] == 200)
    assert f"instead of {relay.name}" in warnings(fresh)
    fresh.act(repair, relay.name)
    wait_source(leaf, relay)
    replicates(primary, leaf)
    assert os.path.exists(marker)


def test_switchover_and_failover_with_a_cascade(fresh):
    primary, relay, leaf = cascade(fresh)
    pgdba(fresh, "cluster", "reinit", leaf.name, "--yes")
    wait_source(leaf, relay)
    pgdba(fresh, "cluster", "switchover", "--candidate", leaf.name, "--yes")
    assert fresh.wait_healthy() is leaf
    post_switchover(leaf, primary)
    wait_source(leaf, relay)
    patch(fresh, {"pause": True})
    post_switchover(primary, leaf)
    patch(fresh, {"pause": None})
    fresh.wait_healthy()
    post_switchover(leaf, primary)
    wait_source(leaf, relay)
    fresh.act("kill", primary.name)
    replicates(relay, leaf)
    fresh.act("start", primary.name)
    assert fresh.wait_healthy() is relay


def test_up_keeps_the_tags(fresh):
    """These are also the tags of a removed server, which are not kept. `up` waited for the nosync member to become synchronous."""
    member, relay = fresh.replicas()
    path = pathlib.Path(member.folder, "patroni.yml")
    fresh.down()
    path.write_text(path.read_text() + "# edited\ntags: {nosync: true, nofailover: true, noloadbalance: true}\n")
    fresh.up()
    assert "# edited" not in path.read_text()
    assert yaml.safe_load(path.read_text()).get("tags") == {"nosync": True, "nofailover": True, "noloadbalance": True}
    fresh.down()
    path.write_text(yaml.safe_dump({**yaml.safe_load(path.read_text()), "tags": {"replicatefrom": relay.name}}))
    fresh.up()
    wait_source(member, relay)


def test_a_cycle_and_an_impossible_failover_are_reported(fresh):
    primary, relay, leaf = cascade(fresh)
    tag(relay, nofailover=True, failover_priority=1)
    assert "Conflicting configuration between nofailover: True and failover_priority: 1. Defaulting to nofailover: True" in log(fresh)
    wait_problems(fresh, "automatic failover is impossible")
    assert "automatic failover is impossible" in fresh.run("doctor", "--name", fresh.name, "-o", "json", code=None).out
    tag(relay, replicatefrom=leaf.name)
    fresh.wait_healthy()
    assert "cycle" in warnings(fresh)
    wait_problems(fresh)


def test_logical_slots_behind_a_relay_that_cannot_be_promoted(logical):
    patch(logical, {"synchronous_mode": False})
    primary, relay, leaf = cascade(logical)
    tag(relay, nofailover=True)
    primary.sql("create table changes (n int)")
    patch(logical, {"slots": {"app": {"type": "logical", "database": "postgres", "plugin": "test_decoding"}}})
    wait_until("the slot is copied", 90, lambda: "app" in slots(leaf), every=0.5)
    wait_source(leaf, relay)
    feedback = f"select catalog_xmin is not null from pg_replication_slots where slot_name = '{slot_of(relay)}'"
    wait_until("feedback reaches the primary", 60, lambda: primary.sql(feedback)[0] == "t", every=0.5)
    assert list(slots(relay)) == [slot_of(leaf)]
    primary.sql("insert into changes values (7)")
    replicates(primary, leaf)
    logical.act("kill", primary.name)
    replicates(leaf, relay)
    assert "n[integer]:7" in leaf.sql("select string_agg(data, ' ') from pg_logical_slot_get_changes('app', null, null)")[0]


@pytest.mark.parametrize("slots_ttl", [0, 1800])
def test_nostream_replays_the_archive(fresh, slots_ttl):
    """With member_slots_ttl: 0, such a member never accepted clients."""
    directory = os.path.join(fresh.base, "archive")
    os.mkdir(directory)
    os.chmod(directory, 0o777)
    archive.turn_on(fresh, f"cp %p {directory}/%f.new && mv {directory}/%f.new {directory}/%f", f"member_slots_ttl={slots_ttl}")
    primary, (member, other) = fresh.primary(), fresh.replicas()
    tag(member, nostream=True)
    wait_problems(fresh, "running but not streaming")
    wait_until("the cause is named", 30, lambda: "without a restore_command" in warnings(fresh), every=0.5)
    configure(fresh, f"postgresql.parameters.restore_command=cp {directory}/%f %p")
    replicates(primary, member, through_archive=True)
    wait_until("the member key has the state", 30, lambda: members(primary)[member.name]["state"] == "in archive recovery")
    metrics = member.rest("/metrics")[1].splitlines()
    assert [line[-1] for line in metrics if line.startswith(("patroni_postgres_in_archive_recovery", "pgdba_nostream"))] == ["1", "1"]
    wait_until("it has no slot", 60, lambda: not any(slot_of(member) in slots(node) for node in (primary, other)))
    wait_synchronous(fresh, other.name)
    wait_problems(fresh)
    marker = mark(member)
    post_switchover(primary, other)
    replicates(other, member, primary, through_archive=True)
    assert os.path.exists(marker)
    pgdba(fresh, "cluster", "reinit", member.name, "--yes")
    replicates(other, member, through_archive=True)
    patch(fresh, {"synchronous_mode": False})
    tag(primary, replicatefrom=member.name)
    wait_until("nothing streams from the leader", 60, lambda: other.sql("select count(*) from pg_stat_replication")[0] == "0")
    replicates(other, primary, through_archive=True)
    wait_source(primary, member)
    wait_problems(fresh, "depend on the WAL archive")
    tag(member)
    wait_source(member, other)


def test_clonefrom_and_from_leader(fresh):
    primary, (source, member) = fresh.primary(), fresh.replicas()
    tag(source, clonefrom=True)
    marker = mark(source)
    copied = os.path.join(member.data, os.path.basename(marker))

    def cloned_from_source(*options):
        pgdba(fresh, "cluster", "reinit", member.name, "--yes", *options)
        fresh.wait_healthy()
        replicates(primary, member)
        return os.path.exists(copied)

    assert cloned_from_source()
    assert not cloned_from_source("--from-leader")
    os.chmod(marker, 0)  # base backups of the replica now fail
    assert not cloned_from_source()


def test_a_cascade_in_a_standby_cluster(clusters):
    servers = clusters.site

    def wait_sender(name):
        query = "select max(sender_port) from pg_stat_wal_receiver"
        wait_until(f"b3 streams from {name}", 90, lambda: servers.sql("b3", query)[0] == str(servers.ports[name]), every=0.2)
        clusters.replicates("a1", "b3")

    clusters.create("a1")
    clusters.create("b1", "b2", "b3", standby_cluster=clusters.source("a1"))
    leaf = servers.agents["b3"]
    servers.write(leaf.path, yaml.safe_dump({**leaf.settings, "tags": {"replicatefrom": "b2"}}))
    assert http(clusters.url("b3", "reload"), "POST")[0] == 202
    wait_sender("b2")
    clusters.kill("b2")
    wait_sender("b1")
