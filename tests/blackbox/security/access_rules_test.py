"""postgresql.pg_hba and other settings that a generated patroni.yml overrides, on a cluster of `pgdba up`."""
import concurrent.futures
import contextlib
import json
import select
import signal
import socket
import time

import pytest

from harness.client import Unreachable, ask
from harness.journal import CheckedThread
from harness.pooler import Pooler, open_folder
from harness.waiting import wait_until

ALLOWED, OTHER = "127.0.0.5", "127.0.0.6"
RULES = [f"host postgres app {ALLOWED}/32 scram-sha-256"]


def login(port, source, user="app", database="postgres", password="secret"):
    """Returns "ok" or the error. libpq cannot bind a source address, so it connects through a relay."""
    with socket.create_server(("127.0.0.1", 0)) as listener, socket.create_connection(("127.0.0.1", port), 30, (source, 0)) as server:
        def relay():
            with listener.accept()[0] as client, contextlib.suppress(ConnectionError):
                while (ready := select.select([client, server], [], [], 60)[0]) and (data := ready[0].recv(65536)):
                    (server if ready[0] is client else client).sendall(data)

        thread = CheckedThread(relay)
        thread.start()
        try:
            return ask(f"host=127.0.0.1 port={listener.getsockname()[1]} user={user} dbname={database} password={password} "
                       "sslmode=disable gssencmode=disable", "select 'ok'", 30)[0]
        except Unreachable as error:
            return str(error)
        finally:
            thread.join()


def configure(cluster, path, value, code=0):
    return cluster.run("cluster", "config", "set", f"{path}={json.dumps(value)}", "--name", cluster.name, "--yes", code=code)


@pytest.fixture
def ports(cluster):
    """The ports of the pooler and of all members. The roles app and guest exist."""
    primary = cluster.primary()
    if primary.sql("select to_regrole('app') is null") == ("t",):
        for role in ("guest", "app"):
            primary.sql(f"create role {role} login password 'secret'")
        wait_until("the roles are replicated", 30, lambda: all(login(node.port, "127.0.0.1") == "ok" for node in cluster.nodes.values()))
    return [cluster.pooler_port, *(node.port for node in cluster.nodes.values())]


def test_rules_apply_by_client_address_when_the_command_returns(cluster, ports):
    """`config set` reported success, but the generated patroni.yml overrode the list."""
    configure(cluster, "postgresql.pg_hba", RULES)
    for port in ports:
        assert f'no pg_hba.conf entry for host "{OTHER}"' in login(port, OTHER)
        assert login(port, ALLOWED) == "ok"
        assert "authentication failed" in login(port, ALLOWED, password="wrong")
        assert "no pg_hba.conf entry" in login(port, "127.0.0.1", user="guest")
        assert "no pg_hba.conf entry" in login(port, OTHER, user="postgres")
    assert login(cluster.pooler_port, ALLOWED, database="postgres_ro") == "ok"
    configure(cluster, "postgresql.pg_hba", None)
    assert {login(port, "127.0.0.1", user="guest") for port in ports} == {"ok"}


def test_reject_rules_affect_only_their_clients(cluster, ports):
    configure(cluster, "postgresql.pg_hba", ["host all guest 127.0.0.0/8 reject", "host postgres app 127.0.0.1/32 reject", "host all all 127.0.0.0/24 trust"])
    assert all("pg_hba.conf rejects" in login(port, "127.0.0.1", user="guest") for port in ports)
    assert "pg_hba.conf rejects" in login(cluster.pooler_port, "127.0.0.1", database="postgres_ro")
    assert login(cluster.pooler_port, ALLOWED) == "ok"
    assert login(ports[1], ALLOWED, password="wrong") == "ok"
    assert "authentication failed" in login(ports[1], "127.0.0.1", password="wrong")


