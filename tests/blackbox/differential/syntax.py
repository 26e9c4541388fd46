"""Unusual but valid ways to write SQL, which the pooler's scanner must read as PostgreSQL does."""

# In these encodings, the second byte of a character can be a backslash.
MULTIBYTE_ENCODINGS = ("SJIS", "sjis", "BIG5", "GBK", "GB18030", "EUC_JP")
MULTIBYTE_TEXTS = ("E'表'", "E'ソ'", "E'功'", "E'乗'", "'表'", '1 as "表"', "1 as 表", "$表$'$表$", "E'表\\''")
GAPS = ("  ", "\n", "\t", "\f", "/**/", "/* ' */", "/* a /* nested; */ ' */", "-- ';\n", "--\r", " /*/ */ ")
# A scanner that misreads one of these misses the statement after it. Some depend on standard_conforming_strings.
TEXTS = ("'it''s'", "E'it\\'s'", "e'\\\\'", "'back\\'", "'it\\'s'", "$$'$$", "$a$ $$ ' $b$ $a$", "U&'\\0027'", "U&'!0027\\' UESCAPE '!'",
         "E'a'\n'\\''", "'a' -- '\n'b'", "E'a' -- '\n'\\''", "N'it''s'", "B'01'", "X'1f'", "1 as \"it's\"", '1 as "a""b;"', "1 as a$$", "1 as a$b$",
         "1 as U&\"\\0027\"", "'--'", "'/*'", "2 */* ' */ 3", "name'x\\'", "1 as e, 'x\\'", "';'")
PADDING_SIZES = (3000, 9000, 17000, 70000, 300000)


def quoted(value):
    """A literal that has the same value with either setting of standard_conforming_strings."""
    body = value.replace("'", "''")
    return "E'" + body.replace("\\", "\\\\") + "'" if "\\" in value else f"'{body}'"


def odd_literal(random, value):
    if not value or not value.isascii() or "\\" in value or "'" in value:
        return random.choice([quoted(value), f"$q${value}$q$"])
    first, rest = ord(value[0]), value[1:]
    return random.choice([f"E'{value}'", f"$q${value}$q$", f"E'\\{first:03o}{rest}'", f"e'\\u{first:04x}{rest}'", f"U&'\\{first:04x}{rest}'",
                          f"u&'!{first:04x}{rest}' uescape '!'", f"'{value[0]}'\n'{rest}'", f"'{value[0]}' -- comment\n '{rest}'"])


def odd_identifier(random, name):
    """`name` may be qualified."""
    def part(word):
        return random.choice([word.upper(), word.title(), f'"{word}"', f'U&"\\{ord(word[0]):04x}{word[1:]}"'])
    return random.choice([".", " . "]).join(map(part, name.lower().split(".")))


def disguised(random, sql, texts):
    """Statements in which `sql` follows a difficult token, or only appears to be a statement."""
    text = random.choice(texts)
    return random.choice([
        (f"select {text}", sql),
        (f"select {text}", sql, f"select {text}"),
        (f"select {text}", f"{sql} /* ' */"),
        (f"select {text} /* ; {sql}; */",),
        (f"select $hidden$; {sql}; $hidden$",),
        ("", random.choice(GAPS) + sql, ""),
    ])


def padded(random, sql):
    padding = "x" * random.choice(PADDING_SIZES)
    return random.choice([f"/* {padding} */ {sql}", f"-- {padding}\n{sql}", padding.replace("x", " ") + sql, f"{sql} /* {padding} */"])


def startup_option(random, name, value):
    """One switch of the startup parameter "options"."""
    value = value.replace("\\", "\\\\").replace(" ", "\\ ")
    return random.choice([f"-c {name}={value}", f"-c{name.lower()}={value}", f"--{name.replace('_', '-')}={value}", f" -c  {name.upper()}={value}"])
