"""The testbed with pgdba.route_reads on: a primary and an asynchronous replica under their agents, and a pooler that follows them."""
import collections
import contextlib
import types

from harness.agents import Site
from harness.cluster import PROGRAM
from harness.pooler import BIN, SUPERUSER, open_folder
from harness.routed_reads import read_counts
from harness.waiting import wait_until
from harness.wire import Wire, query

from . import schema
from .testbed import Testbed, make_pooler

PRIMARY, REPLICA = "primary", "replica"
# See testbed.SERVER_SETTINGS. The agent requires worker processes.
PARAMETERS = {"fsync": "off", "autovacuum": "off", "max_parallel_workers": 0, "jit_provider": "none"}
SLEEP = "select pg_sleep(3600)"
SLEEPING = f"from pg_stat_activity where query = '{SLEEP}' and wait_event = 'PgSleep'"


class RoutingTestbed(Testbed):
    login_wait = 0.2  # kLongestClusterLoginWait

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.reads, self.not_routed = collections.Counter(), collections.Counter()

    def reset(self):
        super().reset()
        self.administrator.sql(f"alter database {schema.DATABASE} set pgdba.route_reads = on")

    @contextlib.contextmanager
    def second_port(self, pool_size):
        """A statement in another database keeps the primary busy. The pooler counts work only once a client has routing on."""
        with super().second_port(pool_size) as port, Wire(port, options="-c pgdba.route_reads=on") as sleeper:
            sleeper.send(query(SLEEP))
            wait_until("the primary is busy", 30, lambda: self.administrator.sql(f"select {SLEEPING}"), every=0.003)
            try:
                yield port
            finally:
                if self.pooler.running():
                    console = self.pooler.conninfo("pgbouncer")
                    self.reads += read_counts(console)
                    self.not_routed += read_counts(console, "not_routed")
                self.administrator.sql(f"select pg_terminate_backend(pid) {SLEEPING}")

    def summary(self):
        return f"{self.reads[REPLICA]} reads on the replica and {self.reads[PRIMARY]} on the primary; not routed: {dict(self.not_routed.most_common())}"


@contextlib.contextmanager
def running_testbed(binaries=BIN, program=PROGRAM, seconds=20, recovery="off", tracking=None):
    with open_folder() as directory, contextlib.ExitStack() as stack:
        site = Site(directory)
        stack.callback(site.end)
        for name in (PRIMARY, REPLICA):
            site.agent(name, dcs={"ttl": 30, "retry_timeout": 10}, bin_dir=binaries, parameters=PARAMETERS)
            site.wait_leader(PRIMARY)
        site.wait_replica(REPLICA, PRIMARY)
        site.sql(PRIMARY, f"create database {schema.DATABASE} template template0 locale 'C' encoding 'UTF8'")
        pooler = make_pooler(site.make("pooler"), "role=primary", program, recovery, tracking, admin_users=SUPERUSER, cluster_scope="shop",
                             cluster_dcs=f"etcd://{site.etcd.endpoints[0]}")
        primary = types.SimpleNamespace(port=site.ports[PRIMARY], log=site.agents[PRIMARY].log)
        with Wire(primary.port, database=schema.DATABASE, seconds=120) as administrator:
            yield RoutingTestbed(primary, administrator, pooler, seconds, recovery)
