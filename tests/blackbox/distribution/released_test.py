"""The current program opens the clusters of every release in harness/releases.py, keeps its interfaces, and updates the latest one while it runs.

A case named COMMIT-archive starts from the original archives. One named COMMIT-history starts from archives that the released program creates first.
"""
import functools
import json
import os
import pathlib
import re
import shutil
import subprocess
import time

import pytest

from harness import releases
from harness.cluster import PROGRAM, fresh_folder
from harness.nodes import CONFIG_DIR, install, listed, sign
from harness.releases import (DEADLINE, LATEST, NODE_CLUSTER, RELEASES, Servers, UpMachine, build, executables, file_identity, move_leader, probe, run_on,
                              wait_for_history, wait_for_site, wait_healthy, write_load)
from harness.traffic import traffic
from harness.updates import RESTART, install_in_cluster, outdated, postmasters
from harness.waiting import wait_until

# The name of the column and its first value differ between the archives.
ROWS = "select count(*), count(distinct id), max(id) - min(id) from kept as kept (id)"
EXPECTED_ROWS = "1001|1001|1000"
ALL = list(RELEASES.values())
WITH_SERVERS = [release for release in ALL if release.servers]
INSTALLED = "/run/bin/pgdba"  # each server has its own /run
DATA_PROCESSES = ("supervisor", "agent", "keeper", "pooler", "guardian")
PROCESSES = {"data": DATA_PROCESSES, "site": DATA_PROCESSES, "witness": ("supervisor", "keeper"), "pooler": ("supervisor", "keeper", "pooler")}

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root: the released clusters have fixed ports and paths and run in namespaces"),
    pytest.mark.timeout(2400),  # a test may have to build a released program
]


def each(selected):
    return pytest.mark.parametrize("release", selected, ids=lambda release: release.commit)


def each_state(selected, sources=("archive", "history")):
    return pytest.mark.parametrize("release, source", [pytest.param(release, source, id=f"{release.commit}-{source}")
                                                       for source in sources for release in reversed(selected)])


@pytest.fixture(scope="module")
def workspace(program):
    directory = pathlib.Path(fresh_folder())
    directory.chmod(0o755)
    yield directory
    shutil.rmtree(directory)


@pytest.fixture(scope="module")
def archives_from_history(workspace):
    @functools.cache
    def create_archives(release):
        directory = workspace / release.commit
        directory.mkdir(exist_ok=True)
        releases.create_archives(release, build(release.commit), directory)
        return directory
    return create_archives


@pytest.fixture
def archives(release, source, archives_from_history):
    return archives_from_history(release) if source == "history" else release.original_archives()


def assert_switchovers_in_history(release, machine, count, *target):
    history = wait_for_history(machine, count, *target)
    for timeline, entry in enumerate(history[:count], 1):
        assert entry["timeline"] == timeline and entry["reason"].startswith(release.switchover_reason), history
    return history


# Clusters of `pgdba up`

def assert_up_data(machine, cluster=None, late=True):
    release = machine.release
    answer = machine.sql(f"select *, (select rolcanlogin from pg_roles where rolname = '{release.application or 'app'}'), current_setting('work_mem'), "
                         f"to_regclass('late') from ({ROWS}) as kept", cluster)
    late = late and release.backup_key
    assert answer == f"{EXPECTED_ROWS}|t|5MB|{'late' if late else ''}"
    if late:
        assert machine.sql("select count(*) from late", cluster) == "1"


def supervised(machine, name):
    """The process ID of an agent or of the supervisor."""
    return re.search(r"^pid=(\d+)", (machine.directory / "supervised" / f"{name}.run").read_text(), re.M)[1]


def check_newer_files_are_refused(machine):
    """Otherwise a downgrade would lose what the older program cannot read."""
    def listing():
        # Every command takes the lock.
        return subprocess.run(["find", machine.directory, "!", "-name", "lock", "-printf", r"%p %s %T@ %u %m\n"], capture_output=True, check=True).stdout

    up, agent = ("up", *machine.target), ("agent", f"/var/lib/pgdba/{machine.release.up_name}/pg-replica-1/patroni.yml")
    node = machine.directory / "pg-replica-1"
    for file, command in ((machine.registry, up), (machine.directory / "cluster.json", up), (node / "data.pgdba/format", agent),
                          (node / "data/pgdba.format", agent)):
        original = file.read_text() if file.exists() else None
        file.write_text(original.replace('"schema_version": 1', '"schema_version": 2') if file.suffix == ".json" else "2\n")
        shutil.chown(file, "root" if file == machine.registry else "postgres")
        before = listing()
        refused = run_on(machine, *command, code=1)
        assert "format 2" in refused.err and "nothing was changed" in refused.err and file.name in refused.err, refused
        assert listing() == before, f"the command was refused because of {file}, but changed a file"
        if original is None:
            file.unlink()
        else:
            file.write_text(original)


