"""The English Markdown pages and all --help texts use the field's terms, as PostgreSQL's manual does.

WORDS lists nonstandard expressions with their replacements. Only prose is checked: code blocks, inline code, link targets and the tables in
QUOTED_TABLES are skipped, so put program output and identifiers in backticks. Each pattern must be narrow enough to accept ordinary English;
add such a sentence to STANDARD when you narrow one.

The C++ files in src/ and sim/ that are new since the first release must not use SOURCE_WORDS in identifiers or comments. Names that they share with older
files are permitted.
"""
import os
import pathlib
import re
import subprocess
import sys

import pytest

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "tests" / "released"))
import cli_surface  # noqa: E402

PROGRAM = os.environ.get("PGDBA_PROGRAM", ROOT / "bin" / "pgdba")
SOFTWARE = r"(?:agent|member|pooler|leader|primary|replica|standby|voter|candidate|guardian|supervisor|worker|server|client|node|etcd|PostgreSQL)s?"
BE = r"(?:is|are|was|were|be|been|being|stays?)"

WORDS = [
    (r"mend(?:s|ed|ing)?", "fix, repair"),
    (r"(?:lend(?:s|ing)?(?! (?:itself|themselves))|lent)", "assign"),
    (r"anew", "again"),
    (rf"{BE} away(?! from)", "is down, unreachable, unavailable"),
    (rf"hears|{SOFTWARE} (?:hear|(?:has |have )?heard|(?:{BE}|has been|have been) told)", "receives"),
    (r"folders?", "directory"),
    (rf"(?:the|its|a) gate(?: {BE} (?:closed|open(?:ed)?|shut)| (?:opens|closes|rejects|has (?:opened|closed)))|(?:past|behind) the gate",
     "client connections are blocked, allowed"),
    (r"(?:first|second|third|two|three) walls?(?![- ](?:clock|time))", "fencing layer"),
    (r"patience", "timeout"),
    (r"(?:a|one|its|their|at the) sight(?! to)|(?:every|next|per) look(?![- ]up)|between (?:two )?looks", "status, poll"),
    (r"(?:(?<!up )to|data of|as of|choose) (?:a|any|some|that) moment|(?:restorable|chosen|target) moment", "recovery target, timestamp"),
    (r"(?<!false )(?<!NOSPACE )(?<!etcd )(?<!etcd's )alarms?", "alert"),
    (r"films?", "failover timeline"),
    (r"(?<!back )(?<!front )doors?", "connection info"),
    (r"newcomers?", "existing server"),
    (r"(?:bring(?:s|ing)?|brought) (?:(?:it|them|(?:a|an|the|your) (?:\w+ )?server) in(?! (?:line|sync))|in (?:a|an|the|your) (?:\w+ )?server)"
     rf"|{BE} brought in(?! (?:line|sync))", "adopt"),
    (r"a person(?:'s)?", "the operator"),
    (r"crews?|colleagues?", "workers"),
    (r"farewells?", "close reason"),
    (r"chores?", "internal query"),
    (r"(?:files?|data|secrets?|keys?|passwords?|backups?|certificates?|logs?|WAL) (?:lies?|lay) (?:in|on|below|under|beside)", "is stored in"),
    (r"belongs? into", "goes in"),
    (r"(?:makes?|made|making) (?:a|an|another) (?:new )?(?:replication )?(?:cluster|slot)(?=[.,;:)]| (?:of|on|with|from|for|and|in)\b|$)"
     rf"|(?:cluster|slot)s? (?:{BE}|could not be|cannot be) made(?=[.,;:)]| (?:by|on|with|again)\b|$)", "create"),
    (r"keeps? (?:its|their) servers?(?! (?:down|up|running|stopped|open|alive|connections?)\b)", "is pinned"),
    (rf"{SOFTWARE}'s? word(?! for)|(?:on|for) the word of|needs? a word", "reply, acknowledgement"),
    (r"(?:who|nobody|whoever|somebody) (?:else )?(?:leads|may lead)", "the leader, no leader"),
    (rf"{SOFTWARE} (?:wish(?:es)?)", "requests, requires"),
    (r"certificates? (?:that |which )?ends?(?! (?:with|up))", "expires"),
]
PATTERNS = [(re.compile(rf"\b(?:{pattern})\b", re.I), word) for pattern, word in WORDS]

