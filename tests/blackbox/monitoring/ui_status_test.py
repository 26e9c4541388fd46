"""The web page shows only what is known to be true, in the chosen language, and also on a phone."""
import contextlib
import json
import pathlib
import re
import signal
import time
import urllib.request

import pytest

from harness.page import newest_scene, open_page, says
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(600)

SOURCES = pathlib.Path(__file__).parents[3] / "src"
CHINESE = re.compile("[\u4e00-\u9fff]")


def changes(browser):
    return browser.run("[...document.querySelectorAll('#film summary')].map(it => it.innerText)")


@pytest.mark.parametrize("fault, repair", [("kill", "start"), ("freeze", "thaw")])
def test_nothing_is_claimed_without_the_member(cluster, browser, fault, repair):
    """A green "healthy", the dead leader and active buttons surrounded the banner."""
    leader = cluster.primary()
    open_page(browser, leader)
    says(browser, "#health", "healthy")
    browser.click("[data-order=pause]")
    cluster.act(fault, leader.name)
    try:
        says(browser, "#lost", f"{leader.name} has not responded")
        text = browser.text("body")
        assert not re.search("healthy|leader|streaming|Pause|Restart", text), text
        assert browser.text("#health") == "unknown" and browser.run("document.querySelectorAll('#lost a').length") == 2
    finally:
        cluster.act(repair, leader.name)
    says(browser, "#health", "healthy", 120)
    browser.wait("document.querySelector('#lost').hidden && document.querySelector('[data-order]').offsetParent !== null")


def test_a_dead_pooler_and_etcd_member_degrade_the_cluster(cluster, browser):
    """The page said "healthy" for minutes."""
    browser.open(f"http://127.0.0.1:{cluster.replicas()[0].rest_port}/ui")
    says(browser, "#health", "healthy")
    cluster.run("kill", "pooler", "etcd3", "--name", cluster.name, "--no-wait")
    try:
        for text in ("pooler", "etcd3"):
            says(browser, "#problems", text, 30)
        assert browser.text("#health") == "degraded"
        browser.click("#language")
        assert browser.text("#health") == "存在问题"
        assert all(map(CHINESE.search, browser.text("#problems").splitlines())), browser.text("#problems")
    finally:
        cluster.run("start", "--name", cluster.name, "--no-wait")
    says(browser, "#health", "正常")


def test_the_17th_page_shows_the_refusal(cluster, browser):
    """It said "Connecting …" for ever."""
    page = f"http://127.0.0.1:{cluster.primary().rest_port}/ui"
    with contextlib.ExitStack() as pages:
        for _ in range(16):
            wait_until("a closed page has released its place", 30, lambda: pages.enter_context(urllib.request.urlopen(f"{page}/events", timeout=10)))
        browser.open(page)
        says(browser, "#lost", "too many pages are open on this member", 20)
        browser.click("#language")
        says(browser, "#lost", "页面过多")
    says(browser, "#health", "正常")


def test_members_on_a_phone_and_in_chinese(cluster, browser):
    """At 375 px the state and the lag were outside the screen, and states and problems stayed English."""
    watched, stopped = cluster.replicas()
    browser.resize(375, 667, phone=True)
    open_page(browser, watched)
    cluster.act("stop", stopped.name)
    try:
        says(browser, "#problems", stopped.name)
        outside = """[...document.querySelectorAll('#members th, #members td, #orders button')]
          .filter(it => it.textContent && (it.offsetParent === null || it.getBoundingClientRect().right > 375)).map(it => it.textContent)"""
        assert browser.run(outside) == [] and browser.run("document.documentElement.scrollWidth") <= 375
        assert browser.run("getComputedStyle(document.querySelector('[data-what=state]'), '::before').content") == '"State"'
        browser.click("#language")
        assert browser.run(outside) == []
        text = browser.run("['#members', '#picture', '#problems'].map(part => document.querySelector(part).textContent).join()")
        assert not re.search("running|streaming|missing|unreachable|stopped", text), text
    finally:
        cluster.act("start", stopped.name)


