import pytest

from harness.browser import Browser


@pytest.fixture
def browser(folder):
    with Browser(folder) as one:
        yield one
