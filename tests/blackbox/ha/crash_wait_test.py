"""The wait of pooler clients when only PostgreSQL crashes."""
from harness.commands import configure
from harness.observation import leader_lease
from harness.timing import record_time
from harness.traffic import RECOVERY, traffic
from harness.waiting import wait_until


def test_writes_resume_without_waiting_for_a_lease_or_a_poll(cluster):
    """Both intervals are longer than the deadline for the next write."""
    ttl = 10 * RECOVERY
    configure(cluster, f"ttl={ttl}", f"loop_wait={3 * RECOVERY}")
    wait_until("the leader has a longer lease", 60, lambda: f"TTL({ttl}s)" in cluster.etcdctl("lease", "timetolive", leader_lease(cluster)))
    with traffic(cluster, "postmaster killed", probe=False, writers=4) as journal:
        assert cluster.primary().postmaster().kill()
        journal.settle()
    record_time("up.client_wait_after_postmaster_crash", journal.longest_wait())
    assert (journal.errors(), journal.refusals) == ([], 0)