def test_every_condition_and_state_has_a_translation():
    table = re.findall(r'\{"(\w+)", (\w+), "(.*?)"[,}]', (SOURCES / "model/problem_table.h").read_text())
    chinese = dict(re.findall(r"^  (\w+): '(.*)',$", (SOURCES / "agent/ui/page/conditions.js").read_text(), re.M))
    shown = {code: text for code, severity, text in table if severity != "note"}
    assert shown and set(chinese) == set(shown)
    for code, text in shown.items():
        assert set(re.findall(r"\{(\w+)\}", chinese[code])) <= set(re.findall(r"\{(\w+)\}", text)), code
    words = set(re.findall(r"([\w ]+)'?: '", (SOURCES / "agent/ui/page/words.js").read_text().split("const STATES")[1]))
    states = re.findall(r'"(.*?)"', (SOURCES / "model/names.cpp").read_text().split("kStates = {")[1].split("}")[0])
    situations = set(re.findall(r'return "(\w+)"', (SOURCES / "ha/situation.cpp").read_text())) - {"leads", "follows", "paused"}
    assert {*states, *situations} <= {word.strip() for word in words}


def test_no_outage_is_reported_after_a_loss_of_etcd(fresh, browser):
    """After 30 s without etcd, the page said "clients waited about 9.8 s"."""
    browser.open(f"http://127.0.0.1:{fresh.replicas()[0].rest_port}/ui")
    says(browser, "#health", "healthy")
    fresh.run("stop", "etcd1", "etcd2", "--name", fresh.name, "--no-wait")
    time.sleep(30)
    fresh.run("start", "--name", fresh.name, "--no-wait")
    fresh.wait_healthy(120)
    says(browser, "#health", "healthy")
    (change,) = wait_until("the change is listed", 30, lambda: changes(browser))
    assert "clients waited" not in change, change


def test_no_outage_is_reported_for_a_leader_that_was_stopped_in_a_pause(fresh, browser):
    """The figure was counted from the agent's last heartbeat, which continued without PostgreSQL."""
    leader = fresh.primary()
    browser.open(f"http://127.0.0.1:{fresh.replicas()[0].rest_port}/ui")
    fresh.run("cluster", "pause", "--name", fresh.name, "--yes")
    leader.postmaster().send(signal.SIGINT)
    time.sleep(10)
    fresh.run("cluster", "resume", "--name", fresh.name, "--yes")
    assert "clients waited" not in newest_scene(browser, leader.name, fresh.wait_healthy().name)
    assert len(changes(browser)) == 1


def test_changes_that_a_member_missed_are_listed_in_order(fresh, browser):
    """They were listed below all changes that the member had seen."""
    first, (second, watched) = fresh.primary(), fresh.replicas()

    def switch_to(member):
        fresh.run("cluster", "switchover", "--name", fresh.name, "--candidate", member.name, "--yes")
    switch_to(second)
    fresh.wait_healthy()
    fresh.act("stop", watched.name, wait=True)
    switch_to(first)
    fresh.act("start", watched.name)
    fresh.wait_healthy()
    switch_to(watched)
    browser.open(f"http://127.0.0.1:{watched.rest_port}/ui")
    newest_scene(browser, first.name, watched.name)
    expected = [f"{first.name} → {watched.name}", f"→ {first.name}", f"{first.name} → {second.name}"]
    assert browser.run("[...document.querySelectorAll('#film summary b')].map(it => it.textContent)") == expected


def test_a_change_that_skips_a_timeline_is_listed_once(cluster, browser):
    browser.open(f"http://127.0.0.1:{cluster.primary().rest_port}/ui")
    says(browser, "#health", "healthy")
    scenes = [{"from": "a", "to": "b", "timeline": 3, "serves_at": 1}, {"from": "b", "to": "b", "timeline": 3, "serves_at": 2, "silent_since": 2e12}]
    history = [[1, 100, "failover", "2026-01-01T00:00:00+00:00", "b"]]
    merged = browser.run(f"import('./ui/film.js').then(module => module.merge({json.dumps(scenes)}, {json.dumps(history)}))")
    assert merged == [{"scene": scenes[0], "line": history[0]}, {"scene": scenes[1]}]
