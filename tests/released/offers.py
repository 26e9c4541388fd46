#!/usr/bin/env python3
"""Lists the interfaces of a pgdba program other than its commands and flags: exit codes, JSON fields, REST routes, metrics, settings, and
the commands and columns of the pooler's console. They are probed on a running three-node cluster called NAME.

  offers.py PROGRAM NAME --words SOURCE       prints a new record; SOURCE is the program's src/conf, which is searched for setting names
  offers.py PROGRAM NAME --against FILE...    prints what these records have and PROGRAM lacks; exits with 1 if anything is missing

NAME is a disposable cluster of `pgdba up` with backups: the probes reconfigure and finally stop it. With --against, each section of the
records is probed once; those of 7046e0a need no backups and leave the cluster healthy. With --servers, NAME is a cluster of `pgdba node`.
"""
import argparse
import json
import pathlib
import sys

from probe_servers import Servers
from probe_settings import Settings, words_of
from probe_up import UpCluster

# Deliberate changes, each with its update step in CHANGELOG.md: the released behavior and its replacement.
CHANGED = {"`node create --cluster {name}` ends with 3": "`node create --cluster {name}` ends with 0"}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program")
    parser.add_argument("name")
    parser.add_argument("--against", nargs="+", default=[])
    parser.add_argument("--words")
    parser.add_argument("--servers", action="store_true")
    options = parser.parse_args()
    records = {path: json.loads(pathlib.Path(path).read_text()) for path in options.against}
    released = {}
    for record in records.values():
        for section, items in record.items():
            released.setdefault(section, []).extend(items)
    settings, found = Settings(options.program, options.name), {}
    if options.words:
        words, capitals = words_of(options.words)
        found["settings"] = [*settings.all_settings(words), *settings.all_variables(capitals)]
    elif "settings" in released:
        found["settings"] = settings.settings(released["settings"])
    cluster = (Servers if options.servers else UpCluster)(options.program, options.name)
    for section in cluster.SECTIONS:
        if section in released or not options.against and cluster.supports(section):
            found[section] = list(getattr(cluster, section)())
    if not options.against:
        print(json.dumps(found, indent=1))
        return 0
    lost = [f"{section}: {item} ({path})" for path, record in records.items() for section, items in record.items()
            for item in items if CHANGED.get(item, item) not in found[section]]
    print("\n".join(f"released, and missing now: {item}" for item in lost) or "everything that was released is there")
    return 1 if lost else 0


if __name__ == "__main__":
    sys.exit(main())
