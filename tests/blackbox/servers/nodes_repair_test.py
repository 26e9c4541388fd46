"""Lost etcd data, replaced disks, new addresses and removed servers. Most tests share one cluster and leave it healthy."""
import contextlib
import os
import pathlib

import pytest

from harness.booted import Booted, install_package
from harness.lan import Switch
from harness.manual import manual
from harness.node_etcd import etcd_status, etcd_suspended, etcdctl, leads_etcd, member_ids
from harness.node_leader import leader_first
from harness.nodes import CONFIG_DIR, STATE, create, join, listed, running_three, shell, three, votes, write
from harness.releases import Servers, wait_healthy
from harness.waiting import stays, wait_until

pytestmark = [pytest.mark.timeout(1200), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]
DAMAGE = f"for file in {STATE}/etcd/member/wal/*.wal; do echo this is damaged > $file; done"


def run(server, line, *options, code=0):
    return server.pgdba(*line.split()[2:], *options, seconds=300, code=code)


def start(server):
    return run(server, manual("sudo pgdba node start"), "--timeout", 150)


def assert_three_voters(server):
    assert server.pgdba("node", "list", "-o", "json").json()["etcd_quorum"]["failures_tolerated"] == 1


def wait_replaced(server, witness, before):
    wait_until(f"{server.name} has a new etcd member", 150, lambda: member_ids(witness)[server.name] != before[server.name], every=1)
    wait_healthy(witness)
    assert_three_voters(witness)
    assert member_ids(server) == {**before, server.name: member_ids(witness)[server.name]}


def change_address(server):
    subnet, host = server.address.rsplit(".", 1)
    server.address = f"{subnet}.{int(host) + 20}"
    shell(server, f"ip address flush dev eth0; ip address add {server.address}/24 dev eth0")


@pytest.fixture(scope="class")
def shared(program):
    with running_three() as db:
        db[0].psql("create table kept as select 42 as id")
        yield db


@pytest.fixture
def db(shared):
    yield shared
    for server in shared:
        for name in ("keeper", "agent"):
            for log in pathlib.Path(server.base).glob(f"lib/pgdba/prod/log/{name}.log"):
                print(f"--- {server.name} {name}", *log.read_text().splitlines()[-15:], sep="\n")


