"""A suggested command, copied as printed, acts on the cluster that the message is about."""
import pathlib
import re
import shutil
import subprocess

import yaml

from harness.waiting import wait_until


def run_hint(cluster, text, pattern):
    found = re.search(pattern, text)
    assert found, text
    return cluster.run(*found[1].split(), seconds=120)


def test_hints_name_their_cluster(make_cluster):
    """Hints without --name failed when two clusters existed, and `pgdba up` created a third."""
    first, second = make_cluster(nodes=1), make_cluster(nodes=1)
    second.home = first.home
    first.up()
    second.up()
    name = ("--name", second.name)
    url = ("--patroni-url", f"http://127.0.0.1:{second.nodes['pg-primary'].rest_port}")

    run_hint(second, second.run("cluster", "pause", *name, "--yes").err, r"`pgdba (cluster resume.*)`")
    assert not second.run("status", *name, "-o", "json").json()["pause"]

    for target in (name, url):
        refused = second.run("cluster", "config", "set", *target, "-o", "json", code=2)
        assert f"pgdba cluster config set {' '.join(target)} ttl=" in refused.json()["next"]
        assert refused.json()["next"] in refused.err
        findings = second.run("doctor", *target, "--json", code=None, environment=second.environment(**second.rest_login())).json()["findings"]
        assert any(f"backup enable {' '.join(target)} --repo" in (each["command"] or "") for each in findings), findings

    subprocess.run(["kill", "-KILL", str(second.run("status", *name, "-o", "json").json()["supervisor"]["pid"])], check=True)
    hint = r"\(pgdba (up.*) starts it again"
    status = wait_until("status reports the supervisor", 30, lambda: re.search(hint, second.run("status", *name, code=None).out))[0]
    assert second.name in status
    run_hint(second, status, hint)
    assert second.run("status", *name, "-o", "json").json()["supervisor"]["pid"]


def test_tls_alone_does_not_suggest_node_commands(make_cluster):
    """Every cluster with HTTPS was taken for one of `pgdba node`."""
    cluster = make_cluster(nodes=1)
    cluster.up()
    node = cluster.nodes["pg-primary"]
    settings, certificate, key = (pathlib.Path(node.folder, name) for name in ("patroni.yml", "rest.crt", "rest.key"))
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=rest",
                    "-addext", "subjectAltName=IP:127.0.0.1", "-out", certificate, "-keyout", key], check=True, capture_output=True)
    for path in (certificate, key):
        shutil.chown(path, settings.owner())
    config = yaml.safe_load(settings.read_text())
    config["restapi"] |= {"certfile": str(certificate), "keyfile": str(key)}
    settings.write_text(yaml.safe_dump(config))
    node.agent().kill()
    target = ("--patroni-url", f"https://127.0.0.1:{node.rest_port}", "--cacert", certificate)
    status = wait_until("the restarted agent uses TLS", 60, lambda: cluster.run("status", *target).out, every=0.5)
    assert "etcd was not checked" not in status
