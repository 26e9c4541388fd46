"""Several clusters on one Site. The first letter of a member's name is the scope of its cluster."""
import json
import os
import urllib.error
import urllib.request

from .client import Unreachable, ask
from .servers import http, kill_everything_below
from .waiting import wait_until


class Clusters:
    def __init__(self, servers):
        self.site = servers
        self.dcs = {}
        self.rows = 0

    def start(self, name):
        self.site.agent(name, scope=name[0], dcs={"ttl": 8, **self.dcs[name[0]]}, bootstrap={"delay": 0}, use_pg_rewind=True,
                        remove_data_directory_on_rewind_failure=True)

    def create(self, leader, *others, **dcs):
        self.dcs[leader[0]] = dcs
        self.start(leader)
        self.wait_role("leader", leader)
        for name in others:
            self.start(name)
        for name in others:
            self.site.wait_replica(name, leader)
            wait_until(f"{name} reports its position", 60, lambda: "xlog" in self.site.status(name), every=0.01)

    def source(self, *names, **more):
        return {"host": ",".join("127.0.0.1" for _ in names), "port": ",".join(str(self.site.ports[name]) for name in names), **more}

    def url(self, name, path):
        return f"http://127.0.0.1:{self.site.agents[name].rest}/{path}"

    def send(self, name, method, path, body):
        request = urllib.request.Request(self.url(name, path), json.dumps(body).encode(), method=method)
        try:
            with urllib.request.urlopen(request, timeout=60) as response:
                assert response.status == 200
        except urllib.error.HTTPError as error:
            raise AssertionError(f"{method} /{path} on {name}: {error.code} {error.read().decode()}") from None

    def configure(self, name, **settings):
        self.send(name, "PATCH", "config", settings)

    def wait_role(self, role, name):
        wait_until(f"{name} is the {role}", 90, lambda: http(self.url(name, role))[0] == 200)

    def first_with_role(self, role, *names):
        return wait_until(f"one of {names} is the {role}", 90, lambda: [name for name in names if http(self.url(name, role))[0] == 200])[0]

    def kill(self, name):
        self.site.agents[name].kill()
        kill_everything_below(os.path.join(self.site.directory, name))

    def write(self, name):
        self.rows += 1
        self.site.sql(name, "create table if not exists t (n int)")
        self.site.sql(name, f"insert into t values ({self.rows})")
        return self.rows

    def content(self, name):
        return self.site.sql(name, "select string_agg(n::text, ',' order by n) from t")[0].split(",")

    def replicates(self, primary, *standbys):
        """A new row arrives, and the standbys then have exactly the primary's rows."""
        self.write(primary)
        expected = self.content(primary)
        for name in standbys:
            wait_until(f"{name} has the rows of {primary}", 90, lambda: self.content(name) == expected)

    def rejects_clients(self, name):
        try:
            ask(self.site.conninfo(name) + " dbname=template1", "select 1", 10)  # pg_rewind is always admitted to postgres
        except Unreachable as error:
            if "rejects connection" in str(error):
                return True
            raise
        return False

    def copies(self, name):
        log = self.site.agents[name].tail(5000)
        return {"clones": log.count("copying the data directory"), "rewinds": log.count("running pg_rewind")}