# Tables that quote the source code: page -> (start of the header row, number of leading columns to skip).
QUOTED_TABLES = {
    "docs/glossary.md": ("| In the code |", 3),  # maps words in identifiers to standard terms
    "docs/states.md": ("| situation | means |", 1),  # state names from src/ha/situation.h
}

STANDARD = """The design lends itself to testing. At first sight the wall-clock time is a false alarm. Wait for a moment, and take a look at the log.
The difference lies in the timeout. This makes a cluster unavailable. At any given moment, the replica is 2 s away from the leader.
The agent keeps its server running.
We recommend an amendment. Make sure that the gateway is open. The update brings it in line with PgBouncer's word for a backend."""

SOURCE_WORDS = {
    "patience": "timeout",
    "folder": "directory",
    "door": "connection info",
    "mend": "fix, repair",
    "moment": "recovery target, timestamp",
    "sight": "status",
}
SOURCE_WORD = re.compile(rf"({'|'.join(SOURCE_WORDS)})(?:s|ed|ing)?", re.I)
CPP_TOKEN = re.compile(r"(?P<comment>//[^\n]*|/\*.*?\*/)|"
                       r"""R"(?P<tag>\w*)\(.*?\)(?P=tag)"|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])+'|\d[\w']*|(?P<name>\w+)""", re.S)


def english_pages():
    listed = subprocess.run(["git", "ls-files", "-co", "--exclude-standard", "*.md"], cwd=ROOT, capture_output=True, text=True, check=True).stdout
    return sorted({name for name in listed.splitlines() if ".zh-CN." not in name and (ROOT / name).is_file()})


def blank(match):
    """A placeholder that no pattern matches across, with the same number of lines."""
    return "\0" + "\n" * match[0].count("\n")


def prose(name, text):
    """The page without code, link targets and quoted tables. Line numbers are preserved."""
    if name in QUOTED_TABLES:
        header, columns = QUOTED_TABLES[name]
        cells = re.compile(rf"^(?:\|[^|\n]*){{{columns}}}", re.M)
        text = re.sub(rf"^{re.escape(header)}.*\n(?:\|.*\n?)*", lambda table: cells.sub("", table[0]), text, flags=re.M)
    text = re.sub(r"^ *(```|~~~).*?^ *\1", blank, text, flags=re.M | re.S)  # fenced code
    text = re.sub(r"(?<=\n\n)(?: {4}.*\n?)+", blank, text)  # indented code
    text = re.sub(r"(`+)(?:(?!\n\n).)+?\1", blank, text, flags=re.S)  # inline code
    return re.sub(r"\]\([^)\s]*\)|https?://\S+|<!--.*?-->", blank, text, flags=re.S)


def findings(name, text):
    return plain_text_findings(name, prose(name, text))


def plain_text_findings(name, text):
    # Line breaks become single spaces, so that an expression is also found when it is wrapped.
    lines = [line.strip() + " " for line in text.split("\n")]
    line_of = [number for number, line in enumerate(lines, 1) for _ in line]
    joined = "".join(lines)
    found = sorted((match.start(), match[0], word) for pattern, word in PATTERNS for match in pattern.finditer(joined))
    return [f'{name}:{line_of[start]}: instead of "{expression}", write: {word}' for start, expression, word in found]


@pytest.mark.parametrize("name", english_pages())
def test_page_uses_standard_terms(name):
    found = findings(name, (ROOT / name).read_text())
    if found:
        pytest.fail("\n".join(found), pytrace=False)


def cpp_sources():
    """Two dictionaries from path to text: the files of the first release, and the newer files."""
    released = ROOT / "tests" / "released" / "7046e0a"
    old = set((released / "sources.txt").read_text().splitlines())
    for before, after in map(str.split, (released / "moved.txt").read_text().splitlines()):
        if before in old:
            old.add(after)
    paths = [path for top in ("src", "sim", "tests/unit", "fuzz") for path in sorted((ROOT / top).rglob("*")) if path.suffix in (".h", ".cpp")]
    texts = {str(path.relative_to(ROOT)): path.read_text() for path in paths}
    return {name: text for name, text in texts.items() if name in old}, {name: text for name, text in texts.items() if name not in old}


