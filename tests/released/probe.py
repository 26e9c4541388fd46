"""Shared parts of offers.py: run a command or send a request, and describe the result as lines that can be compared."""
import json
import os
import re
import shlex
import subprocess
import sys
import time
import urllib.error
import urllib.request

TIMEOUT = 240
# Labels whose values are fixed words that alert rules select on.
ENUMERATED_LABELS = ("cause", "place")
# Present only if the agent that created the cluster is still running.
TRANSIENT_VALUES = ("bootstrap",)
# Present only while an agent has a warning, for example about the installed version of etcd.
TRANSIENT_FIELDS = ("pgdba.warnings",)


def fields(value, path=""):
    """The path of every field; the items of a list count as one."""
    if isinstance(value, dict):
        for key, item in value.items():
            yield f"{path}.{key}".lstrip(".")
            yield from fields(item, f"{path}.{key}")
    elif isinstance(value, list):
        for item in value:
            yield from fields(item, f"{path}[]")


def json_fields(text):
    try:
        return sorted(set(fields(json.loads(text))).difference(TRANSIENT_FIELDS))
    except ValueError:
        return []


def metrics(text):
    """The name, type and labels of every metric. Each label is a separate item, so that adding a label is compatible."""
    found = {f"{name} is a {kind}" for name, kind in re.findall(r"^# TYPE (\S+) (\S+)", text, re.M)}
    for name, labels in re.findall(r"^(\w+)(?:\{(.*)\})? ", text, re.M):
        found.add(name)
        for label, value in re.findall(r'(\w+)="((?:[^"\\]|\\.)*)"', labels):
            found.add(f"{name}{{{label}}}")
            if label in ENUMERATED_LABELS and value not in TRANSIENT_VALUES:
                found.add(f"{name}{{{label}={value}}}")
    return sorted(found)


def open_url(url, method="GET", body="", headers=None, tls=None):
    """The response, whatever its status."""
    request = urllib.request.Request(url, body.encode() or None, headers or {}, method=method)
    try:
        return urllib.request.urlopen(request, timeout=TIMEOUT, context=tls)
    except urllib.error.HTTPError as error:
        return error


def fetch(url, *arguments, **options):
    with open_url(url, *arguments, **options) as response:
        return response.status, response.read().decode()


def wait_for(what, condition):
    """Waits for the state that the next probes need, so that their results do not depend on timing."""
    deadline = time.monotonic() + 120
    while True:
        try:
            last = condition()
        except (OSError, ValueError, LookupError, TypeError) as error:
            last = error
        else:
            if last:
                return last
        if time.monotonic() > deadline:
            sys.exit(f"timed out waiting until {what}; last result: {last!r}")
        time.sleep(0.2)


class Probe:
    # The sections that need 54a0882 or later, which introduced `pgdba top`.
    SECTIONS_SINCE_54A0882 = ()
    replicas = 2

    def __init__(self, program, name):
        self.program, self.name = program, name

    def supports(self, section):
        return section not in self.SECTIONS_SINCE_54A0882 or re.search(r"^  top\s", self.run("--help").stdout, re.M)

    def run(self, *words, variables=()):
        environment = {**{key: value for key, value in os.environ.items() if not key.startswith("PATRONI_")}, **dict.fromkeys(variables, "x")}
        return subprocess.run([self.program, *words], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT, env=environment)

    def command(self, line, named=True, **values):
        """Runs `line` and returns its exit code and JSON fields. `values` fill its placeholders; `named` adds --name."""
        words = [word.format(name=self.name, **values) for word in shlex.split(line)]
        if named:
            at = words.index("--") if "--" in words else len(words)
            words[at:at] = ["--name", self.name]
        done = self.run(*words)
        print(f"`{line}`: exit code {done.returncode}", done.stderr.strip()[-300:], file=sys.stderr)
        return [f"`{line}` ends with {done.returncode}", *(f"`{line}`: {field}" for field in json_fields(done.stdout) if "json" in line)]

    def doctor(self, *options):
        """The findings depend on the machine and the date, so only the top-level fields and the meaning of the exit code are described."""
        done = self.run("doctor", "--name", self.name, *options)
        line, report = " ".join(["doctor", *options]), json.loads(done.stdout or "{}")
        if done.returncode == {True: 0, False: 1}.get(report.get("healthy")):
            yield f"`{line}` ends with 0 if healthy, otherwise with 1"
        yield from (f"`{line}`: {field}" for field in sorted(report))

    def status(self):
        return json.loads(self.run("status", "--name", self.name, "-o", "json").stdout)

    def settle(self):
        """Waits until all replicas stream and belong to the synchronous quorum. Returns the leader and the replicas, as in `status`."""
        def members():
            status = self.status()
            leaders = [member for member in status["members"] if member["name"] == status["leader"]]
            replicas = [member for member in status["members"] if member["state"] == "streaming" and member["sync_state"] == "quorum"]
            if status["healthy"] and len(leaders) == 1 and len(replicas) == self.replicas:
                return leaders[0], replicas
            raise ValueError(status)
        return wait_for(f"the cluster has a leader and {self.replicas} quorum replicas", members)
