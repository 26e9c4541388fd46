"""A quorum cluster with a second pooler, whose server connections pass through a relay that can cut them at any protocol message.

The pooler reads the cluster's etcd through a proxy that replaces the port in each member's conn_url. With cluster_api it would not verify pgdba.term.
"""
import contextlib
import os
import re

from . import ports
from .cluster import Cluster, destroy, fresh_folder
from .etcd_proxy import EtcdProxy
from .pooler import Pooler, open_folder
from .relay import Relay
from .waiting import TimedOut, wait_until
from .wire import Wire

DATABASES = {"postgres": "role=primary", "postgres_ro": "dbname=postgres role=replica"}


class LossyPooler(Pooler):
    def wire(self, mode=None, database="postgres", **parameters):
        """A raw protocol client, optionally with this value of pgdba.transaction_recovery."""
        if mode:
            parameters["options"] = f"-c pgdba.transaction_recovery={mode} {parameters.get('options', '')}".strip()
        return Wire(self.port, database=database, **parameters)


class LossyCluster:
    """Adds a relay to a running Cluster."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.relay = Relay(cluster.nodes.values())
        self.etcd = EtcdProxy(cluster, [(port, proxy.port) for port, proxy in self.relay.proxies.items()])

    @contextlib.contextmanager
    def pooler(self, databases=DATABASES, relayed=True, roles=(), **settings):
        """A running pooler in transaction mode. It trusts the user postgres, the user admin on the console, and `roles`, whose password is "secret"."""
        with open(self.cluster.endpoints.passfile) as file:
            password = re.search(r"^(?:[^:\n]*:){3}postgres:(.*)", file.read(), re.M)[1]
        etcd = {"cluster_dcs": f"etcd://127.0.0.1:{self.etcd.port}"} if relayed else self.cluster.etcd_pooler_settings()
        defaults = {**etcd, "cluster_scope": self.cluster.name, "pool_mode": "transaction", "max_prepared_statements": 200,
                    "server_tls_sslmode": "disable", "admin_users": "admin"}
        with open_folder() as directory:
            users = f'"postgres" "{password}"\n"admin" ""\n' + "".join(f'"{role}" "secret"\n' for role in roles)
            pooler = LossyPooler(directory, dict(databases), users, **{**defaults, **settings})
            try:
                pooler.start()
                try:
                    wait_until("the pooler reaches the cluster", 30, lambda: pooler.value(database=next(iter(databases))))
                except TimedOut as error:
                    raise TimedOut(f"{error}\n{pooler.tail()}") from error
                yield pooler
                pooler.quit()
            finally:
                self.relay.disarm()
                pooler.stop()
                self.relay.disconnect(only_severed=True)

    def close(self):
        self.etcd.close()
        self.relay.close()


@contextlib.contextmanager
def lossy_cluster(profile="standard"):
    """A LossyCluster on a new three-node cluster. The profile "fast" has the 3 s lease."""
    with ports.offset() as offset:
        cluster = Cluster(fresh_folder(), offset=offset, name=f"lossy{os.getpid()}", profile=profile)
        try:
            cluster.up()
            cluster.wait_healthy()
            with contextlib.closing(LossyCluster(cluster)) as lossy:
                yield lossy
        finally:
            destroy(cluster)
