"""The agents' page in a real browser, on a real cluster that changes: what it shows is compared with what `pgdba status` says.

To regenerate the manual's screenshots:
PGDBA_PICTURES=/tmp python3 -m pytest -m long tests/blackbox/monitoring/ui_test.py && cp /tmp/ui-{light,dark}.png docs
"""
import concurrent.futures
import contextlib
import json
import os
import re
import threading
import time

import pytest

from harness.browser import Browser
from harness.client import Session, Unreachable, ask
from harness.journal import CheckedThread
from harness.nodes import three, write
from harness.page import confirm, credentials, log_in, newest_scene, order, result, says
from harness.timing import record_time
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(900)

SHOWN = """Object.fromEntries([...document.querySelectorAll('#members tr')].map(row => [row.dataset.member, {
  role: row.querySelector('[data-what=role]').textContent, state: row.querySelector('[data-what=state]').textContent,
  follows: row.querySelector('[data-what=follows]').textContent}]))"""
ROLES = {"leader": "leader", "quorum_standby": "replica, in the sync set", "replica": "replica", None: "–"}


def photograph(browser, name):
    if os.environ.get("PGDBA_PICTURES"):
        browser.photograph(os.path.join(os.environ["PGDBA_PICTURES"], f"ui-{name}.png"))


@contextlib.contextmanager
def writing(cluster):
    """A client of the pooler; yields the times at which its writes were acknowledged."""
    timestamps, over = [], threading.Event()

    def client():
        while not over.wait(0.01):
            with contextlib.suppress(Unreachable), contextlib.closing(Session(cluster.pooled().conninfo(), 30)) as session:
                while not over.wait(0.01) and session.query("select pg_logical_emit_message(true, 'pgdba.test', '')", 30).outcome == "ok":
                    timestamps.append(time.monotonic())
    thread = CheckedThread(client)
    thread.start()
    try:
        yield timestamps
    finally:
        over.set()
        thread.join()


@pytest.fixture
def acknowledged(cluster):
    with writing(cluster) as timestamps:
        yield timestamps


def same_as_status(browser, cluster):
    """Members, roles and states of the page and of the command line; retried by the caller, since both move."""
    told = {member["name"]: member for member in cluster.status(code=None)["members"]}
    shown = browser.run(SHOWN)
    assert set(shown) == set(told)
    for name, member in told.items():
        if member["state"] in ("killed", "stopped"):
            assert shown[name]["state"] in ("missing", "unreachable"), shown
            continue
        assert shown[name]["role"] == ROLES[member["role"]], shown
        assert shown[name]["state"] == member["state"], shown
        assert shown[name]["follows"] == ("" if member["role"] == "leader" else cluster.status(code=None)["leader"]), shown
    return True