@pytest.mark.parametrize("rule, error", [("host all guest all reject", "pg_hba.conf rejects"), ("host all app all trust", "no pg_hba.conf entry")])
def test_a_pooler_passes_on_the_refusal_of_postgresql(cluster, ports, rule, error):
    """A pooler that does not know the rules took the refusal for a failover, and reported "server down" after 60 s."""
    configure(cluster, "postgresql.pg_hba", [rule])
    with open_folder() as directory:
        pooler = Pooler(directory, {"writes": "dbname=postgres role=primary", "reads": "dbname=postgres role=replica"}, '"guest" "secret"\n',
                        cluster_scope=cluster.name, **cluster.etcd_pooler_settings())
        try:
            pooler.start()
            for database in pooler.databases:
                assert error in login(pooler.port, "127.0.0.1", user="guest", database=database)
        finally:
            pooler.stop_and_check()


def test_rules_cannot_lock_out_the_internal_roles(cluster, ports):
    configure(cluster, "postgresql.pg_hba", ["local all all reject", "host all,replication all all reject"])
    cluster.run("cluster", "switchover", "--name", cluster.name, "--yes")
    cluster.wait_healthy()
    cluster.run("psql", "--name", cluster.name, "--", "-c", "create table written ()")
    assert all("pg_hba.conf rejects" in login(port, "127.0.0.1") for port in ports)


def test_settings_that_cannot_apply_are_not_stored(cluster):
    primary = cluster.primary()
    before = primary.rest("/config")
    rules = ["host all all 10.0.0.0/33 md5", "host all all all scram", "host all +staff all md5", "host all all all peer", "host a ,b all all md5",
             "hostssl all all all md5", "host all all all md5\nhost all all all trust"]
    for path, value in [*(("postgresql.pg_hba", [rule]) for rule in rules), ("postgresql.pg_ident", ["incomplete line"]), ("pgdba_access.require_tls", "all"),
                        ("pgdba_access.require_ssl", "all"), ("postgresql.parameters.unix_socket_permissions", "0777"), ("postgresql.pg_hba", [])]:
        result = configure(cluster, path, value, code=3)
        assert "was not changed" in result.err, result
    assert primary.rest("/config", "PATCH", json.dumps({"postgresql": {"pg_hba": rules[:1]}}))[0] == 400
    assert primary.rest("/config", "PATCH", json.dumps({"postgresql": {"pg_hba": []}, "pgdba_access": {"pg_hba": True}}))[0] == 400
    assert primary.rest("/config") == before


def test_ident_maps_are_added_and_removed(cluster):
    for lines, present in ((["staff ann app"], "t"), (None, "f")):
        configure(cluster, "postgresql.pg_ident", lines)
        assert {node.sql("select pg_read_file('pg_ident.conf') ~ 'staff'") for node in cluster.nodes.values()} == {(present,)}


def test_the_command_waits_for_the_pooler(cluster, ports):
    configure(cluster, "postgresql.pg_hba", None)
    pooler = cluster.pooler()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        pooler.send(signal.SIGSTOP)
        try:
            command = pool.submit(configure, cluster, "postgresql.pg_hba", RULES)
            wait_until("the members apply the rules", 30, lambda: all(login(port, ALLOWED) == "ok" for port in ports[1:]))
            time.sleep(1)
            assert not command.done()
        finally:
            pooler.send(signal.SIGCONT)
        command.result()
    assert "no pg_hba.conf entry" in login(cluster.pooler_port, OTHER)


def test_a_pooler_that_starts_without_etcd_holds_logins_until_it_has_the_rules(cluster, ports):
    configure(cluster, "postgresql.pg_hba", RULES)
    old, etcds = cluster.pooler(), [cluster.etcd(f"etcd{number}") for number in (1, 2, 3)]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        try:
            for etcd in etcds:
                etcd.send(signal.SIGSTOP)
            old.kill()
            wait_until("a new pooler listens", 30,
                       lambda: (cluster.pooler() or old).pid != old.pid and not socket.create_connection(("127.0.0.1", cluster.pooler_port)).close())
            allowed, other = (pool.submit(login, cluster.pooler_port, source) for source in (ALLOWED, OTHER))
            time.sleep(0.3)
        finally:
            for etcd in etcds:
                etcd.send(signal.SIGCONT)
        assert allowed.result() == "ok" and "no pg_hba.conf entry" in other.result()
    cluster.wait_healthy()
