"""Deletes the data of etcd or of a member in a stopped cluster of `pgdba up`."""
import glob
import os
import re
import shutil


def lose_etcd(cluster):
    """As after a wiped volume: the directories of all etcd members are empty."""
    directories = glob.glob(os.path.join(cluster.data_dir, "etcd*", "data")) or glob.glob(os.path.join(cluster.data_dir, "etcd*"))
    assert directories
    for directory in directories:
        for name in os.listdir(directory):
            path = os.path.join(directory, name)
            if name == "member" or directory.endswith("/data"):
                shutil.rmtree(path) if os.path.isdir(path) else os.remove(path)


def lose_disk(node):
    for name in os.listdir(node.folder):
        if name.startswith("data"):
            shutil.rmtree(os.path.join(node.folder, name))


def missing(cluster):
    """The members that status reports as needed to determine the latest WAL position."""
    for problem in cluster.status(code=None)["problems"]:
        if found := re.search("position is unknown without (.*): start the missing members, or run pgdba cluster recover", problem):
            return found[1]
    return ""
