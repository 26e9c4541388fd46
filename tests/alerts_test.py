"""Each alert of deployments/monitoring/rules.yml links to its entry in docs/troubleshooting.md."""
import pathlib
import re

import yaml

ROOT = pathlib.Path(__file__).resolve().parent.parent
PAGE = "docs/troubleshooting.md"


def links():
    groups = yaml.safe_load((ROOT / "deployments/monitoring/rules.yml").read_text())["groups"]
    return {rule["alert"]: rule["annotations"].get("runbook_url") for group in groups for rule in group["rules"]}


def sections(page):
    """The title of each heading, and the text up to the next one."""
    return re.findall(r"^##+ ([^\n]+)\n(.*?)(?=^##|\Z)", (ROOT / page).read_text(), re.M | re.S)


def test_each_alert_links_to_the_entry_that_names_it():
    anchors, entries = [], []
    for title, text in sections(PAGE):
        anchors.append(re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-"))
        spans = set(re.findall(r"`([^`]+)`", text))
        alerts = {span for span in spans if span.startswith("Pgdba")}
        assert not alerts or spans - alerts, f"{title}: no command or setting"
        entries += [(alert, f"{PAGE}#{anchors[-1]}") for alert in alerts]
    assert len(set(anchors)) == len(anchors), "two headings have the same anchor"
    assert sorted(entries) == sorted(links().items())