def test_the_page_follows_a_switchover_a_kill_and_a_lost_etcd(cluster, browser, acknowledged):
    old, (watched, new) = cluster.primary(), cluster.replicas()
    browser.open(f"http://127.0.0.1:{watched.rest_port}/ui")
    browser.wait("document.querySelector('#health')?.textContent === 'healthy'")
    wait_until("page and status agree", 30, lambda: same_as_status(browser, cluster))
    browser.wait("document.querySelectorAll('#etcd li').length === 3 && !document.querySelector('#etcd .bad')")
    assert browser.run("document.querySelectorAll('path.stream').length") == 2

    log_in(browser, *credentials(cluster))
    assert "No acknowledged write is lost" in order(browser, "switchover", new.name)
    confirm(browser)
    wait_until("the switchover has happened", 60, new.is_primary)
    scene = newest_scene(browser, old.name, new.name)
    assert "prepares to hand over" in scene and "writes resume" in scene, scene
    cluster.wait_healthy()
    wait_until("page and status agree", 30, lambda: same_as_status(browser, cluster))
    assert result(browser, new.name) == ("done", f"{new.name} became the leader.")

    order(browser, "pause")
    confirm(browser)
    assert result(browser) == ("done", "The cluster was paused.")
    browser.wait("document.querySelector('#problems').textContent.includes('Paused')")
    assert cluster.status()["pause"] is True
    order(browser, "resume")
    confirm(browser)
    assert result(browser) == ("done", "The cluster was resumed.")
    assert cluster.status()["pause"] is False

    before = len(acknowledged) - 1
    cluster.act("kill", new.name)
    next_leader = cluster.primary(60)
    scene = newest_scene(browser, new.name, next_leader.name)
    assert "promises to acknowledge no more WAL" in scene, scene
    served = time.monotonic()
    wait_until("the client writes again", 30, lambda: acknowledged[-1] > served)
    waited = max(later - earlier for earlier, later in zip(acknowledged[before:], acknowledged[before + 1:]))
    reported = re.search(r"clients waited about ([\d.]+) s", scene)
    assert reported, scene
    record_time("ui.error_of_reported_client_wait", abs(float(reported[1]) - waited))
    wait_until("page and status agree", 30, lambda: same_as_status(browser, cluster))
    assert browser.run("document.querySelector('#health').textContent") == "degraded"
    cluster.act("start", new.name)
    cluster.wait_healthy()
    wait_until("page and status agree", 30, lambda: same_as_status(browser, cluster))

    if os.environ.get("PGDBA_PICTURES"):
        browser.click("#account")
        browser.click("#film details:nth-child(2) summary")
        time.sleep(30)  # for the curves to fill
        for colours in ("dark", "light"):
            browser.prefer(colours)
            photograph(browser, colours)

    cluster.act("kill", "etcd1")
    browser.wait("document.querySelector('#etcd [data-member=etcd1]')?.textContent.includes('not responding')")
    cluster.act("kill", "etcd2")
    says(browser, "#problems", "cannot reach etcd")
    assert browser.text("#health") != "healthy"
    wait_until("nobody is primary", 60, lambda: not cluster.primaries())
    assert "leader" not in [member["role"] for member in browser.run(SHOWN).values()]
    says(browser, "#etcd [data-member=etcd2]", "not responding")
    cluster.run("start", "--name", cluster.name, "--no-wait")
    cluster.wait_healthy()
    wait_until("page and status agree", 30, lambda: same_as_status(browser, cluster))
    browser.wait("!document.querySelector('#etcd .bad')")
    # While another process of this member starts, its page may find the connection closed.
    assert [text for text in browser.complaints if "events" not in text and "login" not in text] == []


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")
def test_the_pages_on_both_sides_of_a_partition(servers, folder):
    """The page of a member that was cut off said that nobody leads, and showed the lag of long ago."""
    _, db1, db2, db3 = three(servers)
    with Browser(f"{folder}/1", on=db1) as alone, Browser(f"{folder}/2", on=db2) as most:
        for browser, server in ((alone, db1), (most, db2)):
            browser.open(f"https://{server.address}:8008/ui")
            says(browser, "#health", "healthy")
            says(browser, "#sync", "db2, db3")
        db1.unplug()
        write(db2, 90)
        leader = {db2.address: "db2", db3.address: "db3"}[db2.psql("select host(inet_server_addr())").out.strip()]
        wait_until(f"#since names {leader} as the leader", 60,
                   lambda: re.search(rf"{leader} (is|has been) the leader", most.text("#since") or ""), every=0.2)
        assert "writes resume" in newest_scene(most, "db1", leader)
        says(most, "#members [data-member=db1]", "missing")
        says(most, "#etcd [data-member=db1]", "not responding")
        says(alone, "#problems", "db1 cannot reach etcd")
        says(alone, "#since", "leader unknown")
        assert "leader" not in [member["role"] for member in alone.run(SHOWN).values()]
        assert "no leader" not in alone.text("#problems") and alone.text("#members [data-member=db2] [data-what=lag]") == "unknown"
        photograph(alone, "cut-off")
        wait_until("doctor begins with etcd", 40, lambda: db1.pgdba("doctor", "--json", code=1).json()["findings"][0]["check"] == "quorum")
        db1.plug()
        for browser in (alone, most):
            says(browser, "#members [data-member=db1] [data-what=follows]", leader, 120)
            says(browser, "#health", "healthy")
        assert db2.psql("select state from pg_stat_replication where application_name = 'db1'").out.strip() == "streaming"


