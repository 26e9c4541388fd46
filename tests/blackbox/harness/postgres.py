"""The PostgreSQL programs that the tests use: those in PGDBA_POSTGRES_BIN, or else the newest that are installed."""
import glob
import os
import re
import subprocess

SELECTED_BIN = os.environ.get("PGDBA_POSTGRES_BIN", "")
INSTALLED = sorted((os.path.dirname(path) for pattern in ("/usr/lib/postgresql/*", "/usr/pgsql-*") for path in glob.glob(f"{pattern}/bin/postgres")),
                   key=lambda path: int(re.search(r"\d+", path)[0]))
BIN = SELECTED_BIN or (INSTALLED[-1] if INSTALLED else "")
OLDEST_BIN = SELECTED_BIN or (INSTALLED[0] if INSTALLED else "")
MAJOR = int(re.search(r"\) (\d+)", subprocess.check_output([f"{BIN}/postgres", "--version"], text=True))[1]) if BIN else 0
# PostgreSQL 19 rejects standard_conforming_strings = off.
HAS_ESCAPE_STRINGS = MAJOR < 19

# For psql, and for commands that look for PostgreSQL themselves on a machine that has no packaged one.
if SELECTED_BIN:
    os.environ["PATH"] = f"{SELECTED_BIN}:{os.environ['PATH']}"
