"""Access rules and the TLS requirement on the servers of `pgdba node`."""
import json
import os
import shlex

import pytest

from harness import releases
from harness.manual import manual
from harness.nodes import CONFIG_DIR, create, install, join

pytestmark = [pytest.mark.timeout(3600), pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")]

CREATE_APP = "create role app login password 'secret'"


def login(client, server, user="app", sslmode="require", port=6432, database="postgres"):
    """Returns "ok" or the error."""
    password = server.command("cat", f"{CONFIG_DIR}/pgpass").out.strip().rsplit(":", 1)[1] if user == "postgres" else "secret"
    result = client.command("env", f"PGPASSWORD={password}", "psql", "-XAtc", "select 'ok'",
                            f"host={server.address} port={port} user={user} dbname={database} sslmode={sslmode}", code=None)
    return result.out.strip() or result.err


def run_line(server, line, **options):
    return server.pgdba(*shlex.split(line.removeprefix("sudo "))[1:], "--yes", **options)


def access_findings(server):
    findings = server.pgdba("doctor", "--json", code=None).json()["findings"]
    return {each["check"]: each["command"] for each in findings if each["check"] in ("access rules", "client TLS")}


def test_rules_apply_on_all_servers_including_those_that_join_later(servers):
    """The rules had no effect, and remote clients could log in to the pooler without TLS."""
    *cluster, allowed, other = servers(5)
    db1, db2, db3 = cluster
    token = create(db1)
    assert "SSL required" in login(other, db1, "postgres", "disable")
    db1.psql(CREATE_APP)
    db1.psql("create database sales")
    assert 'SSL required for user "app": connect with sslmode=verify-ca' in login(other, db1, sslmode="disable")
    assert login(other, db1) == login(other, db1, "postgres") == login(db1, db1, "postgres", "disable") == "ok"
    run_line(db1, "pgdba cluster config set pgdba_access.require_tls=superuser")
    assert login(other, db1, sslmode="disable") == "ok" and "SSL required" in login(other, db1, "postgres", "disable")
    assert not access_findings(db1)
    assert "generated patroni.yml overrides it" in run_line(db1, "pgdba cluster config set ssl=off", code=3).err

    install(db1, "rules.yml", f"postgresql:\n  pg_hba:\n    - hostssl sales app {allowed.address}/32 scram-sha-256\n")
    run_line(db1, manual("sudo pgdba cluster config set --file rules.yml").replace("rules.yml", f"{CONFIG_DIR}/rules.yml"))
    join(db2, token)
    join(db3, token)
    releases.move_leader(db1)
    for server in cluster:
        for port in (5432, 6432):
            assert login(allowed, server, port=port, database="sales") == login(db3, server, "postgres", port=port) == "ok"
            assert "no pg_hba.conf entry" in login(allowed, server, port=port, database="sales", sslmode="disable")
            assert f'no pg_hba.conf entry for host "{other.address}"' in login(other, server, port=port, database="sales")
            assert "no pg_hba.conf entry" in login(other, server, "postgres", port=port)
            assert "no pg_hba.conf entry" in login(db2, server, port=port)

    run_line(db2, manual("sudo pgdba cluster config set postgresql.pg_hba=null"))
    assert {login(other, server, sslmode="disable") for server in cluster} == {"ok"}
    run_line(db2, manual("sudo pgdba cluster config set pgdba_access.require_tls=all"))
    assert all("SSL required" in login(other, server, sslmode="disable") for server in cluster)


def test_require_tls_covers_all_roles_and_joined_servers(servers):
    db1, db2, client = servers(3)
    token = create(db1, "--require-tls")
    db1.psql(CREATE_APP)
    join(db2, token)
    run_line(db1, """pgdba cluster config set 'postgresql.pg_hba=["host all all all scram-sha-256"]'""")
    for server in (db1, db2):
        assert login(client, server) == "ok"
        assert "SSL required" in login(client, server, sslmode="disable")
    assert "pg_hba.conf rejects" in login(client, db1, sslmode="disable", port=5432)


def test_an_update_changes_no_access_until_the_settings_are_set_again(servers):
    db1, allowed, other = servers(3)
    released = "/run/bin/pgdba"
    db1.command("install", "-D", releases.build("769dd78"), released)
    releases.run_on(db1, "node", "create", "--cluster", "prod", program=released)
    db1.psql(CREATE_APP)
    line = f"pgdba cluster config set 'postgresql.pg_hba={json.dumps([f'host all all {allowed.address}/32 scram-sha-256'])}'"
    run_line(db1, line, program=released)

    db1.power_off()
    db1.boot()
    releases.run_on(db1, "node", "start", "--timeout", releases.DEADLINE)
    run_line(db1, "pgdba cluster config set work_mem=5MB")
    assert login(other, db1) == login(other, db1, port=5432) == login(other, db1, "postgres", "disable") == "ok"
    commands = access_findings(db1)
    run_line(db1, commands["access rules"])
    assert all("no pg_hba.conf entry" in login(other, db1, port=port) for port in (5432, 6432))
    assert login(allowed, db1, "postgres", "disable") == "ok"
    run_line(db1, commands["client TLS"])
    assert "SSL required" in login(allowed, db1, "postgres", "disable")
    assert not access_findings(db1)
