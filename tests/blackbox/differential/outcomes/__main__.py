"""Cuts the pooler's server connections at random protocol steps, and compares what each client was told with the tables. Exits with 1 on a failure."""
import argparse
import pathlib
import signal
import sys

sys.path[0] = str(pathlib.Path(__file__).resolve().parents[2])

from differential.arguments import TRACKING_VALUES, add_common_arguments  # noqa: E402
from differential.outcomes.search import search  # noqa: E402
from differential.outcomes.testbed import running_testbed  # noqa: E402


def main():
    parser = argparse.ArgumentParser("outcomes", description=__doc__)
    add_common_arguments(parser)
    parser.add_argument("--tracking", nargs="+", choices=TRACKING_VALUES, default=TRACKING_VALUES,
                        help="skip the seeds of other values of session_tracking")
    parser.add_argument("--clients", type=int, default=2, help="concurrent clients for each value of session_tracking and recovery mode (default: 2)")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))  # stops the servers
    with running_testbed(options.postgres, options.pgdba, options.tracking, options.clients) as testbed:
        findings = search(testbed, options.seeds, options.seconds, options.keep_going, lambda line: print(line, file=sys.stderr, flush=True))
    print(findings)
    return 1 if findings.groups or not findings.cases else 0


if __name__ == "__main__":
    sys.exit(main())
