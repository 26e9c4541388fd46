"""Runs random lives of a cluster, or replays one. Exits with 1 if a check fails. Needs root."""
import argparse
import pathlib
import signal
import sys

sys.path[0] = str(pathlib.Path(__file__).resolve().parents[1])

from life.environments import ENVIRONMENTS  # noqa: E402
from life.plan import Plan  # noqa: E402
from life.search import Search  # noqa: E402


def main():
    parser = argparse.ArgumentParser("life", description=__doc__)
    add = parser.add_argument
    add("--environment", choices=ENVIRONMENTS, default="up")
    add("--seed", type=int, default=1, help="seed of the first life (default: 1)")
    add("--seconds", type=float, default=600, help="start no step after this time (default: 600)")
    add("--keep-going", action="store_true", help="continue with the next seed after a failure")
    add("--shrink-seconds", type=float, default=0, help="time limit for shrinking each failure (default: 0)")
    add("--replay", type=pathlib.Path, metavar="FILE", help="run the plan in this file")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    search, failed = Search(lambda text: print(text, file=sys.stderr, flush=True), options.shrink_seconds), False
    try:
        for failure in (filter(None, [search.run(Plan.from_json(options.replay.read_text()))]) if options.replay
                        else search.failures(options.environment, options.seed, options.seconds)):
            print(failure, flush=True)
            failed = True
            if not options.keep_going:
                break
    finally:
        print(search.summary())
    return int(failed)


sys.exit(main())
