"""Slots on real servers: members that return find their WAL or are cloned anew, and what others declared is there after a failover."""
import json
import os
import signal

from harness.commands import configure, warnings
from harness.replication import mark, slots, write_segments
from harness.waiting import stays, wait_until


def streams(node):
    return node.sql("select status from pg_stat_wal_receiver")[0] == "streaming"


def test_a_replica_that_was_stopped_finds_its_wal(cluster):
    """Its slot was dropped after 2 or 3 s, and with the next checkpoint its WAL: it never streamed again."""
    leader, (away, stays_here) = cluster.primary(), cluster.replicas()
    name = away.name.replace("-", "_")
    wait_until("both have its slot", 60, lambda: name in slots(leader) and name in slots(stays_here))
    marked = mark(away)
    cluster.act("stop", away.name)
    write_segments(leader, 12)  # more than wal_keep_size
    leader.sql("checkpoint", 30)
    stays("its slot is kept", cluster.ttl + 1, lambda: name in slots(leader) and name in slots(stays_here), every=0.5)
    cluster.act("start", away.name)
    cluster.wait_healthy()
    assert os.path.exists(marked)


def remove_its_wal(cluster, leader, away):
    marked = mark(away)
    cluster.act("stop", away.name)
    wait_until("its slot is gone", 60, lambda: away.name.replace("-", "_") not in slots(leader))
    write_segments(leader, 12)
    leader.sql("checkpoint", 30)
    cluster.act("start", away.name)
    return marked


def test_a_slow_archive_does_not_hide_that_wal_is_gone(cluster):
    leader, (away, _) = cluster.primary(), cluster.replicas()
    configure(cluster, "member_slots_ttl=0", "postgresql.parameters.restore_command=sleep 0.25; false")
    marked = remove_its_wal(cluster, leader, away)
    wait_until("it is cloned again", 120, lambda: not os.path.exists(marked), every=0.5)
    configure(cluster, "member_slots_ttl=1800", "postgresql.parameters.restore_command=null")
    cluster.wait_healthy()


def test_a_replica_whose_wal_is_gone_says_so_and_is_cloned_anew(cluster):
    """It asked for a removed segment five times a second for ever, and `status` only said that it does not stream."""
    leader, (away, _) = cluster.primary(), cluster.replicas()
    configure(cluster, "member_slots_ttl=0", "postgresql.clone_on_missing_wal=false")
    marked = remove_its_wal(cluster, leader, away)
    said = wait_until("status says why", 60, lambda: (lambda text: text if "is no longer available on" in text else None)(warnings(cluster)))
    assert f"pgdba cluster reinit {away.name}" in said
    assert os.path.exists(marked)
    configure(cluster, "member_slots_ttl=1800", "postgresql.clone_on_missing_wal=true")
    cluster.wait_healthy()
    assert not os.path.exists(marked)
    assert not warnings(cluster)


def test_declared_slots_move_with_the_primary_and_others_stay(cluster):
    """The slots of a former primary stood still and held WAL; one that somebody else had made was dropped."""
    old, new = cluster.primary(), cluster.replicas()[0]
    old.sql("select pg_create_physical_replication_slot('barman', true)")
    configure(cluster, 'slots={"backup": {"type": "physical"}}')
    wait_until("the declared slot is on every node", 60, lambda: all("backup" in slots(node) for node in cluster.nodes.values()))
    cluster.run("cluster", "switchover", "--name", cluster.name, "--candidate", new.name, "--yes")
    cluster.wait_healthy()
    assert "backup" in slots(new)
    before = slots(old)
    write_segments(new, 3)

    def follows():
        new.sql("checkpoint", 30)
        old.sql("checkpoint", 30)
        now = slots(old)
        return all(now[node.name.replace("-", "_")] > before["barman"] for node in cluster.nodes.values() if node is not old)
    wait_until("the former primary's slots follow their readers", 60, follows, every=1)
    assert slots(old)["barman"] == before["barman"]
    old.sql("select pg_drop_replication_slot('barman')")
    configure(cluster, "slots=null")
    wait_until("what is declared no more goes", 60, lambda: not any("backup" in slots(node) for node in cluster.nodes.values()))


def test_an_ignored_slot_stays_where_it_is(cluster):
    """pgdba has made both, moves the copies of one with its reader, and drops that one when it is declared no more."""
    leader, nodes = cluster.primary(), cluster.nodes.values()
    configure(cluster, 'slots={"left": {"type": "physical"}, "moved": {"type": "physical"}}')
    wait_until("every node has them", 60, lambda: all({"left", "moved"} <= set(slots(node)) for node in nodes))
    configure(cluster, 'ignore_slots=[{"name": "left", "type": "physical"}]')
    before = {node.name: slots(node) for node in nodes}
    write_segments(leader, 2)
    leader.sql("select pg_replication_slot_advance(name, pg_current_wal_lsn()) from unnest(array['left', 'moved']) name")

    def follow():
        for node in [leader, *cluster.replicas()]:
            node.sql("checkpoint", 30)
        return all(slots(node)["moved"] > before[node.name]["moved"] for node in nodes)
    wait_until("the copies of one follow", 60, follow, every=1)
    assert all(slots(node)["left"] == before[node.name]["left"] for node in cluster.replicas())

    configure(cluster, "slots=null")
    wait_until("one of them goes", 60, lambda: not any("moved" in slots(node) for node in nodes))
    assert all("left" in slots(node) for node in nodes)
    configure(cluster, "ignore_slots=null")
    wait_until("nobody ignores the other one any more", 60, lambda: not any("left" in slots(node) for node in nodes))


