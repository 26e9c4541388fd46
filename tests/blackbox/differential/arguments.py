"""The command-line options that both modes have."""
import sys

from harness.cluster import PROGRAM
from harness.pooler import BIN

TRACKING_VALUES = ("catalog", "functions", "text", "server", "off")


def seed_range(text):
    first, dash, last = text.partition("-")
    return range(int(first), int(last or sys.maxsize - 1) + 1 if dash else int(first) + 1)


def add_common_arguments(parser):
    add = parser.add_argument
    add("--seeds", type=seed_range, default="1-", help="N, FIRST-LAST or FIRST- (default: 1-)")
    add("--seconds", type=float, default=60, help="start no seed after this time (default: 60)")
    add("--postgres", default=BIN, metavar="DIRECTORY", help="PostgreSQL's bin directory (default: $PGDBA_POSTGRES_BIN or the newest installed)")
    add("--pgdba", default=PROGRAM, metavar="PROGRAM", help="the program to test (default: bin/pgdba)")
    add("--keep-going", action="store_true", help="continue after a failure, and group similar failures")
