"""The tests of `make test` that are left out when the programs come from conda-forge (tools/conda-setup)."""
from __future__ import annotations

import os

# tests/CMakeLists.txt omits the first two, and plugin.py the others.
MISSING_PROGRAMS = {
    "unit/pool/call_finder_test.cpp": "libpg_query",
    "peers/patroni_reads_ours.py": "Patroni",
    "blackbox/migration/compat_test.py::test_patronictl_3_list": "Patroni",
    "blackbox/backup/backup_test.py::test_comes_back_as_it_was_between_two_writes_with_a_failover_in_between": "pgBackRest",
}


def left_out() -> dict[str, str]:
    """The reason for each test; empty with Debian's packages."""
    return {test: f"conda-forge has no {program}" for test, program in MISSING_PROGRAMS.items() if "PGDBA_CONDA" in os.environ}
