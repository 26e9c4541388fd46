"""The REST interface of the agents, as load balancers, monitoring and patronictl use it; and clients that mean harm."""
import concurrent.futures
import contextlib
import datetime
import itertools
import json
import os
import re
import resource
import socket
import threading
import urllib.request

import pytest

from harness.journal import Journal
from harness.manual import manual
from harness.waiting import stays, wait_until


@pytest.mark.parametrize("path, leader, replica", [
    ("/", 200, 503), ("/primary", 200, 503), ("/leader", 200, 503), ("/read-write", 200, 503), ("/replica", 503, 200),
    ("/read-only", 200, 200), ("/health", 200, 200), ("/liveness", 200, 200), ("/readiness", 200, 200),
    ("/replica?lag=10MB", 503, 200), ("/synchronous", 503, 503), ("/quorum", 503, 200), ("/read-only-quorum", 200, 200),
    ("/standby-leader", 503, 503), ("/asynchronous", 503, 503), ("/nonsense", 503, 503)])
def test_health_checks(cluster, path, leader, replica):
    primary = cluster.primary()
    assert primary.rest(path, login=False)[0] == leader
    assert [node.rest(path, login=False)[0] for node in cluster.replicas()] == [replica] * 2


def test_head_and_options_answer_as_get_does(cluster):
    primary = cluster.primary()
    for method in ("HEAD", "OPTIONS"):
        assert primary.rest("/primary", method, login=False)[0] == 200
        assert cluster.replicas()[0].rest("/primary", method, login=False)[0] == 503


def test_patroni_and_cluster_say_what_is_true(cluster):
    leader = cluster.primary()
    told = json.loads(leader.rest("/patroni", login=False)[1])
    assert told["role"] == "primary" and told["state"] == "running"
    assert told["timeline"] == int(leader.sql("select timeline_id from pg_control_checkpoint()")[0])
    assert told["patroni"]["scope"] == cluster.name and told["patroni"]["name"] == leader.name
    for node in cluster.nodes.values():
        members = {member["name"]: member for member in json.loads(node.rest("/cluster", login=False)[1])["members"]}
        assert set(members) == set(cluster.nodes)
        assert members[leader.name]["role"] == "leader"
        assert all(member["state"] == "streaming" for name, member in members.items() if name != leader.name)


def test_reading_the_config_needs_the_password(cluster):
    """Any client could read a key in archive_command."""
    def advice():
        return [each["command"] for each in cluster.run("doctor", "--json", code=None).json()["findings"] if each["check"] == "configuration access"]

    def mistakes(*target):
        warnings = cluster.run("status", *target, "-o", "json", code=None).json()["warnings"]
        return [text.partition("; see pgdba doctor")[0] for text in warnings if "; see pgdba doctor" in text and text.startswith(("sync", "postgresql."))]

    node = cluster.primary()
    assert [each.rest("/config", login=False)[0] for each in cluster.nodes.values()] == [401] * 3 and advice() == []
    change = {"synchronous_mod": "KEY", "postgresql": {"parameters": {"archive_command": "true KEY", "wal_level": "minimal"}}}
    assert node.rest("/config", "PATCH", change)[0] == 200
    assert "true KEY" in cluster.run(*manual("pgdba cluster config show").split()[1:]).out
    anonymous = ("--patroni-url", ",".join(f"http://127.0.0.1:{each.rest_port}" for each in cluster.nodes.values()))
    assert "PGDBA_REST_PASSWORD" in cluster.run("cluster", "config", "show", *anonymous, code=3).err
    assert len(mistakes()) == 2 and mistakes(*anonymous) == mistakes()
    for path in ("/pgdba/config/summary", "/patroni", "/cluster", "/metrics", "/health"):
        status, text = node.rest(path, login=False)
        assert status == 200 and "KEY" not in text, path

    assert node.rest("/config", "PATCH", {"synchronous_mod": None, "pgdba_access": {"config_login": None},
                                          "postgresql": {"parameters": {"archive_command": None, "wal_level": "replica"}}})[0] == 200
    assert node.rest("/config", login=False)[0] == 200
    (command,) = advice()
    cluster.run(*command.split()[1:], "--yes")
    assert node.rest("/config", login=False)[0] == 401


