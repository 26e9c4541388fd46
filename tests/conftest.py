"""Adds the options --suite, --also and --results to pytest."""
from runner.plugin import pytest_addoption, pytest_collection_modifyitems, pytest_configure  # noqa: F401

# These are programs that CTest runs (tests/CMakeLists.txt).
collect_ignore = ["includes_test.py", "names_test.py", "states_test.py"]
