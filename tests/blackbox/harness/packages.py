"""Builds the Debian package."""
import atexit
import os
import pathlib
import re
import shutil
import subprocess
import tempfile

from .booted import packaging_lock
from .cluster import PROGRAM
from .tree import ROOT

TOOL = ROOT / "tools" / "package"


def run(*words, seconds=120, **options):
    done = subprocess.run([str(word) for word in words], capture_output=True, text=True, timeout=seconds, **options)
    assert done.returncode == 0, f"{words} ended with {done.returncode}:\n{done.stdout[-3000:]}\n{done.stderr[-3000:]}"
    return done.stdout


@packaging_lock()
def build_package(release):
    """For another release than this machine's the program is compiled in a tree of that release, which stays for the next time."""
    if f'VERSION_ID="{release}"' in pathlib.Path("/etc/os-release").read_text():
        said = run(TOOL, "deb", seconds=600, env={**os.environ, "PGDBA_PROGRAM": PROGRAM})
    else:
        program = run(ROOT / "tools" / "build-for-debian", release, seconds=7200).strip()
        said = run(ROOT / "tools" / "debian-tree", "run", release, "--bind", ROOT, "--chdir", ROOT, "--", "env", f"PGDBA_PROGRAM={program}", TOOL, "deb",
                   seconds=600)
    # A private copy, because another test process may overwrite the one in build/.
    directory = tempfile.mkdtemp(prefix="pgdba-package-")
    os.chmod(directory, 0o755)
    atexit.register(shutil.rmtree, directory, ignore_errors=True)
    return pathlib.Path(shutil.copy(ROOT / re.search(r"build/\S+\.deb", said)[0], directory))
