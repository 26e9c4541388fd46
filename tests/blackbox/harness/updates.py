"""Installs updates in a local cluster, or on one server of harness/lan.py. The mounts are private to that server and last until it is powered off.

    update_postgres(server)                                 # a new build of the version that it runs; needs no download
    update_postgres(server, programs("16.9"))               # for a server created with --pg-bin-dir programs("16.8")
    update_pgdba(server)
    apply_updates(server)
"""
import json
import os
import subprocess
import tempfile

from .cluster import PROGRAM
from .nodes import CONFIG_DIR
from .waiting import wait_until

RESTART = ("cluster", "restart", "--pending", "--yes")


def install_in_cluster(cluster, source, mode="755"):
    """Root's directory is not accessible to the cluster's user."""
    os.makedirs(f"{cluster.base}/bin", 0o755 if cluster.user else 0o700, exist_ok=True)
    cluster.program = f"{cluster.base}/bin/pgdba"
    subprocess.run(["install", "-m", mode, source, cluster.program], check=True)


def postmasters(cluster):
    return [node.postmaster().pid for node in cluster.nodes.values()]


def assert_no_client_error(journal):
    written = journal.count("ok")
    wait_until("more writes", 60, lambda: journal.count("ok") > written + 20)
    journal.stop()
    assert [write for write in journal.snapshot() if write.outcome != "ok"] == [] and journal.refusals == 0
    journal.verify(60).check(at_least=20)


def isolate(server, directory):
    """Gives the server a private, writable view of a directory."""
    if server.command("findmnt", "--source", "pgdba-update", "--mountpoint", directory, code=None).code != 0:
        upper, work = tempfile.mkdtemp(dir=server.base), tempfile.mkdtemp(dir=server.base)
        os.chmod(upper, 0o755)
        server.command("mount", "-t", "overlay", "pgdba-update", "-o", f"lowerdir={directory},upperdir={upper},workdir={work}", directory)


def replace_program(server, path, source):
    """Replaces a file by rename, as dpkg does."""
    isolate(server, os.path.dirname(path))
    server.command("sh", "-ec", 'install "$0" "$1.new"; mv "$1.new" "$1"', source, path)


def postgres_bin_dir(server):
    return json.loads(server.command("cat", f"{CONFIG_DIR}/node.json").out)["bin_dir"]


def update_postgres(server, new_bin_dir=None):
    bin_dir = postgres_bin_dir(server)
    if new_bin_dir:
        server.command("mount", "--bind", os.path.dirname(new_bin_dir), os.path.dirname(bin_dir))
    else:
        replace_program(server, f"{bin_dir}/postgres", f"{bin_dir}/postgres")


def update_pgdba(server, source=PROGRAM):
    replace_program(server, PROGRAM, source)


def outdated(status):
    """The outdated programs in the JSON output of `status`, as {(host, program)}."""
    return {(entry["host"], entry["program"]) for entry in status["updates"]["programs"] if entry["outdated"]}


def apply_updates(server):
    """Returns the restarted programs in order, as [(host, program)]."""
    done = server.pgdba(*RESTART, "-o", "json", seconds=400)
    print(done.err)
    assert done.json()["remaining"] == done.json()["unchecked"] == [], done
    return [(entry["host"], entry["program"]) for entry in done.json()["restarted"]]
