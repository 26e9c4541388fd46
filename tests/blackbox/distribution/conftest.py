import os
import shutil
import tempfile

import pytest


@pytest.fixture
def disk_directory():
    """For Debian trees and Docker's storage, which are too large for tmpfs and need device files."""
    path = tempfile.mkdtemp(prefix="pg", dir="/tmp")
    os.chmod(path, 0o755)
    yield path
    shutil.rmtree(path, ignore_errors=True)