class TestThreeServers:
    @pytest.fixture(autouse=True)
    def healthy(self, db):
        wait_healthy(db[0])
        assert db[0].psql("select id from kept").out == "42\n"

    @pytest.mark.parametrize("index, fault", [(0, f"rm -r {STATE}/etcd"), (1, f"rm -r {STATE}/etcd/*"), (2, DAMAGE)], ids=["missing", "emptied", "damaged"])
    def test_a_member_without_usable_data_is_replaced(self, db, index, fault):
        """The first server created a second etcd cluster, and the members of the others restarted forever."""
        server, witness = db[index], db[index - 1]
        before = member_ids(witness)
        assert "initial-cluster-state: existing" in shell(server, f"cat {CONFIG_DIR}/etcd.yml")
        server.pgdba("stop", "etcd")
        shell(server, f"{fault}; echo 'quota-backend-bytes: 1073741824' >> {CONFIG_DIR}/etcd.yml")
        server.pgdba("start", "etcd", "--timeout", 1, code=None)
        wait_replaced(server, witness, before)
        shell(server, f"grep quota-backend-bytes {CONFIG_DIR}/etcd.yml")
        if fault == DAMAGE:
            assert shell(server, f"cat {STATE}/etcd.before-*/member/wal/*.wal") == "this is damaged\n"

    def test_a_member_that_fails_for_another_reason_is_kept(self, db):
        """`node start` reported success while etcd restarted in a loop."""
        before = member_ids(db[0])
        db[1].pgdba("stop", "etcd")
        shell(db[1], f"echo 'election-timeout: 1' >> {CONFIG_DIR}/etcd.yml")
        assert "etcd on this server" in db[1].pgdba("node", "start", "--timeout", 5, code=4).err
        wait_until("a trial start", 90, lambda: shell(db[1], f"grep 'also fails with an empty data directory' {STATE}/log/keeper.log"), every=1)
        shell(db[1], f"sed -i /election-timeout/d {CONFIG_DIR}/etcd.yml")
        start(db[1])
        assert member_ids(db[0]) == before

    @pytest.mark.parametrize("fault", ["rm -r /var/lib/pgdba", f"rm -r {STATE}; mkdir -p {STATE}/lost+found", f"chown -R root: {STATE}"],
                             ids=["missing", "empty", "copied"])
    def test_start_after_a_replaced_disk(self, db, fault):
        """`node start` failed with "cannot create"."""
        server = db[0]
        server.power_off()
        server.boot()
        shell(server, fault)
        start(server)
        assert_three_voters(db[1])
        assert listed(db[1])[server.name]["postgresql"] in ("primary", "streaming")

    @pytest.mark.parametrize("count", [2, 3])
    def test_rebuild_after_most_members_lost_their_data(self, db, count):
        """The manual's procedure ended with one member."""
        rebuild = manual("sudo pgdba node rebuild-etcd")
        assert "etcd has a quorum" in run(db[1], rebuild, "--yes", code=3).err
        for server in db[:count]:
            server.pgdba("stop", "etcd")
        assert "could regain its quorum" in run(db[1], rebuild, "--yes", code=3).err
        for server in db[:count]:
            shell(server, f"rm -r {STATE}/etcd")
            if count == 3:
                server.power_off()
                server.boot()
        for server in db[:count]:
            assert "pgdba node rebuild-etcd --cluster prod" in run(server, manual("sudo pgdba node start --timeout 5"), code=4).err
        assert "--yes" in run(db[1], rebuild, code=3).err
        run(db[1], rebuild, "--yes")
        assert_three_voters(db[0])
        for server in db:
            write(server)

    @pytest.mark.parametrize("delete", [True, False], ids=["delete", "keep"])
    def test_a_removed_server_is_not_synchronous_and_joins_after_a_reset(self, db, delete):
        """It became a synchronous standby again when it returned."""
        leader, _, server = leader_first(db)
        reset = manual("sudo pgdba node reset --delete-data") if delete else manual("sudo pgdba node reset")

        def asynchronous():
            return server.name not in leader.psql("show synchronous_standby_names").out

        for member in (leader, server):
            assert "is still a member" in run(member, reset, "--yes", code=3).err
        server.unplug()
        assert "could not verify" in run(server, reset, "--yes", code=3).err
        replaced = leader.pgdba("node", "replace", server.name, "--yes", seconds=200)
        assert "is not in the synchronous set" in replaced.err
        server.plug()
        assert "pgdba node reset" in server.pgdba("node", "start", code=1, seconds=120).err
        wait_until("the tags", 60, lambda: "nosync" in etcdctl(leader, "get", f"/service/prod/members/{server.name}").out and asynchronous(), every=0.5)
        stays("the server stays outside", 8, lambda: asynchronous() and len(member_ids(leader)) == 2, every=1)
        assert "--yes" in run(server, reset, code=3).err
        run(server, reset, "--yes")
        assert shell(server, "ss -Hltn") == ""
        assert bool(shell(server, "find /var/lib/pgdba /etc/pgdba -name PG_VERSION -o -name server.key")) != delete
        join(server, replaced.out.split()[-1])
        assert_three_voters(leader)

    @pytest.mark.parametrize("index", [1, 0], ids=["replica", "leader"])
    def test_a_new_address_is_adopted(self, db, index):
        """etcd restarted in a loop, and `node replace` removed the server although it was still replicating."""
        ordered = leader_first(db)
        server, other = ordered[index], ordered[2]
        command = manual("sudo pgdba node set-address")
        data_file = f"stat -c '%i %y' {STATE}/data/PG_VERSION"
        before, members = shell(server, data_file), member_ids(other)
        change_address(server)
        assert "pgdba node set-address --cluster prod" in server.pgdba("node", "start", "--timeout", 1, code=1).err
        assert "no longer has the address" in server.pgdba("node", "status").err
        if index:
            assert "still registered" in other.pgdba("node", "replace", server.name, "--yes", "--timeout", 12, code=3).err
        run(server, command, "--address", other.address, "--yes", code=2)
        assert "--yes" in run(server, command, code=3).err
        run(server, command, "--yes")
        assert member_ids(server) == members and (not index or shell(server, data_file) == before)
        for name in ("node.json", "patroni.yml", "pooler.ini"):
            wait_until(f"{name} has the new address", 60, lambda: server.address in shell(other, f"cat {CONFIG_DIR}/{name}"), every=0.5)
        assert_three_voters(other)
        discovered = f"grep 'discovered an etcd member endpoint=https://{server.address}:' {STATE}/log/agent.log"
        wait_until("the running agent uses the new etcd address", 120, lambda: shell(other, discovered), every=1)


def revision(server):
    return etcd_status(server)["header"]["revision"]


def move_etcd_leader(db):
    leader = next(server for server in db if leads_etcd(server))
    etcdctl(leader, "move-leader", format(member_ids(leader)[db[db.index(leader) - 1].name], "x"))


def commit_entries(server, count, value):
    shell(server, f"curl -sSf --cacert {CONFIG_DIR}/ca.crt --cert {CONFIG_DIR}/server.crt --key {CONFIG_DIR}/server.key "
          f"""-d '{{"key": "dGVzdA==", "value": "{value}"}}' 'https://{server.address}:2379/v3/kv/put?[1-{count}]' """)


