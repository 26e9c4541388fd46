"""The profile `monitoring`: Prometheus and the exporters run. Of Grafana, whose image has to be pulled, only the wiring is checked."""
import json
import pathlib

import yaml

from harness.prometheus import Prometheus, rules
from harness.waiting import wait_until
from stack import ETCDS, NODES, docker

PROFILE = {"COMPOSE_PROFILES": "monitoring"}


def test_grafana_finds_its_files_and_prometheus(bare):
    services = json.loads(bare(settings=PROFILE).compose("config --format json").out)["services"]
    assert {port["host_ip"] for service in services.values() for port in service.get("ports", [])} == {"127.0.0.1"}
    mounted = {volume["target"]: pathlib.Path(volume["source"]) for volume in services["grafana"]["volumes"]}
    [source] = yaml.safe_load(mounted["/etc/grafana/provisioning/datasources/pgdba.yml"].read_text())["datasources"]
    assert source["url"] == f"http://prometheus:{services['prometheus']['ports'][0]['target']}"
    [provider] = yaml.safe_load(mounted["/etc/grafana/provisioning/dashboards/pgdba.yml"].read_text())["providers"]
    assert {path.name for path in mounted[provider["options"]["path"]].iterdir()} == {"cluster.json", "postgresql.json"}


def test_everybody_is_measured_and_down_leaves_nothing(bare):
    stack = bare()
    try:
        stack.sh("../../bin/pgdba up --docker", seconds=300)
        stack.compose("--profile monitoring up -d prometheus " + " ".join(f"exporter-{name}" for name in NODES))
        prometheus = Prometheus(9090)
        jobs = {"pgdba": NODES, "postgres": NODES, "etcd": ETCDS, "pooler": ["pgbouncer"]}
        wanted = {(job, member): True for job, members in jobs.items() for member in members}
        wait_until("everybody is measured", 60, lambda: prometheus.targets() == wanted)
        inside = 'pg_database_ids_age{cluster="local-ha", datname="postgres"}'
        wait_until("each exporter has logged in", 30, lambda: len(prometheus.ask(inside)) == len(NODES))
        assert {rule["name"] for group in prometheus.get("rules")["groups"] for rule in group["rules"]} == set(rules())
        stack.sh("../../bin/pgdba down --purge --yes")
        assert docker("ps", "-aq", "--filter", "label=com.docker.compose.project=pgdba") == ""
    finally:
        stack.write_settings(**PROFILE)  # so that its containers are removed with the others
