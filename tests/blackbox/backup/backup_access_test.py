"""Access to the backup keys where the REST API has no password, and addressing of S3 buckets."""
import glob
import json
import os
import pathlib
import re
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


def test_an_invalid_order_is_refused(lone):
    """A missing or mistyped field took a default, and the job ran."""
    start(lone)
    for path, order, words in [("backup/jobs", {"job": "discard", "kept": "yes"}, "kept: expected true or false"),
                               ("backup/jobs", {"job": "movable"}, "postgres: missing"),
                               ("backup/jobs", {"job": "unknown"}, "does not support job 'unknown'"),
                               ("upgrade", {"job": "check", "to": "18", "bin_dir": "", "set": {}}, "to: expected an integer"),
                               ("upgrade", {"job": "rollback"}, "id: missing")]:
        report = json.loads(http(f"http://127.0.0.1:{lone.rest}/pgdba/{path}", "POST", json.dumps(order), {"Content-Type": "application/json"})[1])
        assert report.get("refused") and words in report["error"], report


def test_backups_continue_after_the_time_zone_has_moved_west(lone):
    """pgBackRest refused a label that was earlier than the last one."""
    lone.agent.environment = {"TZ": "UTC+8"}
    start(lone)
    output_of(lone, "backup", "enable", "--repo", f"{lone.directory}/repository", "--yes", "--every=never")
    (first,) = (catalog := json.loads(output_of(lone, "backup", "list", "-o", "json")))["backups"]
    assert first["label"][:11] >= re.sub("[-:]", "", first["start"]).replace("T", "-")[:11], "labels are in UTC"

    # As an earlier version did on a server far in the east.
    subprocess.run(["pgbackrest", f"--config={lone.data}.pgdba/backup/pgbackrest.conf", f"--stanza={catalog['stanza']}", f"--pg1-path={lone.data}",
                    f"--pg1-socket-path={lone.directory}", f"--pg1-port={lone.port}", "--pg1-user=postgres", "--type=full", "backup"], check=True, cwd="/",
                   env={**os.environ, "TZ": "UTC-12:45", "PGPASSWORD": "Super1"}, user=os.stat(lone.data).st_uid if os.geteuid() == 0 else None)
    for options in (("--full",), (), ("--full",)):
        output_of(lone, "backup", *options)
    labels = [one["label"] for one in json.loads(output_of(lone, "backup", "list", "-o", "json"))["backups"]]
    assert len(labels) == 5 and labels == sorted(labels)


def test_an_unused_stanza_with_another_key_is_ignored(lone):
    start(lone)
    repository = f"{lone.directory}/repository"
    output_of(lone, "backup", "enable", "--repo", repository, "--encrypt", "--yes", "--every=never", PGDBA_BACKUP_KEY=KEY)
    plan = json.loads(http(f"http://127.0.0.1:{lone.rest}/config")[1])["pgdba_backup"]
    unused = plan["stanza"][:-8] + "0" * 8
    keys = {**dict.fromkeys(("s3_key", "s3_secret", "store_ca", "authority_key", "authority"), ""), "cipher": "a lost key"}
    # The first step of an enable command that is then interrupted.
    assert "result" in json.loads(run_job(lone, job="create", plan={**plan, "stanza": unused}, keys=keys))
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
    assert f"using the current stanza, {plan['stanza']}" in list_copy(0)
    os.remove(*glob.glob(f"{repository}/archive/{plan['stanza']}/*/pgdba.current.1"))
    assert f"{unused} (needs another key)" in list_copy(3), "without a record, a stanza with WAL may be the current one"


def test_the_repository_records_the_current_stanza(make_cluster):
    """It was guessed from modification times, which a copy of the repository changes."""
    cluster = make_cluster(nodes=1)
    cluster.up()
    repository = backups.repository(cluster)
    backups.enable(cluster)
    first = backups.listed(cluster)["stanza"]
    cluster.run("restore", "--to", "latest", "--in-place", "--confirm", cluster.name, seconds=200)
    second = backups.listed(cluster)["stanza"]

    def forget():
        for record in glob.glob(f"{repository}/archive/*/*/pgdba.current.*"):
            os.remove(record)

    # The leader adds the record to a repository of an earlier version.
    cluster.down()
    forget()
    cluster.up()
    wait_until("the stanza is recorded", 30, lambda: glob.glob(f"{repository}/archive/{second}/*/pgdba.current.*"))
    cluster.purge()
    for path in glob.glob(f"{repository}/*/{first}/**", recursive=True):
        os.utime(path)
    assert backups.backup(cluster, "list", "--repo", repository, "-o", "json").json()["stanza"] == second

    forget()
    refused = backups.backup(cluster, "list", "--repo", repository, code=3).err
    assert "--stanza" in refused and first in refused and second in refused
    backups.backup(cluster, "list", "--repo", repository, "--stanza", second)


@pytest.mark.parametrize("moment", ["stanza", "key"])
def test_an_interrupted_enable_keeps_its_key_and_its_stanza(make_cluster, moment):
    """The repeated command generated another key, so that the printed one opened no backup, and began another stanza."""
    cluster = make_cluster(nodes=1)
    cluster.up()
    repository = backups.repository(cluster)
    enable = ("enable", "--repo", repository, "--encrypt", "--yes", "--every=never")
    running = cluster.popen("backup", *enable)
    if moment == "stanza":
        wait_until("the stanza is created", 60, lambda: glob.glob(f"{repository}/archive/*"), every=0.001)
        output = ""
    else:
        output = next(line for line in running.stderr if "PGDBA_BACKUP_KEY=" in line)
    running.kill()
    output += running.communicate()[1] + backups.backup(cluster, *enable).err

    (key,) = set(re.findall(r"PGDBA_BACKUP_KEY=(\w+)", output))
    assert os.listdir(f"{repository}/backup") == [backups.listed(cluster)["stanza"]]
    assert key not in backups.backup(cluster, *enable).err
    cluster.purge()
    backups.backup(cluster, "list", "--repo", repository, environment=cluster.environment(PGDBA_BACKUP_KEY=key))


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