@pytest.mark.parametrize("case", ["ahead", "overtaken", "elected"])
def test_a_member_that_diverged_from_a_restored_majority_is_replaced(servers, case):
    """It logged "failed to publish local member" forever."""
    db = db1, db2, db3 = three(servers)[1:]
    before = member_ids(db1)
    with etcd_suspended(db):
        for server in (db1, db2):
            shell(server, f"cp -a {STATE}/etcd /var/lib/etcd.copy")
    if case == "elected":
        term = etcd_status(db3)["raftTerm"] + 6
        wait_until("a later term", 90, lambda: move_etcd_leader(db) or etcd_status(db3)["raftTerm"] >= term)
    commit_entries(db3, 400, "bG9zdA==")
    lost = revision(db3)
    for server in db:
        server.power_off()
        server.boot()
    for server in (db1, db2):
        shell(server, f"rm -r {STATE}/etcd; mv /var/lib/etcd.copy {STATE}/etcd")
        server.pgdba("node", "start", "--timeout", 1, code=None)
    wait_until("a quorum", 60, lambda: etcdctl(db1, "put", "test", "kept"), every=1)
    if case == "overtaken":
        commit_entries(db1, 600, "a2VwdA==")
    assert (revision(db1) > lost) == (case == "overtaken")
    if case == "ahead":  # without their keepers, only the commit index proves it
        for server in (db1, db2):
            server.pgdba("stop", "keeper")
    if case == "elected":  # db3 rejects db1, whose log has an earlier term
        db2.pgdba("stop", "etcd")
    db3.pgdba("node", "start", "--timeout", 1, code=None)
    if case == "elected":
        wait_until("db3 leads etcd", 60, lambda: etcd_status(db1)["leader"] == before["db3"], every=0.5)
        db2.pgdba("start", "etcd", "--timeout", 1, code=None)
    wait_until("db3 has a new etcd member", 150, lambda: member_ids(db1).get("db3", before["db3"]) != before["db3"], every=1)
    for server in db:
        start(server)
    wait_replaced(db3, db1, before)
    assert etcdctl(db3, "get", "test").out == etcdctl(db1, "get", "test").out
    shell(db3, f"grep -q lost {STATE}/etcd.before-*/member/wal/*.wal; grep 'has diverged' {STATE}/log/keeper.log")


def test_recover_ranks_the_former_leader_that_waits_for_its_voters(servers):
    """It showed "no position" for the intact former leader, and promoted a replica that had less WAL."""
    leader, replica, missing = leader_first(three(servers)[1:])
    wait_until("two voters", 60, lambda: leader.psql("select count(*) from pg_stat_replication where sync_state = 'quorum'").out == "2\n")
    shell(replica, "kill -STOP $(pgrep -f '^postgres: .*walreceiver')")
    leader.psql("insert into t values (7)")
    for server in (leader, missing):  # neither the leader nor the voters can change while the servers lose power
        shell(server, "kill -STOP $(pidof etcd)")
    for server in (leader, missing, replica):
        server.power_off()
    for server in (leader, replica):
        server.boot()
        server.pgdba("node", "start", "--timeout", 1, code=None)
    wait_until("the former leader waits", 90, lambda: "voters confirm" in leader.pgdba("status", code=None).out, every=1)
    done = leader.pgdba("cluster", "recover", "--yes", seconds=150)
    assert f"{leader.name} will become the leader. Writes stored only on {missing.name} will be lost" in done.out + done.err
    assert leader.psql("table t").out == "7\n"


def test_new_addresses_with_one_two_and_four_servers(servers):
    db1, db2, db3, db4 = servers(4)

    def move(server):
        change_address(server)
        server.pgdba("node", "set-address", "--yes", seconds=300)

    def add(server):
        join(server, db1.pgdba("node", "token").out.split()[-1])

    create(db1)
    move(db1)
    add(db2)
    move(db1)  # the only voter
    wait_until("db2 has the new address", 90, lambda: db1.address in shell(db2, f"cat {CONFIG_DIR}/node.json"), every=1)
    start(db2)
    add(db3)
    add(db4)
    move(db4)  # a learner without the CA key
    db2.pgdba("stop", "etcd")
    shell(db2, f"rm -r {STATE}/etcd")
    start(db2)
    assert votes(db1) == ["voter", "learner", "voter", "voter"]


def test_a_learner_with_a_new_address_gets_a_real_vote(servers):
    """etcd listed the updated learner as a voter and never promoted it, so three servers tolerated no failure."""
    db1, db2, db3 = servers(3)
    token = create(db1)
    db1.psql("create table t (id int)")
    join(db2, token)
    change_address(db2)
    db2.pgdba("node", "set-address", "--yes", seconds=300)
    after_change = votes(db1)
    join(db3, token)
    assert_three_voters(db1)
    db3.pgdba("stop", "etcd")
    wait_until("a write to etcd without db3", 30, lambda: etcdctl(db1, "put", "test", "kept"), every=1)
    write(db2)
    assert after_change == ["voter", "learner"]


