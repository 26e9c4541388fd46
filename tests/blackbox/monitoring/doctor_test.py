"""`pgdba doctor` on a cluster with real faults, each repaired by the command that it names; `pgdba report` without a single password."""
import contextlib
import os
import re
import subprocess
import tarfile
import time

import pytest

from harness.doctor import doctor, finds, run_remedy
from harness.timing import record_time
from harness.waiting import wait_until


def test_a_healthy_cluster_has_nothing_and_every_question_an_answer(cluster):
    found, unknown = doctor(cluster, "--timeout", 20)
    assert set(found) == {"no backup"} and unknown == []
    assert cluster.run("doctor", "--patroni-url", f"http://127.0.0.1:{cluster.primary().rest_port}", "-o", "tsv", code=None).out.startswith("urgency\t")
    from_afar = cluster.run("doctor", "--patroni-url", f"http://127.0.0.1:{cluster.primary().rest_port}", "--json", "--timeout", 20, code=None).json()
    assert "disk" not in str(from_afar["unknown"]), "the agents tell of their disks"


def test_a_slot_that_holds_wal(cluster):
    cluster.run("cluster", "config", "set", "--name", cluster.name, "--yes", "postgresql.parameters.max_wal_size=32MB",
                "postgresql.parameters.min_wal_size=32MB")
    leader = cluster.primary()
    leader.sql("select pg_create_physical_replication_slot('forgotten', true)")
    for _ in range(6):
        leader.sql("select pg_logical_emit_message(false, 'test', 'x')", 20)
        leader.sql("select pg_switch_wal()", 20)
    found = finds(cluster, "slot", "forgotten")
    assert found["member"] == leader.name and found["urgency"] == "soon"
    run_remedy(cluster, found)
    assert leader.sql("select count(*) from pg_replication_slots where slot_name = 'forgotten'")[0] == "0"
    wait_until("nothing is wrong any more", 20, lambda: "slot" not in doctor(cluster)[0])


def test_a_restart_that_is_pending_and_then_an_archive_that_fails(cluster):
    config = ["cluster", "config", "set", "--name", cluster.name, "--yes"]
    cluster.run(*config, "postgresql.parameters.archive_mode=on", "postgresql.parameters.archive_command=false")
    found = finds(cluster, "restart", "archive_mode")
    run_remedy(cluster, found, " --yes")
    cluster.wait_healthy()
    leader = cluster.primary()
    leader.sql("select pg_logical_emit_message(true, 'test', 'x')", 20)
    leader.sql("select pg_switch_wal()", 20)
    try:
        found = finds(cluster, "archive", "archive_command fails")
        assert found["urgency"] == "now" and leader.name in found["command"]
        told = cluster.run("doctor", cluster.name, "--json", code=1).out
        assert told.count("archive_command fails") == 1, "the leader's agent says the same, which is left out"
    finally:
        cluster.run(*config, "postgresql.parameters.archive_command=true")
    wait_until("the archive works", 90, lambda: "archive" not in doctor(cluster)[0], every=1)


def test_members_that_are_stopped_or_do_not_answer(cluster):
    stopped, frozen = cluster.replicas()
    cluster.act("stop", stopped.name)
    found = finds(cluster, "down", stopped.name)
    assert found["urgency"] == "now"
    cluster.act("freeze", frozen.name)
    began = time.monotonic()
    found, unknown = doctor(cluster)
    record_time("doctor.run_with_unreachable_members", time.monotonic() - began)
    assert {stopped.name, frozen.name} <= {entry["member"] for entry in unknown}
    run_remedy(cluster, found["frozen"])
    run_remedy(cluster, finds(cluster, "down", stopped.name))
    cluster.wait_healthy()


@pytest.mark.short_lease
def test_without_etcd_the_quorum_comes_first(fresh):
    """It began with `pgdba cluster recover`, which cannot work without etcd."""
    cluster = fresh
    leader = cluster.primary()
    for name in ("etcd1", "etcd2"):
        cluster.act("kill", name)
    wait_until("the lock has ended", 30, lambda: not leader.is_primary())
    found = doctor(cluster)[0]
    assert list(found)[0] == "quorum" and "cluster recover" not in str(found), found
    run_remedy(cluster, found["quorum"])
    cluster.wait_healthy()


def test_doctor_of_a_cluster_that_is_away(program, folder):
    done = subprocess.run([program, "doctor", "nowhere"], capture_output=True, text=True, timeout=20, env={"HOME": folder, "PATH": os.environ["PATH"]})
    assert done.returncode == 2 and "nowhere" in done.stderr and done.stdout == ""


