"""Keys of the postgresql section: in the dynamic configuration, by role, and for files and programs."""
import json
import pathlib

import pytest

from existing_server_test import site  # noqa: F401
from harness.servers import http

pytestmark = pytest.mark.timeout(300)
LEASE = {"ttl": 10}


def call(agent, method, path, body=None):
    status, text = http(f"http://127.0.0.1:{agent.rest}{path}", method, body and json.dumps(body), seconds=60)
    assert status in (200, 202), text
    return text


def test_dynamic_keys_apply_to_the_first_clone(site):  # noqa: F811
    first = site.agent("a", dcs=LEASE, bootstrap={"delay": 0})
    site.wait_leader("a", 90)
    log = pathlib.Path(site.folder, "method.log")
    script = site.write(f"{site.folder}/method", f'echo "$@" > {log}; exit 1')
    call(first, "PATCH", "/config", {"postgresql": {
        "create_replica_methods": ["mine", "basebackup"], "mine": {"command": f"/bin/sh {script}", "note": "\N{ELEPHANT}"},
        "basebackup": {"label": "dynamic"}, "rewind": 5, "data_dir": "/nonexistent", "database": "template1"}})
    site.said("a", "postgresql.rewind: expected a list or a map")
    site.said("a", "postgresql.database changed: this requires a restart of the agent")
    second = site.agent("b")
    site.wait_replica("b", "a")
    assert "--note=\N{ELEPHANT}" in log.read_text()
    assert "LABEL: dynamic" in pathlib.Path(site.data("b"), "backup_label.old").read_text()
    assert "unknown setting" not in second.tail(400)
