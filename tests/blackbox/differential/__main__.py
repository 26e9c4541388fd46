"""Runs random programs directly and through the pooler, and prints the differences. Exits with 1 if there are any."""
import argparse
import functools
import pathlib
import signal
import sys

sys.path[0] = str(pathlib.Path(__file__).resolve().parents[1])

from differential import routing  # noqa: E402
from differential.arguments import add_common_arguments  # noqa: E402
from differential.generator import FAMILIES, generate  # noqa: E402
from differential.search import search  # noqa: E402
from differential.testbed import running_testbed  # noqa: E402


def family_list(text):
    names = [name for name in text.split(",") if name]
    if unknown := [name for name in names if name not in FAMILIES]:
        raise argparse.ArgumentTypeError(f"unknown family {', '.join(unknown)}; --help lists the families")
    return names


def parse_arguments():
    families = "families:\n" + "\n".join(f"  {name:19}{text}" for name, text in FAMILIES.items())
    parser = argparse.ArgumentParser("differential", description=__doc__, epilog=families, formatter_class=argparse.RawDescriptionHelpFormatter)
    add_common_arguments(parser)
    add = parser.add_argument
    add("--only", type=family_list, default=list(FAMILIES), metavar="FAMILY,...", help="use only these families")
    add("--without", type=family_list, default=[], metavar="FAMILY,...", help="do not use these families")
    add("--shrink-seconds", type=float, default=60, help="time limit for shrinking one failure (default: 60)")
    add("--shrink-limit", type=int, default=3, help="shrink at most this many failures of each kind (default: 3)")
    add("--timeout", type=float, default=10, help="seconds to wait for an answer (default: 10)")
    add("--recovery", choices=("off", "retry", "replay"), default="off", help="the value of transaction_recovery (default: off)")
    add("--tracking", choices=("catalog", "functions", "server"), help="the value of session_tracking (default: the pooler's)")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--direct", action="store_true", help="compare two direct runs, to check the test itself")
    mode.add_argument("--routing", action="store_true", help="route reads to a replica")
    add("--print", action="store_true", help="print the program of the first seed and exit")
    return parser.parse_args()


def main():
    options = parse_arguments()
    families = [name for name in options.only if name not in options.without]
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))  # stops the servers
    start = routing.running_testbed if options.routing else functools.partial(running_testbed, pooled=not options.direct)
    with start(options.postgres, options.pgdba, seconds=options.timeout, recovery=options.recovery, tracking=options.tracking) as testbed:
        if options.print:
            print(generate(options.seeds[0], families, testbed.catalog))
            return 0
        findings = search(testbed, options.seeds, options.seconds, families, options.keep_going, options.shrink_seconds, options.shrink_limit,
                          lambda line: print(line, file=sys.stderr, flush=True))
    print(findings)
    if options.routing:
        print(testbed.summary())
    return 1 if findings.groups or findings.unshrunk or not findings.steps else 0


if __name__ == "__main__":
    sys.exit(main())
