"""pgdba agent --generate-config, --generate-sample-config and --validate-config."""
import os
import pathlib
import socket
import subprocess

import pytest
import yaml

from harness import ports
from harness.agents import BIN, debian
from harness.cluster import PROGRAM
from harness.servers import Server, http

pytestmark = pytest.mark.timeout(300)


def agent_command(*arguments, code=0, **variables):
    done = subprocess.run([PROGRAM, "agent", *arguments], env={**os.environ, **variables}, stdin=subprocess.DEVNULL, capture_output=True,
                          text=True, timeout=60)
    assert done.returncode == code, done
    return done.stderr if code else done.stdout


def generate(servers, *arguments, **variables):
    path, rest = f"{servers.make('a')}/patroni.yml", ports.free_ports(1)[0]
    agent_command(*arguments, path, PATRONI_NAME="a", PATRONI_RESTAPI_LISTEN=f"127.0.0.1:{rest}",
                  PATRONI_ETCD3_HOST=servers.etcd.endpoints[0], **variables)
    agent = servers.agents["a"] = Server("a", [PROGRAM, "agent", path], f"{servers.directory}/a.log")
    agent.rest, agent.path, agent.settings = rest, path, yaml.safe_load(pathlib.Path(path).read_text())
    assert agent.settings["etcd3"] == {"host": servers.etcd.endpoints[0]}
    return agent


def test_generated_file_adopts_the_server(site):
    site.initdb("a", ports.free_ports(1)[0], "cluster_name = '15/main'\narchive_command = 'echo ''secret'' %p'\nlog_file_mode = 0640\n")
    etc = debian(site, "a")
    site.write(f"{etc}/pg_hba.conf", "# comment\r\nlocal\tall all trust\r\nhost all all \\\r\n127.0.0.1/32 trust")
    dsn = f"host=127.0.0.1 port={site.ports['a']} dbname=postgres user=postgres"
    site.start("a", "-c", f"config_file={etc}/postgresql.conf", "-c", "work_mem=7MB")
    site.sql("a", "create role replicator login")
    assert "not a superuser" in agent_command("--generate-config", f"--dsn={dsn} user=replicator", code=1)
    assert "--dsn" in agent_command("--generate-config", "--dsn", f"{dsn} user=missing", code=1)
    printed = agent_command("--generate-config", PGHOST=site.directory, PGPORT=str(site.ports["a"]), PGUSER="postgres")
    assert yaml.safe_load(printed)["postgresql"]["config_dir"] == etc

    agent = generate(site, "--generate-config", "--dsn", dsn, PGPASSWORD="0123", PATRONI_RESTAPI_PASSWORD="x")
    postgresql = agent.settings["postgresql"]
    assert os.stat(agent.path).st_mode & 0o777 == 0o600
    assert postgresql["parameters"]["archive_command"] == "echo 'secret' %p" and "secret" not in str(agent.settings["bootstrap"])
    assert postgresql["authentication"]["superuser"]["password"] == "0123"
    assert "already exists" in agent_command("--generate-config", "--dsn", dsn, agent.path, code=1)
    agent_command("--validate-config", agent.path)
    agent.start()
    site.wait_leader("a", 90)
    assert http(f"http://127.0.0.1:{agent.rest}/restart", "POST", "{}", {"Authorization": "Basic YWRtaW46eA=="}, 60)[0] == 200
    site.wait_leader("a", 90)
    query = "select current_setting('max_connections'), current_setting('work_mem'), current_setting('log_file_mode')"
    assert site.sql("a", query) == ("57", "7MB", "0640")
    site.agent("b", scope="15-main", authentication=postgresql["authentication"])
    site.wait_replica("b", "a")
    assert "already manages" in agent_command("--generate-config", "--dsn", dsn, code=1)


def test_sample_file_validates_and_creates_a_cluster(site):
    agent = generate(site, "--generate-sample-config", PATRONI_POSTGRESQL_DATA_DIR=site.data("a"), PATRONI_POSTGRESQL_BIN_DIR=BIN,
                     PATRONI_POSTGRESQL_LISTEN=f"127.0.0.1:{ports.free_ports(1)[0]}", PATRONI_POSTGRESQL_BIN_INITDB=f"{BIN}/initdb")
    assert agent.settings["postgresql"]["bin_name"] == {"initdb": f"{BIN}/initdb"}
    with socket.create_server(("127.0.0.1", agent.rest)):
        assert f"restapi.listen: Port {agent.rest} is already in use" in agent_command("--validate-config", agent.path, code=1)
        printed = agent_command("--validate-config", "-i", "-p", agent.path, PATRONI_NAME="other")
    assert yaml.safe_load(printed) == {**agent.settings, "name": "other"}
    for wrong in (["--print"], ["--dsn"], ["--validate-config", "--generate-sample-config"]):
        agent_command(agent.path, *wrong, code=2)
    dcs = {"synchronous_mode": "qorum", "standby_cluster": {"hots": "a", "restore": {"command": "true"}}}
    misspelled = site.write(agent.path + ".misspelled", yaml.safe_dump({**agent.settings, "bootstrap": {"dcs": dcs}}))
    report = agent_command("--validate-config", misspelled, code=1)
    for problem in ('bootstrap.dcs.synchronous_mode: expected on, off or quorum, got "qorum"\n', "hots is not a setting", "belongs under postgresql"):
        assert problem in report
    agent.start()
    site.wait_leader("a", 90)
    assert agent_command("--validate-config", agent.path) == ""
    with_data = subprocess.run([PROGRAM, "agent", "--validate-config", misspelled], capture_output=True, text=True, check=True)
    assert "warning: bootstrap.dcs.synchronous_mode" in with_data.stderr
