"""Reads and changes a cluster of `pgdba up` through the REST API of its agents."""
import contextlib
import json
import pathlib

import yaml

from .waiting import wait_until


def patch(cluster, change):
    status, text = cluster.primary().rest("/config", "PATCH", change)
    assert status == 200, text
    return json.loads(text)


@contextlib.contextmanager
def edited(node, edit):
    """The member runs with a patroni.yml that `edit` has changed."""
    path = pathlib.Path(node.folder, "patroni.yml")
    before = path.read_text()
    settings = yaml.safe_load(before)
    edit(settings)
    path.write_text(yaml.safe_dump(settings))
    assert node.rest("/reload", "POST")[0] == 202
    try:
        yield
    finally:
        path.write_text(before)
        assert node.rest("/reload", "POST")[0] == 202


def members(node):
    return {member["name"]: member for member in json.loads(node.rest("/cluster")[1])["members"]}


def tag(node, **tags):
    path = pathlib.Path(node.folder, "patroni.yml")
    path.write_text(yaml.safe_dump({**yaml.safe_load(path.read_text()), "tags": tags}))
    assert node.rest("/reload", "POST")[0] == 202
    wait_until("the tags are published", 30, lambda: members(node)[node.name].get("tags", {}) == tags)


def post_switchover(leader, candidate):
    answer = leader.rest("/switchover", "POST", {"leader": leader.name, "candidate": candidate.name}, seconds=60)
    assert answer[0] == 200 and "Successfully" in answer[1], answer
