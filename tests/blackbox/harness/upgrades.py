"""Other PostgreSQL versions, and the checks that follow a major upgrade."""
import contextlib
import functools
import json
import os
import pathlib
import re
import shutil
import subprocess

from . import tree
from .journal import INSERT, same_everywhere
from .traffic import Traffic
from .waiting import wait_until


@functools.cache
def programs(version):
    return subprocess.run([tree.ROOT / "tools" / "postgres-version", str(version)], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def with_pg_upgrade(cluster, version, commands):
    """A copy of the program directory in which these shell commands replace the conversion. "$real" is pg_upgrade."""
    directory = shutil.copytree(programs(version), os.path.join(cluster.base, "programs"), copy_function=os.symlink)
    script = pathlib.Path(directory, "pg_upgrade")
    script.unlink()
    script.write_text(f'#!/bin/sh\nreal={programs(version)}/pg_upgrade\ncase "$*" in *--check*) exec "$real" "$@";; esac\n{commands}\n')
    script.chmod(0o755)
    return directory


def install_newer_pgbackrest(directory):
    """Copies Debian 13's pgBackRest, which supports PostgreSQL 17, with its libraries. Returns a command that activates it in a mount namespace."""
    root = subprocess.run([tree.TOOL, "13", "--packages", "pgbackrest"], check=True, stdout=subprocess.PIPE, text=True).stdout.split()[-1]
    libraries = subprocess.run(tree.command("13", ["ldd", "/usr/bin/pgbackrest"]), check=True, stdout=subprocess.PIPE, text=True).stdout
    private = pathlib.Path(directory, "lib")
    private.mkdir()
    for path in ["/usr/bin/pgbackrest", *re.findall(r"(/\S+) \(0x", libraries)]:
        shutil.copy(root + path, private)
    script = pathlib.Path(directory, "pgbackrest")
    script.write_text(f'#!/bin/sh\nexec {next(private.glob("ld-linux*"))} --library-path {private} --argv0 pgbackrest {private}/pgbackrest "$@"\n')
    for path in (directory, private, script):
        os.chmod(path, 0o755)
    return f"mount --bind {script} /usr/bin/pgbackrest"


class UpgradeTraffic(Traffic):
    """Timelines start again in a new version, so writes are ordered by both."""

    insert = INSERT + " + current_setting('server_version_num')::int / 10000 * 1000"


@contextlib.contextmanager
def writers(endpoints, errors_allowed=False):
    with UpgradeTraffic(endpoints, writers=4, patience=150, write_patience=150, read_write=False) as journal:
        journal.wait_steady()
        yield journal
        journal.settle()
        journal.stop()
        journal.report("upgrade")
        journal.verify().check()
        assert errors_allowed or (journal.errors(), journal.refusals) == ([], 0)


def upgrade(cluster, *arguments, code=0):
    result = cluster.run("cluster", "upgrade", "--name", cluster.name, "--yes", "--timeout", 120, *arguments, seconds=300, code=code)
    print(result.err)
    return result


def record(node):
    return json.loads(node.rest("/pgdba/upgrade", "POST", {"job": "state"})[1])["result"].get("record", {})


def major(node):
    return int(pathlib.Path(node.data, "PG_VERSION").read_text())


def check_members(cluster, version, nodes=None):
    """They run this version with equal rows, pass amcheck, and have nothing left of the other version."""
    nodes = list(nodes or cluster.nodes.values())
    cluster.primary().sql("create extension if not exists amcheck", 60)
    wait_until("equal rows", 60, lambda: same_everywhere(cluster.endpoints, [node.port for node in nodes]))
    for node in nodes:
        assert node.sql("select current_setting('server_version_num')::int / 10000")[0] == str(version)
        wait_until("amcheck is replicated", 30, lambda: node.sql("select 'bt_index_check(regclass)'::regprocedure"))
        node.sql("select count(bt_index_check(oid, true)) from pg_class where relkind = 'i' and relam = 403 and relpersistence = 'p'", 120)
        wait_until("the workspace is removed", 30, lambda: not {"upgrade", "upgrade.json"} & set(os.listdir(node.data + ".pgdba")))


def to(version):
    return "--pg-bin-dir", programs(version)


def script(node, statements):
    for statement in statements.split(";"):
        node.sql(statement, 60)
