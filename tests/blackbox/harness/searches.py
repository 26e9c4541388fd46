"""The seed and the length of the random searches in `make long`. The tests of `make test-full` have fixed seeds and do not use this module."""
from __future__ import annotations

import os
import random

# The differential test stores 100 times the seed in an integer column.
SEED = int(os.environ.get("PGDBA_SEED") or random.SystemRandom().randrange(100_000, 20_000_000))
FACTOR = float(os.environ.get("PGDBA_SEARCH_FACTOR") or 1)


def seed() -> int:
    """Prints the seed, so that the report of a failed test contains it."""
    print(f"PGDBA_SEED={SEED}")
    return SEED


def scaled(default: int) -> int:
    """The duration of a search, or its number of cases."""
    return max(1, round(default * FACTOR))