def etcdctl(machine, *words):
    port = json.loads((machine.directory / "cluster.json").read_text())["etcd"][0]["client_port"]
    tls = machine.directory / "tls"
    options = [f"--endpoints=https://127.0.0.1:{port}", f"--cacert={tls}/etcd-ca.crt", f"--cert={tls}/etcd.crt", f"--key={tls}/etcd.key"]
    return machine.command("env", "ETCDCTL_API=3", "etcdctl", "--dial-timeout=60s", "--command-timeout=60s", *options, *words).out.split()


def check_newer_keys_are_refused(machine, replica):
    """An agent starts while etcd has keys of a newer format."""
    key, log = f"/service/{machine.release.up_name}/pgdba/format", machine.directory / replica / "log" / "patroni.log"
    assert etcdctl(machine, "get", key) == [key, "1"]
    etcdctl(machine, "put", key, "2")
    machine.command("kill", "-9", supervised(machine, replica))
    wait_until("the agent logs why it exits", DEADLINE, lambda: f"etcd's {key} has format 2" in log.read_text())
    etcdctl(machine, "put", key, "1")
    wait_healthy(machine, *machine.target)
    port = next(node["rest_port"] for node in json.loads((machine.directory / "cluster.json").read_text())["nodes"] if node["name"] == replica)
    wait_until("the new agent has applied the configuration", DEADLINE,
               lambda: machine.command("curl", "-s", f"http://127.0.0.1:{port}/patroni").json()["pgdba"]["config_revision"])


def check_etcd_requires_a_certificate(machine):
    def responds(scheme, port, *options):
        return machine.command("curl", "-fs", "--http1.1", "--cacert", f"{tls}/etcd-ca.crt", *options, f"{scheme}://127.0.0.1:{port}/version",
                               code=None).code == 0

    tls = machine.directory / "tls"
    for member in json.loads((machine.directory / "cluster.json").read_text())["etcd"]:
        for port in (member["client_port"], member["peer_port"]):
            assert responds("https", port, "--cert", f"{tls}/etcd.crt", "--key", f"{tls}/etcd.key"), port
            assert not responds("https", port) and not responds("http", port), port


def check_application(machine):
    """Its password was shown only once, so the login uses a new one."""
    name = machine.release.application
    assert run_on(machine, "app", "list", *machine.target, "-o", "json").json()["applications"] == [{"name": name, "read_only_role": None, "state": "ready"}]
    (role,) = run_on(machine, "app", "rotate", name, *machine.target, "--yes", "-o", "json").json()["roles"]
    login = machine.command("env", f"PGPASSWORD={role['password']}", "psql", "-XAtqc", "create table orders (); select user, current_database()", role["url"])
    assert login.out.strip() == f"{name}|{name}"


def check_rotation_continues(machine):
    def stored():
        return json.loads((machine.directory / "secrets/rotation.json").read_text()), (machine.directory / "secrets/superuser").read_text()

    before, old_password = stored()
    done = run_on(machine, "cluster", "rotate-passwords", *machine.target, "--superuser", "change", "--timeout", DEADLINE, "--yes", "-o", "json").json()
    assert (done["generation"], done["resumed"], done["pending"]) == (2, False, [])
    after, new_password = stored()
    assert new_password != old_password
    assert set() < set(before["retired"]) < set(after["retired"]), "the passwords in the released backup are no longer recognized"


def check_backups_continue(machine):
    repository = machine.release.repository
    settings = run_on(machine, "cluster", "config", "show", *machine.target, "-o", "json").json()["config"]["pgdba_backup"]
    assert (settings["enabled"], settings["repo"], settings["keep"], settings["every"]) == (True, repository, 4, 0)
    (released,) = run_on(machine, "backup", "list", *machine.target, "-o", "json").json()["backups"]
    assert released["type"] == "full" and not released["damaged"]
    added = run_on(machine, "backup", *machine.target, "-o", "json").json()
    catalog = run_on(machine, "backup", "list", *machine.target, "-o", "json").json()
    assert catalog["repository"] == repository
    assert [backup["label"] for backup in catalog["backups"]] == [released["label"], added["label"]]
    manifest = machine.command("head", "-c", 8, f"{repository}/backup/{catalog['stanza']}/{added['label']}/backup.manifest")
    assert manifest.out == "Salted__", "the new backup is not encrypted"


