"""docs/states.md has the situations of src/ha/situation.cpp, and only sentences that an agent can log.

The first three columns of its first table come from the code: name and meaning from situation.h, the sentence from situation.cpp. The last
column is the page's own. The diagrams come from tests/golden/transitions.txt. To regenerate both: PGDBA_REWRITE=1 python3 tests/states_test.py .
"""
import os
import pathlib
import re
import sys

PAGE = "docs/states.md"
HEAD = "| situation | means | the log says | what you do |\n|---|---|---|---|\n"
STRING = re.compile(r'"((?:[^"\\]|\\.)*)"')


def situations(root):
    """Name, meaning and sentence of each, in the order in which they are tried."""
    header = (root / "src/ha/situation.h").read_text()
    means = dict(re.findall(r"^  (\w+),\s*(?://\s*(.*))?$", header, re.M))
    table = (root / "src/ha/situation.cpp").read_text()
    rows = re.findall(r"^\s*\{\w+::(\w+),(.*?)\},\n(?=\s*(?:\{|\};))", table, re.M | re.S)
    for name, row in rows:
        if "only without rule" in means[name]:  # a mutation of the simulator
            continue
        yield name.replace("_", " "), means[name], STRING.findall(row)[-1].replace("{0}", "NAME").replace("{1}", "LEADER")


def cells(line):
    return [cell.strip() for cell in line.strip().strip("|").split("|")]


def table(root, advice):
    out = HEAD
    for name, meaning, sentence in situations(root):
        out += f"| {name} | {meaning} | `{sentence}` | {advice.get(name, '')} |\n"
    return out


def code_text(root):
    """The source of src/ha, with string literals that follow each other joined."""
    source = "\n".join(path.read_text() for path in sorted((root / "src/ha").glob("*.cpp")))
    return re.sub(r'"\s*\n\s*"', "", source)


def diagrams(root):
    """One section for each group of scenarios. In the golden file, a group begins with "# TITLE: SCENARIOS"."""
    golden = (root / "tests/golden/transitions.txt").read_text()
    out = ""
    for title, scenarios, lines in re.findall(r"^# (.+?): (.+)\n((?:\w.*\n)+)", golden, re.M):
        edges = "".join(f"    {line}\n" for line in lines.splitlines())
        out += f"### {title}\n\nScenarios: {scenarios}.\n\n```mermaid\nstateDiagram-v2\n{edges}```\n\n"
    return out


def diagram_problems(root):
    page = root / PAGE
    sections = r"(?:^### .+\n\nScenarios: .+\n\n```mermaid\n[^`]*```\n\n)+"
    text, count = re.subn(sections, lambda _: diagrams(root), page.read_text(), flags=re.M)
    if os.environ.get("PGDBA_REWRITE"):
        page.write_text(text)
    if count != 1 or text != page.read_text():
        yield f"{PAGE}: the diagrams are out of date: PGDBA_REWRITE=1 python3 tests/states_test.py ."


def problems(root):
    yield from diagram_problems(root)
    page = root / PAGE
    text = page.read_text()
    if HEAD not in text:
        yield f"{PAGE}: the table of situations is missing"
        return
    before, rest = text.split(HEAD)
    old, end, after = rest.partition("\n\n")
    advice = {cells(row)[0]: cells(row)[3] for row in old.splitlines()}
    new = table(root, advice)
    if os.environ.get("PGDBA_REWRITE"):
        page.write_text(before + new.rstrip("\n") + end + after)
    elif new.rstrip("\n") != HEAD + old:
        yield f"{PAGE}: the table is not what src/ha/situation.cpp says: PGDBA_REWRITE=1 python3 tests/states_test.py ."
    said = code_text(root)
    sentences = re.findall(r"^\| `([^`]+)`", after, re.M)
    if not sentences:
        yield f"{PAGE}: no other sentence found"
    for sentence in sentences:
        for part in sentence.split("…"):
            if part.strip() not in said:
                yield f"{PAGE}: no agent says: {part.strip()}"


if __name__ == "__main__":
    found = list(problems(pathlib.Path(sys.argv[1])))
    print("\n".join(found) or f"{PAGE} says what the code says")
    sys.exit(1 if found else 0)
