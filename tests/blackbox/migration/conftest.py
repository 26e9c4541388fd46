import pytest

from harness.imports import older_programs, source_server


@pytest.fixture(scope="module")
def source():
    with source_server(older_programs()) as server:
        yield server
