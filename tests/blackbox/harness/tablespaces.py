"""Directories and tablespaces outside the data directory of a cluster of `pgdba up`."""
import os

from .waiting import wait_until


def disk(cluster, name):
    """A directory outside of the cluster's, owned by the user that its PostgreSQL runs as."""
    path = os.path.join(cluster.base, name)
    os.mkdir(path, 0o700)
    owner = os.stat(cluster.data_dir)
    if os.geteuid() == 0:
        os.chown(path, owner.st_uid, owner.st_gid)
    return path


def as_the_released_version_made_it(cluster):
    """Three nodes that write into one directory."""
    for node in cluster.nodes.values():
        os.chmod(os.path.join(node.data, "pg_tblspc"), 0o700)
    path = disk(cluster, "fast")
    primary = cluster.primary()
    primary.sql(f"create tablespace fast location '{path}'")
    primary.sql("create table big tablespace fast as select g a, md5(g::text) t from generate_series(1, 20000) g")
    for node in cluster.nodes.values():
        wait_until(f"{node.name} has the table", 30, lambda node=node: node.sql("select count(*) from big")[0] == "20000")
    return path
