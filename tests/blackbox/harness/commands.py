"""Runs pgdba commands against a cluster on this machine."""
import os
import subprocess

from .cluster import PROGRAM, Cluster, Run


def pgdba(target, *words, code=0, seconds=60, url=None, **variables):
    """Runs a command and checks its exit code, unless `code` is None. `variables` are added to its environment.

    The target is a Cluster, which is selected by its name, or a Site or a Lone, which is selected by `url` or the addresses of its agents."""
    if isinstance(target, Cluster):
        return target.run(*words, "--name", target.name, code=code, seconds=seconds, environment=target.environment(**variables))
    words = (*words, "--patroni-url", url or target.patroni_url())
    done = subprocess.run([PROGRAM, *words], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=seconds,
                          env={"HOME": target.directory, "PATH": os.environ["PATH"], **variables})
    result = Run(("pgdba", *words), done.returncode, done.stdout, done.stderr)
    assert code is None or result.code == code, f"expected exit code {code}: {result}"
    return result


def switch_over(cluster, candidate=None, seconds=60, verify=True):
    """With `verify`, another node must be the primary afterwards."""
    former = cluster.primary() if verify else None
    pgdba(cluster, "cluster", "switchover", *(("--candidate", candidate.name) if candidate else ()), "--yes", seconds=seconds)
    assert not verify or cluster.primary() is not former


def manage(cluster, *arguments, code=0):
    return pgdba(cluster, "cluster", *arguments, "--yes", seconds=180, code=code)


def configure(cluster, *settings, code=0):
    return pgdba(cluster, "cluster", "config", "set", *settings, "--yes", code=code)


def log(cluster, *member):
    return pgdba(cluster, "logs", *member, "-n", "5000").out


def warnings(cluster):
    return " ".join(cluster.status(code=None)["warnings"])
