"""The commands of the manual. Tests type them by `manual(…)`, and manual_test.py sees that none is left out."""
import functools
import pathlib
import re

DOCS = pathlib.Path(__file__).resolve().parents[3] / "docs"
BLOCK = re.compile(r"^```.*?^```", re.M | re.S)
COMMAND = re.compile(r"(sudo|pgdba|systemctl|journalctl|make|man|psql|chmod|apt) ")


@functools.cache
def commands():
    found = set()
    for name in ("install", "operate", "security", "limits", "copies"):
        page = (DOCS / f"{name}.md").read_text()
        lines = "\n".join(BLOCK.findall(page)).splitlines() + re.findall(r"`([^`]+)`", BLOCK.sub("", page))
        found |= {" ".join(re.sub(r"^db\d\$ | # .*", "", line).split()) for line in lines}
    return set(filter(COMMAND.match, found))


def manual(line, **values):
    """That line of the manual, with values in place of its words in capitals."""
    assert line in commands(), f"the manual does not say: {line}"
    for word, value in values.items():
        line = line.replace(word, value)
    return line
