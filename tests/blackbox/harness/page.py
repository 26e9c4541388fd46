"""Operates the agents' web page in a Browser."""
import os
import re

from .waiting import wait_until


def says(browser, selector, text, seconds=60):
    def shown():
        assert text in (browser.text(selector) or ""), browser.text("body")
        return True
    wait_until(f"{selector} says {text}", seconds, shown, every=0.2)


def credentials(cluster):
    with open(os.path.join(cluster.data_dir, "curlrc")) as file:
        match = re.search(r'user = "(.*?):(.*)"', file.read())
    assert match
    return match.groups()


def log_in(browser, user, password):
    browser.click("#account")
    browser.type("#login [name=user]", user)
    browser.type("#login [name=password]", "wrong")
    browser.press("Enter")
    says(browser, "#login-problem", "not authenticated")
    assert browser.text("[data-order]") is None, "there are buttons before the login"
    browser.run("document.querySelector('#login [name=password]').value = ''")
    browser.type("#login [name=password]", password)
    browser.press("Enter")
    browser.wait("!document.querySelector('#login').open && document.querySelectorAll('[data-order]').length > 0")


def open_page(browser, member):
    """Opens the page of a member of a local cluster, and logs in."""
    browser.open(f"http://127.0.0.1:{member.rest_port}/ui")
    log_in(browser, *credentials(member.cluster))


def button(action, member=""):
    return f"#orders [data-member={member}] [data-order={action}]" if member else f"#orders [data-order={action}]"


def checked(browser):
    """The text of the dialog, after its check."""
    browser.wait("(it => it.hidden || !it.disabled)(document.querySelector('#confirm-do'))")
    return browser.text("#confirm")


def order(browser, action, member=""):
    """Opens the dialog of an action, and returns its text."""
    browser.click(button(action, member))
    return checked(browser)


def can_confirm(browser):
    return browser.run("(it => it.offsetParent !== null && !it.disabled)(document.querySelector('#confirm-do'))")


def confirm(browser):
    browser.click("#confirm-do")
    browser.wait("!document.querySelector('#confirm').open")


def result(browser, member="", seconds=90):
    """The outcome and the text of the action on a member, or on the cluster, when it is no longer in progress."""
    line = f"document.querySelector('#answer [data-member=\"{member}\"]:not([data-outcome=running])')"
    return tuple(browser.wait(f"(it => it && [it.dataset.outcome, it.textContent])({line})", seconds))


def newest_scene(browser, old, new):
    """The first change of leader in the list, once it is that one."""
    browser.wait(f"document.querySelector('#film summary b')?.textContent === '{old} → {new}'")
    return browser.text("#film details")