# Reports.

@contextlib.contextmanager
def edited(path, edit):
    """The file as `edit` makes it; as it was afterwards."""
    with open(path) as file:
        before = file.read()
    after = edit(before)
    assert after != before, path
    with open(path, "w") as file:
        file.write(after)
    try:
        yield
    finally:
        with open(path, "w") as file:
            file.write(before)


PLACES = ("etcd", "url", "conninfo", "userlist", "auth_query", "database", "pgpass", "environment", "statement", "typing_error", "parameter")


@pytest.fixture
def secrets():
    """One for each place; one is hard to quote."""
    return {place: f"S3cret/{place}'of%{number}x" if place == "userlist" else f"S3cret_{place}_{number}x" for number, place in enumerate(PLACES)}


def write_logs(leader, secrets):
    """As it happens: statements that fail, and programs that complain with the password in the sentence."""
    for statement in (f"alter role nobody_there password '{secrets['statement']}'", f"alter role postgres password {secrets['typing_error']}"):
        with pytest.raises(RuntimeError):
            leader.sql(statement)
    for place in ("userlist", "pgpass", "environment", "etcd"):
        leader.sql("do $x$ begin raise warning 'cannot log in with %', $y$" + secrets[place] + "$y$; end $x$")


@contextlib.contextmanager
def settings_with(cluster, leader, userlist, secrets):
    """Passwords in the files that a person edits."""
    def agent(text):
        return re.sub(r"^etcd3:\n", f"etcd3:\n  username: root\n  password: {secrets['etcd']}\n", text, flags=re.M)

    def postgres(text):
        return f"{text}# primary_conninfo = 'host=a password=''{secrets['conninfo']}'' user=r'\n# aws_access_key = '{secrets['parameter']}'\n"

    def pooler(text):
        return (f"auth_query = select usename, passwd from app.users('{secrets['auth_query']}', $1)\nauth_file = {userlist}\n{text}\n"
                f"app = host=127.0.0.1 user=app password='{secrets['database']}'\n")
    with edited(os.path.join(leader.folder, "patroni.yml"), agent), edited(os.path.join(leader.data, "postgresql.auto.conf"), postgres), \
            edited(os.path.join(cluster.data_dir, "pooler", "local.ini"), pooler):
        yield


def unpack(path):
    with tarfile.open(path) as archive:
        return {member.name.split("/", 1)[1]: archive.extractfile(member).read().decode(errors="replace") for member in archive.getmembers() if member.isfile()}


def test_a_report_has_no_password(cluster, secrets):
    leader = cluster.primary()
    write_logs(leader, secrets)
    with open(os.path.join(cluster.home, ".pgpass"), "w") as file:
        file.write(f"db.example.com:5432:*:app:{secrets['pgpass']}\n")
    userlist = os.path.join(cluster.home, "userlist.txt")
    with open(userlist, "w") as file:
        file.write(f'"app" "{secrets["userlist"]}"\n')
    cluster.run("cluster", "config", "set", "--name", cluster.name, "--yes",
                f"postgresql.parameters.archive_command=true https://store:{secrets['url']}@store.example.com/x")
    output = os.path.join(cluster.home, "report.tar.gz")
    with settings_with(cluster, leader, userlist, secrets):
        done = cluster.run("report", cluster.name, "--output", output, environment=cluster.environment(PGPASSWORD=secrets["environment"]))
    assert done.out == output + "\n" and os.stat(output).st_mode & 0o777 == 0o600
    files = unpack(output)
    everything = "\n".join(f"{name}\n{text}" for name, text in files.items())
    directory = os.path.join(cluster.data_dir, "secrets")
    own = {name: open(os.path.join(directory, name)).read().strip() for name in os.listdir(directory)}
    assert len(own) >= 5
    for place, secret in {**secrets, **own}.items():
        at = everything.find(secret)
        assert at < 0, f"{place}: {everything[max(0, at - 200):at + 50]}"
    assert "S3cret" not in everything, re.findall(r".*S3cret.*", everything)[:5]
    # It is of use all the same.
    assert "does not exist" in everything and "cannot log in with ***" in everything and "https://store:***@store.example.com/x" in everything
    assert {"doctor.txt", "doctor.json", "status.json", "config.json", "files/pooler.ini"} <= set(files)
    assert all(any(name.startswith(f"logs/{node}/") and text for name, text in files.items()) for node in cluster.nodes)
    assert "username: root" in files[f"files/{leader.name}/patroni.yml"] and '"max_connections"' in files[f"postgresql/{leader.name}.json"]
