"""`cluster export`, `apply` and `diff` agree on every kind of cluster. `pgdba(*words)` returns a result without checking it."""
import json
import pathlib

import yaml

SAMPLE = """
cluster:
  max_timelines_history: 17
parameters:
  work_mem: 12MB
  max_connections: 230
  log_file_mode: 0640
  TimeZone: Europe/Berlin
slots:
  archiver:
pooler:
  default_pool_size: 33
  transaction_recovery: off
applications:
  shop: {read_only: true, createdb: true, extensions: [earthdistance]}
  blog:
"""


class Described:
    def __init__(self, pgdba, directory):
        self.pgdba = pgdba
        self.path = pathlib.Path(directory, "cluster.yml")

    def run(self, *words, code=0):
        done = self.pgdba("cluster", *words)
        assert done.code == code, done
        return done

    def with_file(self, command, text, *options, code=0):
        self.path.write_text(text)
        return self.run(command, str(self.path), *options, code=code)

    def export(self):
        return self.run("export").out

    def diff(self, text, code=0):
        return json.loads(self.with_file("diff", text, "-o", "json", code=code).out)

    def apply(self, text, *options, code=0):
        return json.loads(self.with_file("apply", text, "--yes", "-o", "json", *options, code=code).out)


def paths(differences):
    return [difference["path"] for difference in differences]


def describe_changed_cluster(cluster, text=SAMPLE):
    """Applies `text` to a new cluster, and returns its export."""
    initial = cluster.export()
    assert yaml.safe_load(initial)["parameters"] is None, "a new cluster has only defaults"
    assert not cluster.diff(initial)["kept"]
    assert "parameters.work_mem" in paths(cluster.diff(text, code=7)["changes"])
    applied = cluster.apply(text, "--restart")
    assert applied["changed"] and not applied["pending_restart"] and set(applied["passwords"]) == {"shop", "shop_ro", "blog"}
    assert not cluster.diff(text)["kept"] and not cluster.apply(text, "--restart")["changed"]
    exported = cluster.export()
    assert not cluster.diff(exported)["kept"] and not any(password in exported for password in applied["passwords"].values())
    assert yaml.safe_load(exported)["parameters"] == {"work_mem": "12MB", "max_connections": 230, "log_file_mode": "0640", "timezone": "Europe/Berlin"}
    return exported


def check_new_cluster_matches(cluster, exported):
    assert cluster.apply(exported, "--restart")["changed"]
    assert not cluster.diff(exported)["drift"] and yaml.safe_load(cluster.export()) == yaml.safe_load(exported)
