"""Versions of pgBackRest that pgdba cannot use, its warnings, and the responses of S3 to a wrong region."""
import contextlib
import http.server
import json
import os
import pathlib
import shutil
import ssl
import subprocess
import threading

import pytest

from harness import servers
from harness.commands import pgdba
from harness.lone import Lone
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(300)
CREDENTIALS = {"PGDBA_S3_KEY": "key", "PGDBA_S3_SECRET": "secret"}


@pytest.fixture
def lone(program, folder):
    """An agent whose PATH begins with the directory `bin`. Its environment has an option at which pgBackRest warns."""
    one = Lone(folder)
    os.mkdir(f"{folder}/bin")
    try:
        one.configure()
        one.agent.environment = {"PATH": search_path(one), "PGBACKREST_UNKNOWN_OPTION": "y"}
        one.agent.start()
        wait_until("it leads", 90, lambda: servers.http(f"http://127.0.0.1:{one.rest}/primary")[0] == 200)
        yield one
    finally:
        one.close()


def search_path(one):
    return f"{one.directory}/bin:{os.environ['PATH']}"


def report_version(one, version):
    """The installed program does all other work."""
    script = pathlib.Path(one.directory, "bin", "pgbackrest")
    script.write_text(f'#!/bin/sh\ntest "$1" = version && exec echo pgBackRest {version}\nexec {shutil.which("pgbackrest")} "$@"\n')
    script.chmod(0o755)


def backup(one, *arguments, **options):
    return pgdba(one, "backup", *arguments, url=f"127.0.0.1:{one.rest}", seconds=200, PATH=search_path(one), **CREDENTIALS, **options)


def configuration(one):
    return json.loads(servers.http(f"http://127.0.0.1:{one.rest}/config")[1])


@contextlib.contextmanager
def store_that_responds(directory, status):
    """Yields the options for a local store that rejects every request with this status."""
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(status)
            self.send_header("Content-Length", "0")
            self.send_header("Connection", "close")
            self.end_headers()
        do_HEAD = do_GET

    key, certificate = f"{directory}/store.key", f"{directory}/store.crt"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=127.0.0.1", "-keyout", key, "-out", certificate],
                   check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield "--endpoint", f"127.0.0.1:{server.server_port}", "--store-ca", certificate
        finally:
            server.shutdown()


def test_an_old_version_is_refused_before_anything_changes(lone):
    """Version 2.37 failed after archiving was enabled."""
    before, repository = configuration(lone), f"{lone.directory}/repository"
    report_version(lone, "2.37")
    assert "install version 2.39 or later" in backup(lone, "enable", "--repo", repository, "--yes", code=3).err
    assert configuration(lone) == before and not os.path.exists(repository)
    os.mkdir(repository)
    assert "install version 2.39 or later" in backup(lone, "list", "--repo", repository, code=3).err


def test_warnings_are_not_parsed(lone):
    """A warning on stderr made the output of `info` "not JSON"."""
    backup(lone, "enable", "--repo", f"{lone.directory}/repository", "--yes", "--every=never")
    assert len(json.loads(backup(lone, "list", "-o", "json").out)["backups"]) == 1


def test_dots_in_a_bucket_name_need_a_newer_version(lone):
    report_version(lone, "2.57.0")
    with store_that_responds(lone.directory, 404) as store:
        refused = backup(lone, "enable", "--repo", "s3://backups.example/shop", *store, "--yes", code=3).err
    assert "with dots; install version 2.58 or later" in refused


@pytest.mark.parametrize("status", [301, 400])
def test_a_wrong_region_is_named(lone, status):
    before = configuration(lone)
    with store_that_responds(lone.directory, status) as store:
        failed = backup(lone, "enable", "--repo", "s3://bucket/shop", "--region", "eu-west-1", *store, "--yes", code=1).err
    assert f"failed with {status}" in failed and "in region eu-west-1; --region" in failed
    assert configuration(lone) == before
