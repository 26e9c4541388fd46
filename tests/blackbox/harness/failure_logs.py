"""Selects the log lines that explain a failed test. The logs themselves are deleted with the cluster."""
import datetime
import pathlib
import re

NOTABLE = re.compile(r" (WARNING|ERROR) | situation=|switchover")
LINES = 30
WIDTH = 200


def notable_lines(data_dir, since):
    """The last warnings and state changes of the agents and the pooler after `since`, a value of time.time()."""
    start = datetime.datetime.fromtimestamp(since, datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%S")
    root = pathlib.Path(data_dir)
    logs = {path.parents[1].name: path for path in root.glob("*/log/patroni.log")} | {"pooler": root / "log/pooler.log"}
    found = []
    for name, path in logs.items():
        for line in path.read_text(errors="replace").splitlines() if path.is_file() else []:
            stamp, _, text = line.partition(" ")
            if stamp[:1].isdigit() and stamp >= start and NOTABLE.search(line):
                found.append((stamp, f"{stamp.partition('T')[2]} {name} {text}"[:WIDTH]))
    return [line for _, line in sorted(found, key=lambda entry: entry[0])[-LINES:]]
