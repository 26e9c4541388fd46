"""A major upgrade in containers. Both versions are mounted, because PG_NEXT needs the PostgreSQL project's package archive."""
import json
import os

import pytest

from harness.upgrades import programs, writers
from stack import NODES

pytestmark = pytest.mark.timeout(900)


def test_upgrade_survives_new_containers(bare):
    stack = bare(files=("docker-compose.yml", "newer.yml"))
    old, new = (os.path.dirname(programs(version)) for version in (17, 18))
    volumes = [f"{old}:/usr/lib/postgresql/17:ro", f"{old}:{old}:ro", f"{new}:{new}:ro"]
    (stack.work / "newer.yml").write_text(json.dumps({"services": {name: {"volumes": volumes} for name in NODES}}))
    stack.up()
    stack.wait_healthy()
    stack.sh("../../bin/pgdba cluster connect --name here --patroni-url http://localhost:8008 --pg-host localhost")
    with writers(stack.pooled()) as journal:
        for option in (f"--pg-bin-dir {programs(18)}", "--finish"):
            stack.sh(f"../../bin/pgdba cluster upgrade {option} --yes --timeout 120", seconds=300, environment=stack.rest_environment())
    stack.compose("down")
    stack.up()
    stack.wait_healthy()
    journal.verify().check()
    assert {stack.sql("show server_version_num", port=port)[0][:2] for port, _ in NODES.values()} == {"18"}
