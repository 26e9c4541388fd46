"""Reads the findings of `pgdba doctor`, and runs the commands that they recommend."""
import subprocess

from .waiting import wait_until

# Checks that depend on the machine that runs the tests, or on Debian's etcd.
OF_THE_MACHINE = {"disk", "memory", "processors", "etcd", "version"}


def doctor(cluster, *options, code=None, seconds=60):
    """The findings by the name of their check."""
    done = cluster.run("doctor", cluster.name, "--json", *options, code=code, seconds=seconds)
    told = done.json()
    wrong = any(finding["urgency"] != "advice" for finding in told["findings"])
    assert done.code == (1 if wrong else 0) and told["healthy"] is not wrong, done
    urgencies = [finding["urgency"] for finding in told["findings"]]
    assert urgencies == sorted(urgencies, key=["now", "soon", "advice"].index)
    return {finding["check"]: finding for finding in told["findings"] if finding["check"] not in OF_THE_MACHINE}, told["unknown"]


def finds(cluster, check, part, seconds=40):
    """Waits for a finding of this check that contains `part`, which must also appear in the text output."""
    def look():
        found = doctor(cluster)[0].get(check)
        return found if found and part in found["text"] else None
    found = wait_until(f"doctor finds {check}", seconds, look, every=0.5)
    assert part in cluster.run("doctor", "--name", cluster.name, code=1).out
    return found


def run_remedy(cluster, finding, more=""):
    """Runs the command that the finding recommends."""
    done = subprocess.run(finding["command"] + more, shell=True, capture_output=True, text=True, timeout=120, env=cluster.environment(), cwd="/",
                          stdin=subprocess.DEVNULL)
    assert done.returncode == 0, (finding, done)
