"""Selects the log lines that explain a failed test. The logs themselves are deleted with the cluster."""
import datetime
import pathlib
import re

NOTABLE = re.compile(r" (WARNING|ERROR) | situation=|switchover")
POOLER_STAMP = re.compile(r"^(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3}) \S+")  # in local time
LINES = 30
WIDTH = 200


def cluster_logs(cluster):
    root = pathlib.Path(cluster.data_dir)
    return {path.parents[1].name: path for path in root.glob("*/log/patroni.log")} | {"pooler": root / "log/pooler.log"}


def server_logs(server):
    return {name: path for name in ("agent", "keeper", "pooler") for path in pathlib.Path(server.base).glob(f"lib/pgdba/*/log/{name}.log")}


def _utc_stamp(match):
    return datetime.datetime.fromisoformat(match[1]).astimezone(datetime.timezone.utc).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def notable_lines(logs, since):
    """The last warnings and state changes after `since`, a value of time.time(). `logs` maps labels to files."""
    start = datetime.datetime.fromtimestamp(since, datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%S")
    found = []
    for name, path in logs.items():
        for line in path.read_text(errors="replace").splitlines() if path.is_file() else []:
            stamp, _, text = POOLER_STAMP.sub(_utc_stamp, line).partition(" ")
            if stamp[:1].isdigit() and stamp >= start and NOTABLE.search(line):
                found.append((stamp, f"{stamp.partition('T')[2]} {name} {text}"[:WIDTH]))
    return [line for _, line in sorted(found, key=lambda entry: entry[0])[-LINES:]]