def test_config_is_read_and_patched(cluster):
    node = cluster.replicas()[0]
    assert node.rest("/config", "PATCH", {"maximum_lag_on_failover": 2000000}, login=False)[0] == 401
    status, text = node.rest("/config", "PATCH", {"maximum_lag_on_failover": 2000000})
    assert status == 200 and json.loads(text)["maximum_lag_on_failover"] == 2000000
    assert json.loads(node.rest("/config")[1])["maximum_lag_on_failover"] == 2000000
    assert node.rest("/config", "PATCH", {"maximum_lag_on_failover": None})[0] == 200


@pytest.mark.parametrize("path, body", [("/switchover", {"leader": "x", "candidate": "y"}), ("/restart", {}), ("/reload", {}),
                                        ("/reinitialize", {}), ("/failover", {"candidate": "y"})])
def test_writes_want_a_password(cluster, path, body):
    node = cluster.replicas()[0]
    before = node.postmaster().pid
    assert node.rest(path, "POST", body, login=False)[0] == 401
    assert node.rest(path, "POST", body, {"Authorization": "Basic cGdkYmE6d3Jvbmc="}, login=False)[0] == 401
    assert node.postmaster().pid == before


def test_reload_applies_the_log_settings(cluster):
    """Format, level and mode of the log change with POST /reload, and back; what Patroni's documentation shows as an example."""
    node = cluster.replicas()[0]
    settings = os.path.join(node.folder, "patroni.yml")
    with open(settings) as file:
        before = file.read()
    folder = re.search(r"^log:\n(?: .*\n)*?  dir: (.*)$", before, re.M)[1].strip("'\"")
    log = os.path.join(folder, "patroni.log")
    level = re.search(r"^log:\n(?: .*\n)*?(  level: .*\n)", before, re.M)[1]
    more = "".join(f"  {line}\n" for line in (
        "level: DEBUG", "type: json", "mode: 0640", "format: [message, module, {asctime: '@timestamp'}, {levelname: level}]",
        "dateformat: '%Y'", "static_fields: {app: patroni}"))
    try:
        with open(settings, "w") as file:
            file.write(before.replace(level, more, 1))
        assert node.rest("/reload", "POST", {})[0] == 202
        with open(log) as file:
            line = wait_until("the line in the log", 30, lambda: next((line for line in file if '"settings reloaded"' in line), None))
        told = json.loads(line)
        assert list(told) == ["message", "module", "@timestamp", "level", "app"]
        assert (told["message"], told["module"], told["level"], told["app"]) == ("settings reloaded", "agent", "INFO", "patroni")
        assert re.fullmatch(r"\d{4}", told["@timestamp"])
        assert os.stat(log).st_mode & 0o777 == 0o640
    finally:
        with open(settings, "w") as file:
            file.write(before)
        assert node.rest("/reload", "POST", {})[0] == 202
    with open(log) as file:
        plain = wait_until("a plain line", 30, lambda: next((line for line in file if re.match(r"\d{4}-.*Z INFO +agent: settings reloaded", line)), None))
    assert plain


def test_a_scheduled_restart_is_shown_deleted_and_carried_out(cluster):
    node = cluster.replicas()[0]
    before = node.postmaster().pid
    at = lambda seconds: (datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(seconds=seconds)).isoformat()
    shown = lambda: {m["name"]: m for m in json.loads(cluster.primary().rest("/cluster", login=False)[1])["members"]}[node.name].get("scheduled_restart")
    assert node.rest("/restart", "DELETE")[0] == 404
    assert node.rest("/restart", "POST", {"schedule": at(3600)})[0] == 202
    assert node.rest("/restart", "POST", {"schedule": at(3600)})[0] == 409
    wait_until("the others see it", 30, shown)
    assert json.loads(node.rest("/patroni", login=False)[1])["scheduled_restart"]["schedule"]
    assert node.rest("/restart", "DELETE")[0] == 200
    wait_until("it is gone", 30, lambda: not shown())
    assert node.postmaster().pid == before
    assert node.rest("/restart", "POST", {"schedule": at(5), "role": "replica"})[0] == 202
    wait_until("postgres was restarted", 60, lambda: node.postmaster() and node.postmaster().pid != before)
    cluster.wait_healthy()
    assert not shown()


def test_the_walreceiver_uses_the_password_file_of_the_settings(cluster):
    for node in cluster.replicas():
        file = os.path.join(node.folder, "pgpass")
        info = os.stat(file)
        assert info.st_mode & 0o777 == 0o600 and info.st_uid == os.stat(f"/proc/{node.postmaster().pid}").st_uid
        assert f"passfile={file}" in node.sql("select conninfo from pg_stat_wal_receiver")[0]
        with open(file) as text:
            assert re.fullmatch(rf"127\.0\.0\.1:{cluster.primary().port}:\*:\w+:\S+\n", text.read())


