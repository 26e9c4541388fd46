"""Tablespaces of `up`: its nodes share a machine, so a tablespace would be one directory for all of them. A reinit of a replica once
emptied the primary's; and each node could write its old pages over the others'."""
import os

from harness.tablespaces import as_the_released_version_made_it, disk

LOCATION = "select pg_tablespace_location(oid) from pg_tablespace where spcname = 'fast'"


def files(directory):
    return sorted(os.path.join(root, name) for root, _, names in os.walk(directory) for name in names)


def test_nobody_creates_a_tablespace_and_an_old_one_is_parted(fresh):
    path = disk(fresh, "new")
    result = fresh.run("psql", "--name", fresh.name, "--", "-c", f"create tablespace more location '{path}'", code=1)
    assert "Permission denied" in result.err, result
    assert files(path) == []
    logs = fresh.run("logs", "--name", fresh.name).out
    assert "CREATE TABLESPACE" in logs

    shared = as_the_released_version_made_it(fresh)
    fresh.down()
    said = fresh.up().err
    assert "cloned again" in said, said
    fresh.wait_healthy(seconds=60)
    places = {node.sql(LOCATION)[0] for node in fresh.nodes.values()}
    assert len({os.path.realpath(place) for place in places}) == 3, places
    leader = fresh.primary()
    assert leader.sql(LOCATION)[0] == shared
    before = files(shared)
    replica = next(node for node in fresh.nodes.values() if node is not leader)
    fresh.run("cluster", "reinit", replica.name, "--name", fresh.name, "--yes", seconds=90)
    fresh.run("cluster", "restart", leader.name, "--name", fresh.name, "--yes", seconds=90)
    assert files(shared) == before
    fresh.wait_healthy()
    for node in fresh.nodes.values():
        assert node.sql("select count(*), sum(a) from big") == ("20000", "200010000"), node.name
    assert shared in fresh.purge().err
    assert files(shared) == before
