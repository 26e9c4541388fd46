"""Members with scripts and stand-ins for a watchdog device, on a Site of agents.py."""
import json
import os
import pathlib
import signal

import pytest
import yaml

from . import processes
from .servers import http, kill_everything_below
from .waiting import wait_until

ACTIONS = ("on_start", "on_stop", "on_restart", "on_reload", "on_role_change")
# Records its call. The file NAME.hangs makes it wait for a child in another process group, and NAME.fails makes it fail.
SCRIPT = """#!/bin/sh
here=$(dirname "$0")
echo "$PWD ${NOTIFY_SOCKET-unset}" > "$here/environment"
echo "$*" >> "$here/calls"
if [ -e "$here/$1.hangs" ]; then
  timeout 300 sh -c 'echo $$ > "$0.pid"; while [ -e "$0.hangs" ]; do sleep 0.1; done' "$here/$1"
fi
[ ! -e "$here/$1.fails" ]
"""


class Member:
    def __init__(self, site, name, scope="shop", watchdog=None, environment=None, **dcs):
        self.site, self.name, self.scope = site, name, scope
        self.directory = pathlib.Path(site.make(name))
        self.device = self.directory / "device"
        site.write(self.device, "")
        script = site.write(self.directory / "the script", SCRIPT)
        script.chmod(0o755)
        self.seen = 0
        top = {"watchdog": {"driver": "testing", "device": str(self.device), **watchdog}} if watchdog is not None else {}
        self.agent = site.agent(name, scope=scope, dcs={"ttl": 10, **dcs}, bootstrap={"delay": 0}, top=top, environment=environment,
                                use_pg_rewind=True, remove_data_directory_on_rewind_failure=True, callbacks=dict.fromkeys(ACTIONS, f"'{script}'"),
                                pre_promote=f"'{script}' pre_promote", before_stop=f"'{script}' before_stop")

    def rest(self, path, method="GET", **body):
        return http(f"http://127.0.0.1:{self.agent.rest}/{path}", method, json.dumps(body) if method != "GET" else None, seconds=90)[0]

    def wait_role(self, role):
        wait_until(f"{self.name} answers /{role}", 90, lambda: self.rest(role) == 200)
        return self

    def sql(self, statement):
        return self.site.sql(self.name, statement)

    def reload(self, section, **changes):
        self.agent.settings[section].update(changes)
        self.site.write(self.agent.path, yaml.safe_dump(self.agent.settings))
        self.agent.child.send_signal(signal.SIGHUP)

    def kill(self):
        self.agent.kill()
        kill_everything_below(str(self.directory))

    def all_calls(self):
        return (self.directory / "calls").read_text().splitlines()

    def calls(self):
        """Without on_reload, which is not ordered with the others."""
        return [line for line in self.all_calls() if not line.startswith("on_reload")]

    def expect(self, *calls):
        """These are the next calls. Those of callbacks end with the scope."""
        expected = [f"{call} {self.scope}" if call.startswith("on_") else call for call in calls]
        end = self.seen + len(calls)
        wait_until(f"{self.name} runs {calls}", 90, lambda: len(self.calls()) >= end)
        assert self.calls()[self.seen:end] == expected
        self.seen = end

    def flag(self, name):
        (self.directory / name).touch()
        return self.directory / name

    def hanging(self, script):
        path = self.directory / f"{script}.pid"
        process = wait_until(f"{script} hangs", 60, lambda: processes.read(int(path.read_text())))
        path.unlink()
        return process


def members(site, count, **options):
    first = Member(site, "m1", **options).wait_role("primary")
    first.expect("on_start primary")
    others = [Member(site, f"m{n}", **options) for n in range(2, count + 1)]
    for member in others:
        site.wait_replica(member.name, "m1")
        member.wait_role("quorum" if options.get("synchronous_mode") else "replica").expect("on_start replica")
    return first, *others


def signal_etcd(site, number):
    for server in site.etcd.members:
        os.kill(server.pid, number)


@pytest.fixture
def servers(site):
    """Replaces the fixture of this name in the files that import it."""
    return site