def test_transactions_and_a_queue_are_counted_only_while_somebody_looks(cluster, browser):
    leader = cluster.primary()
    connections = "select count(*) from pg_stat_activity where application_name = 'pgdba_page'"
    browser.open(f"http://127.0.0.1:{cluster.replicas()[0].rest_port}/ui")
    shown = f"Number(document.querySelector('#rate [data-member={leader.name}] b')?.textContent)"
    browser.wait(f"{shown} > 0 && {shown} < 30")  # the agent's own
    with writing(cluster) as timestamps:
        def same_rate():
            rate = sum(timestamp > time.monotonic() - 4 for timestamp in timestamps) / 4
            return timestamps and timestamps[0] < time.monotonic() - 6 and 0.8 * rate < (browser.run(shown) or 0) < 1.2 * rate + 10
        wait_until("the page has the client's rate", 120, same_rate, every=0.5)

    pooled = cluster.pooled().conninfo()
    with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.ExitStack() as sessions:
        for _ in range(20):  # default_pool_size
            session = sessions.enter_context(contextlib.closing(Session(pooled, 10)))
            assert [session.query(sql, 10).outcome for sql in ("begin", "select 1")] == ["ok", "ok"]
        queued = [pool.submit(ask, pooled, "select 1", 90) for _ in range(2)]
        says(browser, "#poolers", "clients: 22, waiting: 2")
    assert [client.result() for client in queued] == [("1",)] * 2
    says(browser, "#poolers", "clients: 0, waiting: 0")
    assert browser.run("performance.getEntries().filter(it => it.encodedBodySize).reduce((sum, it) => sum + it.encodedBodySize, 0)") < 150_000
    assert leader.sql(connections)[0] == "1"
    browser.open("about:blank")
    wait_until("nothing is counted any more", 30, lambda: leader.sql(connections)[0] == "0")


def test_phone_language_keyboard_and_hostile_text(fresh, browser):
    cluster = fresh
    leader = cluster.primary()
    # What stands in etcd is anybody's text once it was said by somebody's PostgreSQL.
    evil = "<img src=x onerror=\"window.broken=1\"><script>window.broken=1</script>"
    cluster.etcdctl("put", f"/service/{cluster.name}/history", json.dumps([[1, 100, evil, "2026-01-01T00:00:00+00:00", evil]]))
    browser.open(f"http://127.0.0.1:{leader.rest_port}/ui")
    browser.wait("document.querySelector('#film')?.textContent.includes('onerror')")
    assert browser.run("window.broken === undefined && !document.querySelector('#film img, #film script')")

    browser.resize(360, 740, phone=True)
    browser.prefer("dark")
    browser.wait("document.documentElement.scrollWidth <= 360")
    assert browser.run("getComputedStyle(document.body).backgroundColor") == "rgb(17, 22, 29)"
    browser.press("Tab")
    assert browser.run("document.activeElement.id") == "language"
    browser.press("Enter")
    browser.wait("document.querySelector('#health').textContent === '正常' && document.documentElement.lang === 'zh-CN'")
    unnamed = """[...document.querySelectorAll('button, input, [role=img]')].filter(it => it.offsetParent !== null
      && !(it.getAttribute('aria-label') || it.textContent || it.closest('label'))).length"""
    assert browser.run(unnamed) == 0
    photograph(browser, "phone")
    assert browser.complaints == []


def test_backups_are_drawn_with_whatever_the_leader_tells(cluster, browser):
    browser.open(f"http://127.0.0.1:{cluster.primary().rest_port}/ui")
    says(browser, "#health", "healthy")
    assert "Backups" not in browser.text("main")

    def drawn(backup):
        return browser.run(f"""import('./ui/parts.js').then(parts => {{
          parts.drawParts({{at: Date.now(), etcd: [], backup: {json.dumps(backup)}}});
          return [...document.querySelectorAll('#backups li')].filter(it => it.offsetParent).map(it => [it.className, it.innerText]); }})""")
    assert drawn({}) == [["warn", "no backup is known"]]
    now = int(time.time())
    lines = drawn({"newest_backup": now, "newest_wal": now, "gaps": 2, "bytes": 2 ** 30, "drill": {"at": now, "ok": False}, "problem": "<b>full"})
    assert [text.split(":")[0] for kind, text in lines if kind == "bad"] == ["<b>full", "gaps in the WAL", "restore test failed"]
    assert len(lines) == 6 and ["", "1.0 GB in total"] in lines


def test_a_standby_cluster_is_shown_as_read_only(make_cluster, browser):
    cluster = make_cluster(nodes=2)
    cluster.up()
    browser.open(f"http://127.0.0.1:{cluster['pg-primary'].rest_port}/ui/")
    cluster.run("cluster", "config", "set", "standby_cluster.restore_command=/bin/false", "--name", cluster.name, "--yes")
    says(browser, "#sync", "read-only. WAL source: archive")
    says(browser, "#health", "healthy")
    cluster.run("cluster", "switchover", "--name", cluster.name, "--yes")
    says(browser, "#since", "pg-replica-1 is the standby leader")
    says(browser, "#film", "pg-replica-1 accepts read-only connections")
