"""Runs deployments/ansible with Debian's Ansible against three empty servers with systemd."""
import json
import pathlib
import re

import pytest

from harness.backups import Store
from harness.booted import typed
from harness.manual import DOCS
from harness.production import SERVERS, prepare_ssh, production_hosts, upload

pytestmark = pytest.mark.timeout(2400)

EXAMPLE = DOCS.parent / "deployments" / "ansible"
SECRETS = {"backup_key": "key-of-the-backups", "shop_password": "password of the shop", "s3_key": Store.KEYS["PGDBA_S3_KEY"],
           "s3_secret": Store.KEYS["PGDBA_S3_SECRET"]}


@pytest.fixture
def store(disk_directory):
    return Store(disk_directory, host="s3.example.com")


@pytest.fixture
def hosts(packed, store):
    package = packed[0]
    installs = [f"-y ./{package.name} pgbackrest prometheus-postgres-exporter ca-certificates", "-y --no-install-recommends ansible-core python3-apt"]
    with production_hosts(*packed, store, installs) as hosts:
        app = hosts["app"]
        prepare_ssh(app, [hosts[name] for name in SERVERS])
        for name in SERVERS:
            # The stamp tells Ansible that the package lists are current.
            typed(hosts[name], "apt-get install -y --no-install-recommends python3-apt; install -D /dev/null /var/lib/apt/periodic/update-success-stamp")
        typed(app, "apt-get install -y --no-install-recommends ansible-core")
        for file in EXAMPLE.rglob("*.*"):
            upload(app, file, f"/home/dba/{file.relative_to(EXAMPLE)}")
        upload(app, package, f"/home/dba/{package.name}")
        typed(app, f"cd ~dba; sed -i s/BUCKET/bucket/ cluster.yml; echo '{json.dumps({'pgdba_secrets': SECRETS})}' > secrets.yml")
        yield hosts


def play(app, *options, code=0):
    """Returns the output, and the number of changed tasks of each server."""
    line = " ".join([re.search(r"^ansible-playbook .*", (DOCS / "cluster-file.md").read_text(), re.M)[0], "-v", *options])
    out = app.command("runuser", "--login", "dba", "-c", f"LC_ALL=C.UTF-8 {line} 2>&1 | cat; exit $PIPESTATUS", seconds=900, code=code).out
    assert "pgdba1." not in out and SECRETS["backup_key"] not in out and SECRETS["shop_password"] not in out
    return out, {name: int(count) for name, count in re.findall(r"^(db\d) +: ok=\d+ +changed=(\d+)", out, re.M)}


def test_the_role_creates_the_cluster_and_then_changes_nothing(hosts, store):
    app, db1, db2 = hosts["app"], hosts["db1"], hosts["db2"]
    changed = play(app)[1]
    assert all(changed[name] > 0 for name in SERVERS)
    status = db2.pgdba("status", "--check").out
    assert len(db2.pgdba("status", "-o", "json").json()["members"]) == 3, status
    url = db2.pgdba("app", "url", "shop").out.strip()
    assert "SSL connection" in db2.command("env", f"PGPASSWORD={SECRETS['shop_password']}", "psql", url, "-c", r"\conninfo").out
    manifests = list(pathlib.Path(store.files).rglob("backup.manifest._S3rver_object"))
    assert manifests and all(file.read_bytes().startswith(b"Salted__") for file in manifests), "the bucket has no encrypted backup"
    assert all(":9187 " in hosts[name].command("ss", "-Hltn").out for name in SERVERS)
    assert not db1.command("grep", "-rls", SECRETS["shop_password"], "/run", "/tmp", "/home", "/var/log", code=None).out

    assert play(app)[1] == dict.fromkeys(SERVERS, 0)

    # A first server that has left must join again instead of creating another cluster.
    db1.pgdba("node", "leave", "--yes", seconds=180)
    out, changed = play(app, "--limit db1", code=None)
    assert changed.get("db1") == 1 and len(db2.pgdba("status", "-o", "json").json()["members"]) == 3, out
