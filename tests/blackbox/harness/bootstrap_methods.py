"""Members with a WAL archive, and with scripts as bootstrap and replica methods."""
import json
import os
import pathlib

from .agents import BIN
from .servers import http
from .standby_clusters import Clusters
from .waiting import wait_until


class Members(Clusters):
    def __init__(self, servers):
        super().__init__(servers)
        self.archive = servers.make("archive")
        self.restore = {"restore_command": f"test -f '{self.archive}/%f' && gzip -dc < '{self.archive}/%f' > %p"}
        command = f"gzip -1 < %p > {self.archive}/%f.tmp && mv {self.archive}/%f.tmp {self.archive}/%f"
        self.archiving = {"postgresql": {"parameters": {"archive_mode": "on", "archive_command": command}}}

    def launch(self, name, dcs=None, bootstrap=None, **postgresql):
        return self.site.agent(name, scope=name[0], dcs={"ttl": 8, **(dcs or {})}, bootstrap={"delay": 0, **(bootstrap or {})}, **postgresql)

    def lead(self, name, *arguments, **postgresql):
        self.launch(name, *arguments, **postgresql)
        self.wait_role("primary", name)

    def flush_archive(self, name):
        segment = self.site.sql(name, "select pg_walfile_name(pg_switch_wal())")[0]
        wait_until(f"{segment} is archived", 60, lambda: self.path(name, f"pg_wal/archive_status/{segment}.done").exists())
        return segment

    def path(self, name, file):
        return pathlib.Path(self.site.data(name), file)

    def log(self, name):
        return self.site.agents[name].tail(20000)

    def keys(self):
        return self.site.run("etcdctl", "--endpoints", self.site.etcd.endpoints[0], "get", "--prefix", "/", "--keys-only").split()

    def published_state(self, name):
        return next(member["state"] for member in json.loads(http(self.url(name, "cluster"))[1])["members"] if member["name"] == name)

    def script(self, name, body):
        """A command that records its calls. In `body`, the value of each --option is in $option."""
        path = os.path.join(self.site.directory, name)
        self.site.write(path, f"""(IFS='|'; echo "$PWD|$*") >> {path}.calls
            for option; do case $option in --*=*) export "${{option#--}}";; esac; done
            cd /
            {body}""")
        return f"sh -e {path}"

    def calls(self, name):
        """The working directory and the arguments of each call."""
        return [line.split("|") for line in pathlib.Path(self.site.directory, f"{name}.calls").read_text().splitlines()]

    def wait_for(self, name):
        return f"until test -e {self.site.directory}/{name}; do sleep 0.1; done"

    def basebackup(self, name, directory):
        return f"{BIN}/pg_basebackup -h 127.0.0.1 -p {self.site.ports[name]} -U postgres -c fast -N -D {directory}"

    def write_around_restore_point(self):
        self.write("a1")
        self.site.sql("a1", "select pg_create_restore_point('good')")
        self.write("a1")
        self.flush_archive("a1")

    def archived_source(self, **dcs):
        """Returns a backup of a1 with row 1 and without WAL. The archive has row 2, the restore point "good", and row 3."""
        self.lead("a1", {**self.archiving, "maximum_lag_on_failover": 2 ** 30, **dcs})
        self.write("a1")
        backup = os.path.join(self.site.directory, "backup")
        self.site.run(*self.basebackup("a1", backup).split(), "--wal-method=none")
        self.write_around_restore_point()
        return backup

    def no_leader_methods(self, backup):
        return {"create_replica_methods": ["needs_leader", "restore", "basebackup"], "recovery_conf": self.restore, "needs_leader": {"command": "false"},
                "restore": {"command": self.script("restore", f'cp -a {backup}/. "$datadir"'), "no_leader": True}}
