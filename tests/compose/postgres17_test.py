"""What needs PostgreSQL 17, which the image has; or a container, where every node has a file system of its own."""
import json

from harness.waiting import wait_until
from stack import NODES, docker, pgdba

APP = {"app": {"type": "logical", "database": "postgres", "plugin": "test_decoding", "failover": True}}


def copies(stack, leader):
    """How many replicas have a copy that would survive the leader. PostgreSQL makes one when the slot has moved on."""
    stack.sql("select pg_log_standby_snapshot(), pg_replication_slot_advance('app', pg_current_wal_lsn())", port=NODES[leader][0])
    ready = "select count(*) from pg_replication_slots where slot_name = 'app' and synced and not temporary and invalidation_reason is null"
    return sum(int(stack.sql(ready, port=port)[0]) for name, (port, _) in NODES.items() if name != leader)


def test_a_failover_slot_is_on_all_nodes_and_survives_the_leader(home):
    pgdba(home, "cluster connect --name here --patroni-url http://localhost:8008 --pg-host localhost")
    pgdba(home, "cluster config set postgresql.parameters.wal_level=logical postgresql.parameters.sync_replication_slots=on "
                f"'slots={json.dumps(APP)}' --yes", environment=home.rest_environment())
    pgdba(home, "cluster restart --pending --yes", environment=home.rest_environment())
    home.wait_healthy()
    old = home.leader()
    wait_until("the leader has the slot", 30, lambda: home.sql("select count(*) from pg_replication_slots where slot_name = 'app'")[0] == "1")
    wait_until("both replicas have copies", 90, lambda: copies(home, old) == 2, every=1)
    home.sql("create table changes (n int)")
    home.sql("insert into changes values (42)")

    docker("kill", old)
    wait_until("another one leads", 60, lambda: home.leader() not in (None, old))
    seen = home.sql("select string_agg(data, ' ') from pg_logical_slot_get_changes('app', null, null)", seconds=30)
    assert "n[integer]:42" in seen[0], "its reader goes on where it was"
    home.compose("up -d")
    home.wait_healthy()
    # The old leader's own slot would be in the way of its copy.
    wait_until("both replicas have copies again", 120, lambda: copies(home, home.leader()) == 2, every=1)


def test_nobody_creates_a_tablespace_that_goes_with_the_container(home):
    docker("exec", home.leader(), "mkdir", "/tmp/more")
    done = home.sh("psql -h localhost -p 6432 -U postgres -c \"create tablespace more location '/tmp/more'\"", check=False)
    assert done.code == 1 and "Permission denied" in done.err and "pg_tblspc" in done.err, done


def test_transaction_timeout_ends_no_session_of_the_agents(home):
    """A switchover has a checkpoint before it, and a commit that has to wait after it."""
    old = home.leader()
    new = next(name for name in NODES if name != old)
    home.sql("alter role postgres set transaction_timeout = '1ms'", port=NODES[old][0])
    try:
        home.switchover(new)
    finally:
        reset = "PGOPTIONS='-c transaction_timeout=0' psql -h localhost -p {} -U postgres -c 'alter role postgres reset transaction_timeout'"
        wait_until("the leader takes writes", 60, lambda: home.sh(reset.format(NODES[home.leader()][0])))
    home.wait_healthy()
