"""A Prometheus that watches a cluster: what it answers, and which of its alarms fire."""
import json
import pathlib
import re
import urllib.parse

import yaml

from .servers import http
from .tree import ROOT

FILES = pathlib.Path(ROOT) / "deployments" / "monitoring"


def rules():
    """Each alarm by its name."""
    groups = yaml.safe_load((FILES / "rules.yml").read_text())["groups"]
    return {rule["alert"]: rule for group in groups for rule in group["rules"]}


def queries_of(dashboard):
    """All queries of a dashboard of Grafana's, with its own variables still in them."""
    found = [annotation["expr"] for annotation in dashboard["annotations"]["list"]]
    for panel in dashboard["panels"]:
        found += [target["expr"] for target in panel["targets"]]
    return found


def as_question(expression):
    """An alarm's condition is empty while all is well. With `bool` each comparison answers 0 or 1 instead, if it has something to compare."""
    return re.sub(r" (==|!=|<=|>=|<|>) ", r" \1 bool ", expression).replace(" unless ", " and ")


class Prometheus:
    def __init__(self, port):
        self.url = f"http://127.0.0.1:{port}"

    def get(self, path, **parameters):
        status, text = http(f"{self.url}/api/v1/{path}?{urllib.parse.urlencode(parameters)}")
        answer = json.loads(text)
        assert status == 200 and answer["status"] == "success", (path, parameters, text)
        return answer["data"]

    def ask(self, expression):
        """The values, each with its labels."""
        return [(row["metric"], float(row["value"][1])) for row in self.get("query", query=expression)["result"]]

    def targets(self):
        """(job, member) -> whether it answers."""
        active = self.get("targets", state="active")["activeTargets"]
        return {(one["labels"]["job"], one["labels"]["pooler" if one["labels"]["job"] == "pooler" else "member"]): one["health"] == "up" for one in active}

    def firing(self):
        return {alert["labels"]["alertname"] for alert in self.get("alerts")["alerts"] if alert["state"] == "firing"}