def identifiers(texts):
    return {token["name"] for text in texts for token in CPP_TOKEN.finditer(text)}


def is_member(name, text, token):
    """Whether the token accesses a member, or declares one in a header."""
    before = text[text.rfind("\n", 0, token.start()) + 1:token.start()]
    return before.endswith((".", "->", "::")) or (name.endswith(".h") and not set("(,") & set(before) and text.startswith((";", " =", "{", "("), token.end()))


def source_findings(name, text, shared):
    """A plain word such as `folder` is shared only as a member: a variable or parameter of that name belongs to its own file."""
    for token in CPP_TOKEN.finditer(text):
        # Comments can name files, and members in backticks.
        words = re.findall(r"\w+", re.sub(r"[\w/]+\.(?:h|cpp)\b|`[\w.:>()-]+`", "", token["comment"])) if token["comment"] else [token["name"] or ""]
        for word in words:
            is_plain = word.islower() and SOURCE_WORD.fullmatch(word)
            if word in shared and (not is_plain or (token["name"] and is_member(name, text, token))):
                continue
            for found in filter(None, map(SOURCE_WORD.fullmatch, re.findall(r"[A-Z]+(?![a-z])|[A-Z]?[a-z]+", word))):
                line = text.count("\n", 0, token.start()) + 1
                yield f'{name}:{line}: instead of "{word}", write: {SOURCE_WORDS[found[1].lower()]}'


def test_newer_sources_use_standard_terms():
    old, new = cpp_sources()
    shared = identifiers(old.values()) & identifiers(text for name, text in (old | new).items() if name.endswith(".h"))
    found = [finding for name, text in new.items() if name.startswith(("src/", "sim/")) for finding in source_findings(name, text, shared)]
    if found:
        pytest.fail("\n".join(found), pytrace=False)


def test_nonstandard_source_is_detected():
    source = """// Mends the Sight (wire/sight.h); an amendment.
void check(Door target, Duration patience, int kMaxFolders) { list_folder(spec.folder, "moment", 1'000); }"""
    assert list(source_findings("a.cpp", source, {"Sight", "patience", "folder", "list_folder"})) == [
        'a.cpp:1: instead of "Mends", write: fix, repair',
        'a.cpp:2: instead of "Door", write: connection info',
        'a.cpp:2: instead of "patience", write: timeout',
        'a.cpp:2: instead of "kMaxFolders", write: directory',
    ]


@pytest.fixture(scope="module")
def help_texts():
    texts = {}
    for command in cli_surface.surface(PROGRAM):
        words = [] if command == "pgdba" else command.split()
        texts[command] = subprocess.run([PROGRAM, *words, "--help"], capture_output=True, text=True, check=True, timeout=20).stdout
    assert "cluster config set" in texts and all(texts.values())
    return texts


def test_help_uses_standard_terms(help_texts):
    found = [finding for command, text in help_texts.items() for finding in plain_text_findings(f"{command} --help", text)]
    if found:
        pytest.fail("\n".join(found), pytrace=False)


def test_help_shows_no_parser_internals(help_texts):
    for command, text in help_texts.items():
        text = text.replace("\n  INT ", "\n  SIGINT ")  # in the pooler's list of signals
        assert not re.findall(r"\b(?:FLOAT|U?INT|TEXT|REQUIRED)\b|\{false\}|Excludes:|Needs:", text), command


def test_help_lists_every_command_under_a_task(help_texts):
    assert {"up", "agent", "pooler"} <= set(cli_surface.read_help(PROGRAM, [])[0])
    assert help_texts["pgdba"].count("Subcommands:") == 1, "a command is missing from group_by_task()"


def test_nonstandard_sentence_is_detected():
    page = "# Title\n\n```\nmend\n```\nWhile etcd is\n  away, the pooler lends no server. See `anew` and [this page](a.md#the-folder).\n"
    assert findings("page.md", page) == [
        'page.md:6: instead of "is away", write: is down, unreachable, unavailable',
        'page.md:7: instead of "lends", write: assign',
    ]


def test_ordinary_english_is_accepted():
    assert findings("page.md", STANDARD) == []