def test_a_learner_is_added_again_after_an_interruption_and_an_outage(servers):
    db1, db2, db3, db4 = servers(4)
    token = create(db1)
    for server in (db2, db3):
        join(server, token)
    join(db4, db1.pgdba("node", "token").out.split()[-1])
    voters = member_ids(db1)
    learner = voters.pop("db4")
    change_address(db4)

    for server in (db1, db2, db3):  # db4 gets no certificate, so the command stops after the removal
        server.pgdba("stop", "keeper")
    assert "the new certificate" in db4.pgdba("node", "set-address", "--yes", "--timeout", 20, code=4, seconds=120).err
    assert member_ids(db1) == voters
    assert "pgdba node set-address" in db4.pgdba("node", "start", "--timeout", 1, code=1).err
    for server in (db1, db2, db3):
        server.pgdba("start", "keeper")

    db3.pgdba("stop", "etcd")  # etcd adds no member now
    assert "etcd on this server" in db4.pgdba("node", "set-address", "--yes", "--timeout", 20, code=4, seconds=120).err
    streaming = f"select state from pg_stat_replication where client_addr = '{db4.address}'"
    wait_until("db4 replicates without its etcd member", 60, lambda: db1.psql(streaming).out == "streaming\n", every=1)
    assert member_ids(db1) == voters

    start(db3)
    wait_until("the keeper adds db4", 150, lambda: member_ids(db1).get("db4", learner) != learner, every=1)
    start(db4)
    assert votes(db1) == ["voter", "voter", "voter", "learner"]
    assert_three_voters(db1)


def test_a_rejected_join_keeps_the_token_and_a_rebuild_includes_the_newest_server(servers):
    db = db1, db2, db3 = servers(3)
    token = create(db1)
    assert "another --name" in db2.pgdba("node", "join", token, "--name", "db1", code=1).err
    join(db2, token)
    db2.pgdba("stop", "keeper")
    join(db3, token)
    for server in db:
        server.pgdba("stop", "etcd")
        shell(server, f"rm -r {STATE}/etcd")
    for server in db:
        server.pgdba("node", "start", "--timeout", 1, code=4)
    assert db3.address not in shell(db2, f"cat {CONFIG_DIR}/node.json")
    db2.pgdba("node", "rebuild-etcd", "--yes", seconds=300)
    assert_three_voters(db1)


def test_the_first_server_of_a_released_version_loses_its_etcd_data(program):
    with Servers() as servers:
        servers.unpack(servers.release.original_archives())
        db1, db2, _ = servers.all
        shell(db1, f"grep 'initial-cluster-state: new' {CONFIG_DIR}/etcd.yml; rm -r {STATE}/etcd")
        servers.start()
        assert_three_voters(db2)


def test_the_first_server_created_a_second_cluster_before_the_update(program):
    with Servers() as servers:
        servers.unpack(servers.release.original_archives())
        db1, db2, _ = servers.all
        shell(db1, f"cp {CONFIG_DIR}/etcd.yml /run")
        servers.start()
        before = member_ids(db2)
        for service in ("keeper", "etcd"):
            db1.pgdba("stop", service)
        db1.unplug()  # otherwise the other members make it exit
        shell(db1, f"cat /run/etcd.yml > {CONFIG_DIR}/etcd.yml; rm -r {STATE}/etcd")
        db1.pgdba("start", "etcd", "--timeout", 1, code=None)
        wait_until("a second cluster", 60, lambda: list(member_ids(db1)) == ["db1"], every=0.5)
        db1.plug()
        start(db1)
        wait_replaced(db1, db2, before)


def test_repairs_under_systemd(packed):
    package, tree = packed
    with contextlib.ExitStack() as stack:
        switch = stack.enter_context(contextlib.closing(Switch()))
        db = db1, db2, db3 = [stack.enter_context(contextlib.closing(Booted(switch, number, tree))) for number in (1, 2, 3)]
        for server in db:
            install_package(server, package)
            server.command("apt-get", "install", "-y", "etcd-client", seconds=120)
        token = create(db1)
        for server in (db2, db3):
            server.pgdba("node", "join", token, seconds=150)
        for fault in (f"rm -r {STATE}/etcd", DAMAGE):
            before = member_ids(db2)
            shell(db1, f"systemctl stop pgdba-prod-etcd; {fault}")
            db1.power_off()
            db1.boot()
            wait_replaced(db1, db2, before)
        db3.pgdba("node", "stop", "--yes", seconds=150)
        shell(db3, "rm -r /var/lib/pgdba /etc/systemd/system/pgdba-prod-pooler.service")
        db3.power_off()
        db3.boot()
        start(db3)
        assert_three_voters(db2)
