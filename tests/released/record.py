#!/usr/bin/env python3
"""Records the interfaces of a release in the table of harness/releases.py (769dd78 or later) with that commit's own program. Needs root and the git history.

  record.py COMMIT [DIRECTORY]      writes cli.txt, offers.json and offers-servers.json; the default directory is tests/released/COMMIT
"""
import pathlib
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "blackbox"))

from harness import releases  # noqa: E402


def main():
    if len(sys.argv) not in (2, 3) or sys.argv[1] not in releases.RELEASES:
        sys.exit(__doc__)
    commit = sys.argv[1]
    release = releases.RELEASES[commit]
    target = pathlib.Path(sys.argv[2]) if len(sys.argv) == 3 else HERE / commit
    target.mkdir(parents=True, exist_ok=True)
    program = releases.build(commit)
    with releases.UpMachine(release) as machine, tempfile.TemporaryDirectory() as source:
        archive = subprocess.run(["git", "-C", releases.ROOT, "archive", commit, "src/conf"], stdout=subprocess.PIPE, check=True).stdout
        subprocess.run(["tar", "-x", "-C", source], input=archive, check=True)
        (target / "cli.txt").write_text(releases.probe(machine, "cli_surface.py", program))
        machine.create(program)
        (target / "offers.json").write_text(releases.probe(machine, "offers.py", program, release.up_name, "--words", f"{source}/src/conf"))
    with releases.Servers(release) as servers:
        servers.create(program)
        (target / "offers-servers.json").write_text(releases.probe(servers.all[0], "offers.py", program, releases.NODE_CLUSTER, "--servers"))


if __name__ == "__main__":
    main()