def check_repository_restores(original):
    """On another machine, which has only the repository and its key."""
    release = original.release
    with UpMachine(release) as machine:
        machine.copy_repository(original)
        machine.with_backup_key("restore", "--repo", release.repository, *machine.target, "--to", release.restore_target, "--as", "restored",
                                "--timeout", DEADLINE)
        wait_healthy(machine, "--name", "restored")
        assert_up_data(machine, "restored", late=release.restore_target == "latest")
        machine.sql("create table added as select 2", "restored")
        status = run_on(machine, "status", "--name", "restored", "-o", "json").json()
        for member in status["members"]:
            query = ("env", f"PGPASSFILE={status['passfile']}", "psql", "-h", "127.0.0.1", "-p", member["port"], "-U", "postgres", "-XAtc",
                     "select (select count(*) from kept), (table added)")
            wait_until(f"{member['name']} has the restored rows and the new one", DEADLINE, lambda: machine.command(*query).out.strip() == "1001|2")


@each(ALL)
def test_commands_and_flags_are_kept(program, release):
    done = subprocess.run([releases.RECORDS / "cli_surface.py", program, "--against", release.records / "cli.txt"], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


@each_state(ALL)
def test_up_cluster(release, source, archives):
    """One test for all checks, because unpacking and starting the cluster is most of their cost."""
    with UpMachine(release) as machine:
        machine.unpack(archives)
        check_newer_files_are_refused(machine)
        if release.backup_key:
            check_repository_restores(machine)

        first_leader = machine.up()
        assert_up_data(machine)
        # `backup enable` includes a switchover.
        assert "pg-replica-1" in json.dumps(assert_switchovers_in_history(release, machine, 2 if release.backup_key else 1, *machine.target))
        check_etcd_requires_a_certificate(machine)
        if release.application:
            check_application(machine)
        if release.rotated:
            check_rotation_continues(machine)
        move_leader(machine, *machine.target)
        machine.sql("create table added (id) as table kept")
        if release.backup_key:
            check_backups_continue(machine)
        check_newer_keys_are_refused(machine, first_leader)

        # The probes are expensive. The cluster of the newest release supports those of all records, so the other archives omit them.
        if source == "history" or release == LATEST:
            records = [earlier.records / "offers.json" for earlier in ALL[:ALL.index(release) + 1]]
            probe(machine, "offers.py", PROGRAM, release.up_name, "--against", *records)
        run_on(machine, "down", *machine.target)


@each_state([release for release in ALL if release.rotated], sources=["history"])
def test_restore_in_place_to_before_the_rotation_keeps_the_current_passwords(release, archives):
    with UpMachine(release) as machine:
        machine.unpack(archives)
        password = (machine.directory / "secrets/superuser").read_text().strip()
        machine.up()
        machine.with_backup_key("restore", *machine.target, "--to", "before-late", "--in-place", "--confirm", release.up_name, "--timeout", DEADLINE)
        wait_healthy(machine, *machine.target)
        assert_up_data(machine, late=False)
        for node in json.loads((machine.directory / "cluster.json").read_text())["nodes"]:
            login = ("env", f"PGPASSWORD={password}", "psql", "-h", "127.0.0.1", "-p", node["pg_port"], "-U", "postgres", "-Xc", "select")
            wait_until(f"{node['name']} accepts the rotated password", DEADLINE, lambda: machine.command(*login))


def test_update_of_a_running_up_cluster(make_cluster):
    cluster = make_cluster()
    install_in_cluster(cluster, build(LATEST.commit))
    cluster.up()
    cluster.wait_healthy()
    before = postmasters(cluster)
    with traffic(cluster, "update", writers=4) as journal:
        install_in_cluster(cluster, PROGRAM)
        assert "cannot confirm the reload" not in cluster.run("cluster", "reload").err
        cluster.run(*RESTART, seconds=200)
    assert not journal.errors() and postmasters(cluster) == before
    assert not outdated(cluster.status())


# Clusters of `pgdba node`

def psql(servers, server, sql, user="postgres"):
    """Through the server's own pooler. A pooler host has no password file, so the superuser's password is that of db1."""
    password = servers.release.app_password if user == "app" else pathlib.Path(servers.all[0].base, "etc/pgdba", NODE_CLUSTER, "secrets/superuser").read_text()
    return server.command("env", f"PGPASSWORD={password.strip()}", "psql", "-XAtqc", sql, f"{server.target()} user={user} connect_timeout={DEADLINE}",
                          seconds=DEADLINE).out.strip()


def assert_server_data(servers, but=None):
    for server in servers.having("data", "pooler", "site"):
        if server is not but:
            assert psql(servers, server, ROWS) == EXPECTED_ROWS
            assert psql(servers, server, "select current_user, current_setting('work_mem')", "app") == "app|5MB"


def wait_for_result(servers, server, sql, expected):
    wait_until(f"`{sql}` returns {expected} on {server.name}", DEADLINE, lambda: psql(servers, server, sql) == expected)


def check_tls_is_required(servers):
    def login(server, port):
        client = servers.having("witness")[0]
        return client.command("env", f"PGPASSWORD={servers.release.app_password}", "psql", "-Xc", "select",
                              f"host={server.address} port={port} user=app dbname=postgres sslmode=disable", code=2).err

    for server in servers.having("data", "pooler", "site"):
        assert "SSL required" in login(server, 6432)
    for server in servers.having("data", "site"):
        assert "no encryption" in login(server, 5432)


def stored_passwords(servers):
    return {path: path.read_text() for server in servers.all for path in pathlib.Path(server.base, "etc/pgdba", NODE_CLUSTER).glob("secrets/*")}


def check_sites_swap_roles(servers, site, survivor):
    """The promotion continues from the generations in the released site records."""
    generation = wait_for_site(survivor, "primary")["generation"]
    assert run_on(survivor, "cluster", "demote", "--timeout", DEADLINE, "--yes", "-o", "json").json()["diverged"] is None
    run_on(site, "cluster", "promote", "--timeout", DEADLINE, "--yes")
    assert wait_for_site(site, "primary")["generation"] == generation + 1
    psql(servers, site, "create table swapped as select count(*) from added")
    wait_for_result(servers, survivor, "table swapped", "1001")


@each_state(WITH_SERVERS)
def test_servers(release, source, archives):
    """One test for all checks, because unpacking and starting the servers is most of their cost."""
    with Servers(release) as servers:
        servers.unpack(archives)
        passwords = stored_passwords(servers)
        leader = servers.start()
        hosts = listed(leader)
        assert {name: entry["role"] for name, entry in hosts.items()} == {each.name: servers.role(each) for each in servers.having("data", "witness", "pooler")}
        assert [name for name, entry in hosts.items() if entry["etcd"] == "voter"] == [server.name for server in servers.having("data", "witness")]
        assert_server_data(servers)
        assert_switchovers_in_history(release, leader, 1)
        if "--require-tls" in release.node_options:
            check_tls_is_required(servers)
        if release.rotated:
            assert {json.loads(text)["generation"] for path, text in passwords.items() if path.name == "rotation.json"} == {1}
        # These probes are cheap, and their results depend on the roles of the servers. Each record is compared on the servers of its release.
        probe(servers.all[0], "offers.py", PROGRAM, NODE_CLUSTER, "--servers", "--against", release.records / "offers-servers.json")

        leader = servers.wait_healthy()
        psql(servers, leader, "create table added (id) as table kept")
        for site in servers.having("site"):
            wait_for_result(servers, site, "select count(*), pg_is_in_recovery() from added", "1001|t")
        leader.power_off()
        survivors = [server for server in servers.having("data", "pooler") if server is not leader]
        for server in survivors:
            wait_until(f"a write through the pooler of {server.name}", DEADLINE, lambda: psql(servers, server, "update added set id = -abs(id) - 1") == "")
            assert psql(servers, server, "select count(*) from added where id < 0") == "1001"
        for site in servers.having("site"):
            wait_for_result(servers, site, "select count(*) from added where id < 0", "1001")
        assert_server_data(servers, but=leader)
        assert stored_passwords(servers) == passwords

        if source == "history" and servers.having("site"):  # too expensive for CI
            (site,) = servers.having("site")
            leader.boot()
            run_on(leader, "node", "start", "--timeout", DEADLINE)
            check_sites_swap_roles(servers, site, servers.wait_healthy())


@each_state(WITH_SERVERS, sources=["history"])
def test_servers_renew_certificates_that_expired_while_they_were_stopped(release, archives):
    with Servers(release) as servers:
        servers.unpack(archives)
        expired = servers.having("data", "site")  # they have the key of the certificate authority
        for server in expired:
            install(server, "server.crt", sign(server, server.command("cat", f"{CONFIG_DIR}/server.crt").out, seconds=-60))
        servers.start()
        for server in expired:
            server.command("openssl", "x509", "-in", f"{CONFIG_DIR}/server.crt", "-noout", "-checkend", 300 * 86400)
        assert_server_data(servers)


def install_program(server, program):
    """Replaces the program file by rename, as dpkg does, and returns the identity of the new file."""
    server.command("install", "-D", program, f"{INSTALLED}.new")
    server.command("mv", f"{INSTALLED}.new", INSTALLED)
    return file_identity(f"/proc/{server.first}/root{INSTALLED}")


def postmaster_pids(servers):
    return [server.command("head", "-n", 1, f"/var/lib/pgdba/{NODE_CLUSTER}/data/postmaster.pid").out for server in servers.having("data", "site")]


def wait_for_writes(journal):
    since = time.monotonic()
    wait_until("50 more acknowledged writes", DEADLINE, lambda: sum(write.sent >= since for write in journal.acknowledged()) >= 50)


def update(servers, server, journal):
    """Updates one server, and returns the identity of the new program file."""
    role, before, (old,) = servers.role(server), postmaster_pids(servers), executables(server)["keeper"]
    new = install_program(server, PROGRAM)
    assert new != old
    expected = {process: {old if process == "guardian" else new} for process in PROCESSES[role]}
    done = run_on(server if role in ("data", "site") else servers.all[0], *RESTART, "-o", "json", program=INSTALLED).json()
    assert done["remaining"] == done["unchecked"] == []
    assert {(entry["host"], entry["program"]) for entry in done["restarted"]} == {(server.name, name) for name in expected if name != "guardian"}
    servers.wait_healthy(INSTALLED)
    wait_for_writes(journal)
    assert postmaster_pids(servers) == before, f"the update of {server.name} restarted PostgreSQL"
    running = executables(server)
    if "pooler" in running:
        running["pooler"].discard(old)  # the previous pooler serves its clients until they disconnect
    assert running == expected
    return new


def test_rolling_update_under_write_load_causes_no_client_error():
    def hand_over(source, candidate=None):
        move_leader(source, candidate=candidate and candidate.name, replicas=servers.replicas, program=INSTALLED)
        wait_for_writes(journal)

    def runs_only(server, identity):
        return executables(server) == dict.fromkeys(PROCESSES[servers.role(server)], {identity})

    released_program = build(LATEST.commit)
    released_version = subprocess.check_output([released_program, "--version"], text=True).split()[1]
    with Servers(LATEST) as servers:
        old = {server: install_program(server, released_program) for server in servers.all}
        servers.create(INSTALLED)
        assert all(runs_only(server, old[server]) for server in servers.all)
        leader = servers.wait_healthy(INSTALLED)
        first, *replicas = (server for server in servers.having("data") if server is not leader)
        last = [leader, *replicas][-1]

        with write_load(servers.having("data", "pooler")) as journal:
            wait_for_writes(journal)
            new = {first: update(servers, first, journal)}
            versions = run_on(first, "status", "-o", "json", program=INSTALLED).json()["versions"]
            for kind in ("members", "poolers"):
                assert [entry["name"].partition("-")[0] for entry in versions[kind] if entry["version"] != released_version] == [first.name], versions
            # Mixed versions: the old program hands over to the new one, and the new one back to an old one.
            hand_over(leader, first)
            for server in servers.all:
                if server not in (first, last):
                    new[server] = update(servers, server, journal)
            hand_over(first, last)
            new[last] = update(servers, last, journal)
            assert servers.wait_healthy(INSTALLED) is last, "updating the leader caused a failover"
            assert [write for write in journal.snapshot() if write.outcome != "ok"] == [] and journal.refusals == 0

            # A guardian keeps its program until its PostgreSQL restarts.
            for server in (first, *servers.having("site")):
                run_on(server, "cluster", "restart", "--timeout", DEADLINE, "--yes", program=INSTALLED)
            hand_over(first)
            journal.stop()
            verdict = journal.verify(DEADLINE).check(at_least=350)
            assert not verdict.unknown
            print(verdict)

        for server in servers.all:
            wait_until(f"only the new program runs on {server.name}", DEADLINE, lambda: runs_only(server, new[server]))
        wait_until("all versions are equal", DEADLINE, lambda: "versions" not in run_on(first, "status", "-o", "json", program=INSTALLED).json())
        assert_server_data(servers)
        for site in servers.having("site"):
            wait_for_result(servers, site, "select count(*) from journal", psql(servers, first, "select count(*) from journal"))
