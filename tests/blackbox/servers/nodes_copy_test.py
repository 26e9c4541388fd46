"""A cloned server (docs/copies.md): the files of a member on a machine with another address."""
import contextlib
import os
import pathlib
import re
import shutil
import subprocess
import tempfile

import pytest

from harness.lan import Server
from harness.manual import manual
from harness.node_etcd import etcdctl, member_ids
from harness.node_leader import leader_first
from harness.nodes import CONFIG_DIR, STATE, listed, running_three, shell, write
from harness.releases import wait_healthy
from harness.waiting import wait_until

pytestmark = [pytest.mark.timeout(1200), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]


@pytest.fixture(scope="module")
def db(program):
    with running_three() as servers, tempfile.TemporaryDirectory(dir=os.path.dirname(servers[0].base)) as repository:
        shutil.chown(repository, "postgres")
        servers[0].pgdba("backup", "enable", "--repo", repository, "--yes", seconds=300)
        servers[0].psql("create subscription feed connection 'host=127.0.0.1 port=1' publication p with (connect = false)")
        servers[0].psql("alter subscription feed enable")
        servers[0].psql("create table kept as select 42 as id")
        for server in servers:
            server.repository = pathlib.Path(repository)
        yield servers


@contextlib.contextmanager
def clone_of(original, other, number):
    """The disk is copied while the original is powered off. The original then runs again."""
    with contextlib.closing(Server(original.switch, number)) as clone:
        original.power_off()
        subprocess.run(["cp", "-a", f"{original.base}/lib/pgdba", f"{clone.base}/lib"], check=True)
        clone.command("cp", "-a", f"{original.base}/etc/pgdba", "/etc")
        clone.command("hostname", original.name)
        original.boot()
        original.pgdba("node", "start", "--timeout", 150, seconds=200)
        wait_healthy(other)
        yield clone


def membership(server):
    members = etcdctl(server, "member", "list").out.splitlines()
    return sorted(members), etcdctl(server, "get", "--prefix", "/pgdba/prod/servers/").out


def advice(text):
    """The arguments of each command in a message."""
    return [found.split() for found in re.findall(r"sudo \S*pgdba (node .*?)(?:   |\)|$)", text, re.M)]


def test_a_copy_is_refused_and_joins_as_a_new_server(db):
    """`node start` advised `node set-address`, which replaced the original in the member list."""
    leader, _, original = leader_first(db)
    with clone_of(original, leader, 4) as clone:
        before = membership(leader)
        for command in ("psql -- -c VACUUM", "cluster config set ttl=33 --yes", "node rebuild-etcd --yes", "node start", "node set-address --yes",
                        "node leave --yes", "node recover --yes"):
            refusal = clone.pgdba(*command.split(), code=3).err
            assert f"a copy of {original.name}, which is running at {original.address}" in refusal
        assert shell(clone, "ss -Hltn") == ""
        reset = clone.pgdba(*advice(refusal)[0], "--yes").err
        assert membership(leader) == before and "--name NEW_NAME" in reset
        line = leader.pgdba(*advice(reset)[0]).out
        clone.pgdba(*advice(line)[0], "--name", "db4", seconds=200)
        assert {name: entry["address"] for name, entry in listed(leader).items()} == {server.name: server.address for server in (*db, clone)}
        clone.pgdba("node", "leave", "--yes", seconds=200)
    assert membership(leader) == before


def test_a_copy_of_the_primary_becomes_a_separate_cluster(db):
    original, other, _ = leader_first(db)
    with clone_of(original, other, 5) as clone:
        before = membership(other)
        separate = advice(clone.pgdba("node", "start", code=3).err)[1]
        assert [word for word in separate if word not in ("--cluster", "prod")] == manual("sudo pgdba node reset --separate").split()[2:]
        assert "--yes" in clone.pgdba(*separate, code=3).err
        clone.pgdba(*separate, "--dry-run")
        shell(clone, f"test -e {STATE}/data/standby.signal")
        create, = advice(clone.pgdba(*separate, "--yes", seconds=200).err)
        assert shell(clone, "find /etc/pgdba /var/lib/pgdba -name '*.key' -o -name pgbackrest.conf -o -name 'pgpass*'") == ""
        clone.pgdba(*create, "--yes", "--timeout", 150, seconds=200)

        def sql(statement):
            return clone.pgdba("psql", "--", "-Atqc", statement).out.strip()

        sql("insert into kept values (43)")
        assert sql("select sum(id), current_setting('archive_mode'), (select subenabled from pg_subscription) from kept") == "85|off|f"
        assert str(original.repository) not in clone.pgdba("cluster", "config", "show").out
        assert other.psql("select sum(id) from kept").out == "42\n" and membership(other) == before


def test_a_copy_does_not_start_at_boot_or_replace_an_original_that_it_cannot_reach(db):
    """Its agent took the member key as soon as the original's agent was down."""
    leader, _, original = leader_first(db)
    with clone_of(original, leader, 6) as clone:
        before, members = membership(leader), member_ids(leader)
        clone.pgdba("start", "--no-wait", code=None)
        for service in ("agent", "pooler", "keeper"):
            wait_until(f"the {service} refuses", 90, lambda: shell(clone, f"grep 'not starting: this machine is a copy' {STATE}/log/{service}.log"), every=1)
        original.pgdba("stop", "agent")
        clone.command("nft", "add table ip cut; add chain ip cut out { type filter hook output priority 0; }; "
                             f"add rule ip cut out ip daddr {original.address} drop")
        wait_until("the agent refuses", 120, lambda: shell(clone, f"grep 'not starting: .* no longer has the address' {STATE}/log/agent.log"), every=1)
        assert etcdctl(leader, "get", f"/service/prod/members/{original.name}").out == "" and shell(clone, "ss -Hltn") == ""
        assert "stays a member" in clone.pgdba(*advice(clone.pgdba("node", "start", code=1).err)[1], "--dry-run").err
        original.pgdba("start", "agent", seconds=200)
        for command in ("set-address", "leave"):
            assert "still registered in etcd" in clone.pgdba("node", command, "--yes", "--timeout", 3, code=3, seconds=120).err
        assert (membership(leader), member_ids(leader)) == (before, members)
        assert original.address in shell(clone, f"cat {CONFIG_DIR}/patroni.yml") and clone.address not in shell(clone, f"cat {CONFIG_DIR}/node.json")
    write(leader)