def test_answers_as_json_only_when_the_request_says_json(cluster):
    node = cluster.primary()
    body = json.dumps({"leader": "nobody", "candidate": "pg-replica-1"})
    status, text = node.rest("/switchover", "POST", body, {"Content-Type": "application/json"})
    assert status == 412 and set(json.loads(text)) == {"message"}
    plain = node.rest("/switchover", "POST", body, {"Content-Type": "text/plain"})
    assert plain[0] == 412 and plain[1] == json.loads(text)["message"] == "leader name does not match"


def test_metrics_have_patronis_names_and_true_values(cluster):
    leader, replica = cluster.primary(), cluster.replicas()[0]
    for node, primary in ((leader, 1), (replica, 0)):
        text = node.rest("/metrics", login=False)[1]
        value = dict(re.findall(r"^(\w+)\{[^}]*\} (\S+)$", text, re.M))
        assert float(value["patroni_primary"]) == primary and float(value["patroni_replica"]) == 1 - primary
        assert float(value["patroni_postgres_running"]) == 1 and float(value["patroni_cluster_unlocked"]) == 0
        assert f'scope="{cluster.name}"' in text and f'name="{node.name}"' in text


# The page at /ui. A browser looks at it in ui_test.py.

def ui_events(node, count):
    """The first pictures that a page gets, and the headers."""
    with urllib.request.urlopen(f"http://127.0.0.1:{node.rest_port}/ui/events", timeout=10) as stream:
        lines = (line for line in stream if line.startswith(b"data: "))
        return [json.loads(line[6:]) for line in itertools.islice(lines, count)], stream.headers


def test_the_page_loads_nothing_from_elsewhere(cluster):
    base = f"http://127.0.0.1:{cluster.replicas()[0].rest_port}"
    size, wanted = 0, ["ui"]
    for name in wanted:
        with urllib.request.urlopen(f"{base}/{name}", timeout=10) as answer:
            text = answer.read().decode()
            policy = answer.headers["Content-Security-Policy"]
        assert "default-src 'none'" in policy and "script-src 'self'" in policy and "unsafe" not in policy
        assert not [url for url in re.findall(r"https?://[\w./]+", text) if "www.w3.org" not in url]
        size += len(text.encode())
        found = re.findall(r'(?:src|href)="(.*?)"', text) if name == "ui" else ["ui/" + part for part in re.findall(r"from '\./(.*?)'", text)]
        wanted += [part for part in found if part not in wanted]
    assert len(wanted) >= 9 and size < 150_000
    assert cluster.run("ui", "--name", cluster.name).out.strip() in [f"http://127.0.0.1:{node.rest_port}/ui" for node in cluster.replicas()]


def test_the_page_hears_what_status_says(cluster):
    told = cluster.status()
    for node in cluster.nodes.values():
        pictures, headers = ui_events(node, 2)
        assert headers["Content-Type"] == "text/event-stream"
        assert pictures[0]["at"] < pictures[1]["at"] and pictures[1]["member"] == node.name
        picture = pictures[1]
        assert picture["healthy"] and picture["leader"] == told["leader"] and picture["problems"] == []
        for shown, known in zip(picture["members"], told["members"], strict=True):
            assert {key: shown[key] for key in ("name", "role", "state", "timeline", "sync_state")} == {
                key: known[key] for key in ("name", "role", "state", "timeline", "sync_state")}
            assert shown["follows"] == (None if shown["name"] == told["leader"] else told["leader"])
        assert sorted(picture["sync"]["members"]) == sorted(one.name for one in cluster.replicas())
        assert [member["healthy"] for member in picture["etcd"]] == [True] * 3


