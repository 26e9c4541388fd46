"""In strict mode, the only synchronous standby reaches etcd but no other member. It elects itself, cannot commit, and must be replaced."""
import os
import time

import pytest

from harness.node_etcd import TTL, term
from harness.node_leader import wait_for_writes
from harness.nodes import three
from harness.releases import write_load
from harness.waiting import wait_until

pytestmark = [pytest.mark.timeout(600), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]


def standby_in_state(members, state):
    query = f"select application_name from pg_stat_replication where sync_state = '{state}'"
    by_name = {server.name: server for server in members}
    return wait_until(f"one standby is {state}", 60, lambda: by_name.get(members[0].psql(query).out.strip()), every=0.5)


@pytest.mark.parametrize("verdict", ["reject with tcp reset", "drop"], ids=["rejected", "dropped"])
def test_the_other_members_resume_writes(servers, verdict):
    members = three(servers)[1:]
    primary = members[0]
    primary.pgdba("cluster", "config", "set", "synchronous_mode=on", "synchronous_mode_strict=true", "--yes")
    third, voter = standby_in_state(members, "async"), standby_in_state(members, "sync")
    wait_until("the replica lease is in force", 60, lambda: term(third).get("failure_timeout_ms"), every=0.5)
    time.sleep(TTL / 2)  # voters wait for this long after the timeout is set
    initial = term(third)["term"]
    with write_load([primary, third]) as journal:
        wait_for_writes(journal)
        voter.command("nft", f"""table ip cut {{
            chain in {{ type filter hook input priority 0; iif eth0 tcp dport {{ 5432, 8008 }} {verdict}; }}
            chain out {{ type filter hook output priority 0; oif eth0 tcp dport {{ 5432, 8008 }} {verdict}; }}
        }}""")
        wait_until("the isolated member takes the lock", 30, lambda: term(third)["term"] > initial, every=0.5)
        wait_for_writes(journal)
        current = term(third)
        assert (current["leader"], current["term"]) == (primary.name, initial + 2)
        voter.command("nft", "delete table ip cut")
        wait_until("status is OK", 120, lambda: primary.pgdba("status", "--check").out, every=0.5)
        journal.stop()
        print(f"{journal.verify().check()}, longest gap {journal.longest_gap():.2f} s")
