"""What differs from the commit in .ci/checked-commit. CI runs the slow checks only on that; `make long-lint` runs them on all files."""
from __future__ import annotations

import pathlib
import subprocess

ROOT = pathlib.Path(__file__).resolve().parent.parent
CHECKED = (ROOT / ".ci" / "checked-commit").read_text().strip()


def git(*arguments: str) -> str:
    return subprocess.run(["git", "-c", f"safe.directory={ROOT}", *arguments], cwd=ROOT, check=True, capture_output=True, text=True).stdout


def all_files() -> list[str]:
    """Tracked files, and untracked ones that are not ignored."""
    return sorted(name for name in set(git("ls-files", "-z", "-co", "--exclude-standard").split("\0")) if (ROOT / name).is_file())


def changed_files(*rules: str) -> set[str]:
    """All files count as changed if one of the files `rules` has changed, or if the clone lacks the commit."""
    try:
        changed = set(git("diff", "-z", "--name-only", "--no-renames", CHECKED, "--").split("\0"))
    except subprocess.CalledProcessError:
        print(f"checking all files, because this clone lacks the commit {CHECKED[:7]}", flush=True)
        return set(all_files())
    if changed_rules := changed.intersection(rules):
        print(f"checking all files, because {', '.join(sorted(changed_rules))} changed since {CHECKED[:7]}", flush=True)
        return set(all_files())
    return changed.union(git("ls-files", "-z", "-o", "--exclude-standard").split("\0")) - {""}


def checked_text(name: str) -> str:
    """The content of a file in that commit; empty if it was not there."""
    try:
        return git("show", f"{CHECKED}:{name}")
    except subprocess.CalledProcessError:
        return ""