def test_a_slot_declared_no_more_goes_though_the_leaders_agent_was_away(cluster):
    leader, nodes = cluster.primary(), cluster.nodes.values()
    configure(cluster, 'slots={"passing": {"type": "physical"}}')
    wait_until("every node has it", 60, lambda: all("passing" in slots(node) for node in nodes))
    cluster.run("cluster", "pause", "--name", cluster.name)
    try:
        agent = leader.agent()
        agent.send(signal.SIGTERM)
        wait_until("the agent has ended", 30, lambda: not agent.alive())
        configure(cluster, "slots=null")
    finally:
        cluster.run("start", "--name", cluster.name)
        wait_until("an agent is back", 60, leader.agent)
        cluster.run("cluster", "resume", "--name", cluster.name, "--yes")
    cluster.wait_healthy()
    wait_until("it goes", 60, lambda: not any("passing" in slots(node) for node in nodes))


def test_a_declared_slot_that_cannot_be_made_is_named(cluster):
    configure(cluster, 'slots={"app": {"type": "logical", "database": "nowhere", "plugin": "test_decoding"}}')
    try:
        wait_until("status says so", 60, lambda: any("slot app" in text and "nowhere" in text for text in cluster.status(code=None)["warnings"]))
    finally:
        configure(cluster, "slots=null")


def test_a_declaration_cannot_replace_a_slot(cluster):
    """With another type, the slot was dropped with its pending changes; another plugin or database had no effect."""
    configure(cluster, 'slots={"app": {"database": "nowhere", "plugin": "pgoutput"}, "backup": {"type": "physical"}}')
    try:
        before = cluster.primary().rest("/config")
        for change in ("app.type=physical", "app.database=null", "app.database=postgres", "app.plugin=test_decoding",
                       'backup={"type": "logical", "database": "postgres", "plugin": "pgoutput"}'):
            assert "cannot be changed" in configure(cluster, f"slots.{change}", code=3).err
        assert cluster.primary().rest("/config") == before
        configure(cluster, "slots.app.failover=true", "slots.backup.cluster_type=primary")
    finally:
        configure(cluster, "slots=null")
    wait_until("the slot is dropped", 60, lambda: not any("backup" in slots(node) for node in cluster.nodes.values()))


def test_a_slot_is_ignored_by_type_database_and_plugin(logical):
    """All that an entry gives has to be so: the others have one difference each."""
    declared = {"left": {"type": "logical", "database": "postgres", "plugin": "test_decoding"},
                "plugin": {"type": "logical", "database": "postgres", "plugin": "pgoutput"},
                "database": {"type": "logical", "database": "template1", "plugin": "test_decoding"},
                "type": {"type": "physical"}}
    nodes = logical.nodes.values()
    configure(logical, f"slots={json.dumps(declared)}")
    wait_until("every node has them", 90, lambda: all(set(declared) <= set(slots(node)) for node in nodes), every=0.5)
    logical.wait_healthy()
    configure(logical, f"ignore_slots=[{json.dumps(declared['left'])}]", "slots=null")
    wait_until("the others go", 60, lambda: all(not set(declared) & set(slots(node)) - {"left"} for node in nodes))
    assert all("left" in slots(node) for node in nodes)


def test_a_declared_logical_slot_is_there_after_a_failover(logical):
    """Its reader goes on where it was, on the new primary."""
    logical.primary().sql("create table changes (n int primary key)")
    configure(logical, 'slots={"app": {"type": "logical", "database": "postgres", "plugin": "test_decoding"}}')
    wait_until("every node has it", 90, lambda: all("app" in slots(node) for node in logical.nodes.values()), every=0.5)
    logical.wait_healthy()
    old = logical.primary()
    old.sql("insert into changes values (1)")
    old.sql("select count(*) from pg_logical_slot_get_changes('app', null, null)")
    old.sql("insert into changes values (2)")
    logical.act("kill", old.name)
    new = wait_until("another one leads", 60, lambda: next((node for node in logical.primaries() if node is not old), None))
    seen = wait_until("its reader goes on", 60, lambda: new.sql("select string_agg(data, ' ') from pg_logical_slot_get_changes('app', null, null)"))
    assert "n[integer]:2" in seen[0]
    logical.act("start", old.name)
    logical.wait_healthy()
