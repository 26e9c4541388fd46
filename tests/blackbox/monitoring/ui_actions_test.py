"""The web page's actions: the agent's checks come before the confirmation, and a result describes the end of the action."""
import contextlib
import os
import signal
import time

import pytest

from harness.browser import Browser
from harness.nodes import three
from harness.page import button, can_confirm, checked, confirm, log_in, open_page, order, result, says
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(600)


@contextlib.contextmanager
def unable_to_start(member):
    """The postmaster opens its sockets, and then its startup process fails."""
    label = os.path.join(member.data, "backup_label")
    with open(label, "w") as file:
        file.write("damaged\n")
    os.chown(label, os.stat(member.data).st_uid, -1)
    try:
        yield
    finally:
        with contextlib.suppress(FileNotFoundError):
            os.remove(label)


def test_the_api_reports_a_restart_that_fails(cluster):
    """POST /restart answered "restarted successfully" as soon as the postmaster had its sockets."""
    replica = cluster.replicas()[0]
    with unable_to_start(replica):
        status, text = replica.rest("/restart", "POST", {}, seconds=60)
        assert status == 503 and "restart failed" in text, text


def test_results_name_their_member_and_follow_the_action(cluster, browser):
    """A replica that could not start was "restarted successfully", and a reinitialization was "Done." when it began."""
    leader, (broken, other) = cluster.primary(), cluster.replicas()
    open_page(browser, other)
    with unable_to_start(broken):
        order(browser, "restart", broken.name)
        confirm(browser)
        outcome, text = result(browser, broken.name)
        assert outcome == "failed" and f"The restart of {broken.name} failed" in text, text
        says(browser, "#answer", "backup_label")
        order(browser, "reinitialize", broken.name)
        confirm(browser)
        assert result(browser, broken.name) == ("done", f"{broken.name} was reinitialized and began to replicate.")
        assert broken.sql("select status from pg_stat_wal_receiver") == ("streaming",)
    cluster.wait_healthy()
    for member in (other, leader):
        before = member.postmaster().pid
        order(browser, "restart", member.name)
        confirm(browser)
        assert result(browser, member.name) == ("done", f"{member.name} was restarted and returned to service.")
        assert member.postmaster().pid != before and member.sql("select 1") == ("1",)


def test_a_clone_that_fails_is_reported(cluster, browser):
    leader, (replica, other) = cluster.primary(), cluster.replicas()
    open_page(browser, other)
    unreadable = os.path.join(leader.data, "unreadable")
    os.close(os.open(unreadable, os.O_CREAT, 0))
    try:
        order(browser, "reinitialize", replica.name)
        confirm(browser)
        outcome, text = result(browser, replica.name)
        assert outcome == "failed" and replica.name in text, text
        says(browser, "#answer", "Permission denied")
    finally:
        os.remove(unreadable)


def test_a_switchover_warns_of_unlogged_tables(cluster, browser):
    """The dialog promised that no acknowledged write is lost."""
    leader, (candidate, other) = cluster.primary(), cluster.replicas()
    open_page(browser, other)
    assert "No acknowledged write is lost" in order(browser, "switchover", candidate.name)
    leader.sql("create unlogged table sessions (id int)")
    try:
        browser.click("#confirm-do")
        says(browser, "#confirm", "sessions")
        text = checked(browser)
        assert "new warning" in text and "No acknowledged write" not in text and leader.is_primary(), text
        browser.click("#confirm-cancel")
        browser.click("#language")
        text = order(browser, "switchover", candidate.name)
        assert "清空" in text and "sessions" in text and "不会丢失" not in text, text
        confirm(browser)
        assert result(browser, candidate.name) == ("done", f"{candidate.name} 已成为主库。")
    finally:
        cluster.primary().sql("drop table sessions")


def test_a_double_click_does_not_answer_the_dialog(cluster, browser):
    """On a phone, the dialog's button appeared under the second click."""
    leader, (candidate, other) = cluster.primary(), cluster.replicas()
    browser.resize(375, 667, phone=True)
    open_page(browser, other)
    for target in ("#confirm-do", "#confirm [data-say=cancel]"):
        browser.click_at(*browser.middle(button("switchover", candidate.name)))
        time.sleep(0.15)
        browser.click_at(*browser.middle(target), count=2)
        time.sleep(3)
        assert browser.run("document.querySelector('#confirm').open") and leader.is_primary()
        checked(browser)
        browser.click_at(*browser.middle("#confirm [data-say=cancel]"))
        assert not browser.run("document.querySelector('#confirm').open")


def test_an_action_is_not_offered_without_its_check(cluster, browser):
    open_page(browser, cluster.primary())
    browser.block("*/pgdba/check")
    assert "The check failed" in order(browser, "pause")
    assert not can_confirm(browser)


def test_resume_warns_of_a_replica_that_was_promoted_by_hand(fresh, browser):
    """The page said "Done.", and the writes of that server were discarded."""
    promoted, other = fresh.replicas()
    open_page(browser, other)
    fresh.run("cluster", "pause", "--name", fresh.name, "--yes")
    assert promoted.sql("select pg_promote()", 60) == ("t",)
    says(browser, "#problems", "without the leader lock")
    text = order(browser, "resume")
    assert promoted.name in text and "can discard its writes" in text and "Resume anyway" in text, text
    browser.click("#confirm-cancel")
    assert fresh.status(code=None)["pause"] is True and promoted.is_primary()


def test_a_reinitialization_without_a_running_leader_is_refused(fresh, browser):
    """The page said "Done. reinitialize started", and nothing happened."""
    leader, (replica, other) = fresh.primary(), fresh.replicas()
    open_page(browser, other)
    fresh.run("cluster", "pause", "--name", fresh.name, "--yes")
    leader.postmaster().send(signal.SIGINT)
    wait_until("PostgreSQL has stopped", 60, lambda: not leader.postmaster())
    says(browser, "#health", "critical")
    assert "no running leader to clone from" in order(browser, "reinitialize", replica.name)
    assert not can_confirm(browser)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")
def test_actions_over_https_on_servers(servers, folder):
    _, db1, db2, db3 = three(servers)
    db1.psql("create unlogged table sessions (id int)")
    with Browser(folder, on=db3) as browser:
        browser.open(f"https://{db3.address}:8008/ui")
        says(browser, "#health", "healthy")
        log_in(browser, "pgdba", db3.command("cat", "/etc/pgdba/prod/secrets/rest").out.strip())
        order(browser, "restart", "db2")
        confirm(browser)
        assert result(browser, "db2") == ("done", "db2 was restarted and returned to service.")
        says(browser, "#sync", "db2, db3")
        assert "sessions" in order(browser, "switchover", "db2")
        confirm(browser)
        assert result(browser, "db2") == ("done", "db2 became the leader.")
        assert db2.psql("select host(inet_server_addr())").out.strip() == db2.address
