"""The same commands on every kind of cluster. The test for containers is in compose/up_docker_test.py."""
import functools
import os

import pytest

from harness.cluster import PROGRAM
from harness.contract import assert_refused, check_contract
from harness.manual import manual
from harness.nodes import CONFIG_DIR, create, join


def test_processes(cluster):
    check_contract(functools.partial(cluster.run, code=None), cluster.name, "managed", cluster.replicas()[0].name, cluster.home)


def test_external(cluster):
    with open(f"{cluster.data_dir}/secrets/rest") as file:
        environment = {**cluster.environment(), "PGDBA_REST_USER": "pgdba", "PGDBA_REST_PASSWORD": file.read().strip()}
    replica = cluster.replicas()[0]
    cluster.run("cluster", "connect", "--name", "other", "--patroni-url", f"http://127.0.0.1:{replica.rest_port}")
    try:
        check_contract(functools.partial(cluster.run, code=None, environment=environment), "other", "external", replica.name, cluster.home)
    finally:
        cluster.run("cluster", "forget", "other")


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")
def test_servers(servers):
    db1, db2 = servers(2)
    join(db2, create(db1))
    db2.command("install", "-D", PROGRAM, "/run/bin/pgdba")

    def shell(line, code=0):
        return db2.command("sh", "-ec", "PATH=/run/bin:$PATH; " + line.replace("sudo ", ""), code=code)

    check_contract(functools.partial(db2.pgdba, code=None), "prod", "server", "db2", db2.home)
    for command in ("logs db1", "stop db1", "stop replica"):
        assert_refused(shell(f"pgdba {command}", None), "(on db1)")
    for command, code in (("psql", 1), ("env", 1), ("logs", 3), ("stop db2", 3), ("cluster pause", 3)):
        assert_refused(shell(f"runuser -u nobody -- env HOME=/nonexistent pgdba {command}", None), "sudo", code)
    uses_tls = " -XAtc 'select ssl from pg_stat_ssl where pid = pg_backend_pid()'"
    assert shell(manual("sudo pgdba psql") + " --" + uses_tls).out == "t\n"
    assert shell(f'eval "$({manual("sudo pgdba env")})"; psql' + uses_tls).out == "t\n"
    assert "pooler" in shell("timeout 2 " + manual("sudo pgdba logs -f"), 124).out
    assert "db1 is now the leader" in shell(manual("sudo pgdba stop all")).err
    db2.command("pgrep", "-r", "R,S,D", "-u", "postgres", code=1)
    assert "db2 has rejoined" in shell(manual("sudo pgdba start")).err
    shell(f"pgdba cluster connect --name alias --patroni-url https://{db1.address}:8008 --cacert {CONFIG_DIR}/ca.crt")
    assert shell("pgdba logs --name alias agent -n 1").out.startswith("db2 | ")