def test_only_a_login_from_the_same_site_changes_anything(cluster):
    node = cluster.replicas()[0]
    other = cluster.replicas()[1].name
    before = node.postmaster().pid
    assert node.rest("/ui/login", "POST", {}, login=False)[0] == 401
    assert node.rest("/ui/login", "POST", {})[0] == 204
    assert node.rest(f"/ui/members/{other}/restart", "POST", {}, login=False)[0] == 401
    for path in (f"/ui/members/{node.name}/restart", "/ui/login", "/ui/nothing"):
        assert node.rest(path)[0] == 404, "a GET does nothing"
    assert node.rest("/ui/members/nobody/restart", "POST", {})[0] == 404
    for headers in ({"Origin": "http://elsewhere.example"}, {"Sec-Fetch-Site": "cross-site"}):
        for path in ("/restart", f"/ui/members/{node.name}/restart"):
            assert node.rest(path, "POST", {}, headers)[0] == 403
    assert node.postmaster().pid == before
    leader = cluster.primary().name
    status, text = node.rest(f"/ui/members/{leader}/reinitialize", "POST", {})
    assert (status, "I am the leader, can not reinitialize" in text) == (503, True), text
    status, text = node.rest(f"/ui/members/{other}/restart", "POST", {}, seconds=60)
    assert (status, "restarted successfully" in text) == (200, True), text
    cluster.wait_healthy()


NO_OBJECT = {"empty": "", "open": "{", "list": "[]", "null": "null", "number": "7", "deep": '{"a":' * 5000, "not-utf8": "\xff\xfe"}


@pytest.mark.parametrize("method, path, body", [
    *[pytest.param(*request, body, id=f"{request[1][1:]}-{name}") for request in (("POST", "/switchover"), ("PATCH", "/config"))
      for name, body in NO_OBJECT.items()],
    pytest.param("POST", "/switchover", '{"leader": 7}', id="switchover-wrong-type"),
    pytest.param("POST", "/switchover", '{"leader": "' + "x" * 100000 + '"}', id="switchover-long"),
    pytest.param("PATCH", "/config", '{"ttl": ["soon"]}', id="config-wrong-type")])
def test_bad_bodies_get_a_4xx(cluster, method, path, body):
    before = cluster.primary().rest("/config")
    status, _ = cluster.primary().rest(path, method, body.encode("latin-1"), {"Content-Type": "application/json"})
    assert 400 <= status < 500, status
    assert cluster.primary().rest("/config") == before


# Hostile and slow clients must not delay the renewal of the lock.

def hold(port, first=b"", each=b"", every=0.5, count=1, stop=None):
    """Opens `count` connections that send `first`, then `each` now and then. Returns how many it opened."""
    hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))  # the usual soft limit is 1024
    opened = []
    while len(opened) < count and not stop.is_set():
        one = socket.socket()
        one.settimeout(2)
        with contextlib.suppress(OSError):
            one.connect(("127.0.0.1", port))
            opened.append(one)
            one.sendall(first)
    while not stop.wait(every):
        for one in opened:
            with contextlib.suppress(OSError):
                if each:
                    one.sendall(each)
    for one in opened:
        one.close()
    return len(opened)


@pytest.mark.parametrize("name, options", [
    ("slow headers", {"first": b"GET /primary HTTP/1.1\r\nHost: x\r\n", "each": b"X", "count": 50}),
    ("endless body", {"first": b"PATCH /config HTTP/1.1\r\nHost: x\r\nContent-Length: 999999999999\r\n\r\n", "each": b"x" * 65536, "every": 0.01}),
    ("a thousand idle connections", {"count": 1000}),
    ("no HTTP at all", {"first": b"\x16\x03\x01\x02\x00" + b"\xff" * 4096, "count": 20}),
    ("pages that read nothing", {"first": b"GET /ui/events HTTP/1.1\r\nHost: x\r\n\r\n", "count": 100}),
    ("endless header", {"first": b"GET / HTTP/1.1\r\nX: ", "each": b"y" * 65536, "every": 0.01}),
    ("no end of chunks", {"first": b"POST /restart HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n", "each": b"1000\r\n" + b"z" * 4096 + b"\r\n", "every": 0.01}),
], ids=lambda value: value.replace(" ", "-") if isinstance(value, str) else "")
def test_hostile_client_does_not_cost_the_lock(cluster, name, options):
    leader = cluster.primary()
    stop = threading.Event()
    with Journal(cluster.endpoints, write_patience=60, burst=True) as journal, concurrent.futures.ThreadPoolExecutor() as pool:
        client = pool.submit(hold, leader.rest_port, **options, stop=stop)
        try:
            stays(f"{name}: the leader keeps its role", cluster.ttl + 2, lambda: leader.sql("select pg_is_in_recovery()", 30) == ("f",), every=0.2)
        finally:
            stop.set()
    assert client.result() > 0, "the client never connected"
    assert journal.count("indeterminate") + journal.count("failed") == 0
    wait_until("REST answers", 20, lambda: leader.rest("/primary", login=False)[0] == 200)
    journal.verify().check()
