"""Access to the backup keys where the REST API has no password, and addressing of S3 buckets."""
import json
import os
import pathlib
import shutil
import subprocess

import pytest

from harness import backups
from harness.backups import Store
from harness.cluster import PROGRAM
from harness.commands import pgdba
from harness.lone import Lone
from harness.servers import Server, http
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(600)
KEY = "theencryptionkeyofthistest"
HOST = "store.test"


@pytest.fixture
def lone(program, folder):
    one = Lone(folder)
    try:
        one.configure()
        yield one
    finally:
        one.close()


def start(one):
    one.agent.start()
    wait_until("it leads", 90, lambda: http(f"http://127.0.0.1:{one.rest}/primary")[0] == 200)


def output_of(one, *arguments, **options):
    done = pgdba(one, *arguments, url=f"127.0.0.1:{one.rest}", seconds=200, **options)
    return done.out + done.err


def run_job(one, **order):
    """The final report, as text."""
    url = f"http://127.0.0.1:{one.rest}/pgdba/backup/jobs"
    job = json.loads(http(url, "POST", json.dumps(order), {"Content-Type": "application/json"}, 30)[1])["id"]

    def finished():
        report = http(f"{url}/{job}")[1]
        return report if {"result", "error"} & json.loads(report).keys() else None
    return wait_until("the job ends", 60, finished)


def settings(one):
    return pathlib.Path(f"{one.data}.pgdba/backup/pgbackrest.conf").read_text()


def test_keys_require_the_superusers_password(lone):
    start(lone)
    output_of(lone, "backup", "enable", "--repo", f"{lone.directory}/repository", "--encrypt", "--yes", "--every=never", PGDBA_BACKUP_KEY=KEY)
    assert KEY in settings(lone)
    for claim in ({}, {"authenticated": True}, {"proofs": [""]}, {"proofs": ["Super1"]}):
        report = run_job(lone, job="keys", **claim)
        assert "was denied" in report and KEY not in report

    restore = ("restore", "--to", "latest", "--in-place", "--dry-run")
    for wrong in ({}, {"PGPASSWORD": "wrong"}):
        assert "PGPASSWORD" in output_of(lone, *restore, code=3, **wrong)
    assert "would restore" in output_of(lone, *restore, PGPASSWORD="Super1")

    # These do not need the keys.
    output_of(lone, "backup")
    assert len(json.loads(output_of(lone, "backup", "list", "-o", "json"))["backups"]) == 2
    output_of(lone, "backup", "drill")

    # A change of the plan must not replace keys that the caller could not read.
    assert "PGPASSWORD" in output_of(lone, "backup", "enable", "--keep", "2", "--yes", code=3)
    assert KEY in settings(lone)
    output_of(lone, "backup", "enable", "--keep", "2", "--yes", PGPASSWORD="Super1")
    wait_until("the new plan is in effect", 30, lambda: "retention-full=2" in settings(lone))
    assert KEY in settings(lone)


def test_an_unused_stanza_with_another_key_is_ignored(lone):
    start(lone)
    repository = f"{lone.directory}/repository"
    output_of(lone, "backup", "enable", "--repo", repository, "--encrypt", "--yes", "--every=never", PGDBA_BACKUP_KEY=KEY)
    plan = json.loads(http(f"http://127.0.0.1:{lone.rest}/config")[1])["pgdba_backup"]
    unused = plan["stanza"][:-8] + "0" * 8
    # The first step of an enable command that is then interrupted.
    assert "result" in json.loads(run_job(lone, job="create", plan={**plan, "stanza": unused}, keys={"cipher": "a lost key"}))
    assert json.loads(output_of(lone, "backup", "list", "-o", "json"))["other_stanzas"] == []

    def list_copy(code):
        copy = f"{lone.directory}/copy"
        shutil.rmtree(copy, ignore_errors=True)
        subprocess.run(["cp", "-a", repository, copy], check=True)
        return output_of(lone, "backup", "list", "--repo", copy, code=code, PGDBA_BACKUP_KEY=KEY, PGPASSWORD="Super1")
    assert f"ignoring stanza {unused}" in list_copy(0)
    os.remove(f"{repository}/backup/{unused}/backup.info.copy")
    assert f"ignoring stanza {unused}" in list_copy(0)
    os.mkdir(f"{repository}/archive/{unused}/15-1")
    assert f"{unused} (needs another key)" in list_copy(3), "a stanza with WAL may be the current one"


def test_a_replacement_cluster_names_the_backups_of_the_lost_one(make_cluster):
    cluster = make_cluster(nodes=1)
    cluster.up()
    with_key = {"environment": cluster.environment(PGDBA_BACKUP_KEY=KEY)}
    place = ("--repo", backups.repository(cluster))
    enable = ("enable", *place, "--encrypt", "--yes", "--every=never")
    cluster.primary().sql("create table kept as select 1")
    assert "already has backups" not in backups.backup(cluster, *enable, **with_key).err
    lost = backups.listed(cluster)["stanza"]
    cluster.purge()
    cluster.up()

    warned = backups.backup(cluster, *enable, environment=cluster.environment(PGDBA_BACKUP_KEY=KEY[:-1])).err
    assert f"already has backups of a cluster named {cluster.name}: {lost}" in warned and "opens none of the earlier backups" in warned
    assert "encrypted with the existing key" in backups.backup(cluster, *enable).err
    restore = ("restore", "--name", cluster.name, *place, "--to", "latest", "--in-place", "--confirm", cluster.name)
    assert f"(select with --stanza): {lost}" in cluster.run(*restore, "--dry-run").err
    assert "other stanzas to --stanza" in cluster.run(*restore, code=3, **with_key).err
    cluster.run(*restore, "--stanza", lost, seconds=200, **with_key)
    assert cluster.primary().sql("table kept")[0] == "1"


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root for a mount namespace")
@pytest.mark.parametrize("style, other", [("host", "path"), ("path", "host")])
def test_uri_style_is_detected(lone, style, other):
    # Only the agent's mount namespace has these names.
    hosts = pathlib.Path(lone.directory, "hosts")
    hosts.write_text(f"127.0.0.1 localhost {os.uname().nodename} {HOST} bucket.{HOST}\n")
    enter = 'mount --bind "$0" /etc/hosts && exec setpriv --reuid postgres --regid postgres --init-groups "$@"'
    lone.agent = Server("agent", ["unshare", "-m", "sh", "-c", enter, str(hosts), PROGRAM, "agent", f"{lone.directory}/one.yml"], f"{lone.directory}/agent.log")
    start(lone)
    os.mkdir(f"{lone.directory}/store")
    with Store(f"{lone.directory}/store", HOST, style) as store:
        enable = ("backup", "enable", *store.options, "--yes", "--every=never")
        assert "must be auto, host or path" in output_of(lone, *enable, "--uri-style", "virtual", code=2, **store.KEYS)
        assert "must be keys or instance-role" in output_of(lone, *enable, "--credentials", "none", code=2, **store.KEYS)
        output_of(lone, *enable, "--uri-style", other, code=1, **store.KEYS)
        assert "check the access key" in output_of(lone, *enable, code=1, **{**store.KEYS, "PGDBA_S3_KEY": "wrong"})
        no_bucket = [word.replace("s3://bucket", "s3://missing") for word in enable]
        assert "check that the bucket exists" in output_of(lone, *no_bucket, "--uri-style", "path", code=1, **store.KEYS)
        output_of(lone, *enable, **store.KEYS)
        assert f"repo1-s3-uri-style={style}\n" in settings(lone)
        output_of(lone, "backup", "drill")
