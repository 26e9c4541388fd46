"""Programs that root starts for a cluster have only the privileges of the cluster's user."""
import os
import pathlib
import pwd
import subprocess

import pytest

from harness.postgres import BIN

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root to change the user")


def test_child_programs_keep_no_id_of_root(make_cluster):
    """The real user remained root, so the loader ignored $ORIGIN. The supplementary groups were root's too."""
    cluster = make_cluster()
    installed = pathlib.Path(BIN)
    directory, record = pathlib.Path(cluster.base, "wrapped"), pathlib.Path(cluster.base, "ids")
    directory.mkdir()
    directory.chmod(0o755)
    record.touch()
    record.chmod(0o666)
    for program in installed.iterdir():
        if program.name != "postgres":
            (directory / program.name).symlink_to(program)
    (directory / "postgres").write_text(f'#!/bin/sh -p\ngrep -E "^(Uid|Gid|Groups|CapPrm):" /proc/$$/status > {record}\nexec {installed}/postgres "$@"\n')
    (directory / "postgres").chmod(0o755)
    subprocess.run([cluster.program, "up", "--name", cluster.name, "--data-dir", cluster.data_dir, "--port-offset", str(cluster.offset),
                    "--pg-bin-dir", directory, "--dry-run"], env=cluster.environment(), extra_groups=[0], check=True, timeout=60)
    ids = {name: set(values) for name, *values in map(str.split, record.read_text().splitlines())}
    user = pwd.getpwnam("postgres")
    assert ids == {"Uid:": {str(user.pw_uid)}, "Gid:": {str(user.pw_gid)}, "Groups:": set(map(str, os.getgrouplist("postgres", user.pw_gid))),
                   "CapPrm:": {"0" * 16}}
