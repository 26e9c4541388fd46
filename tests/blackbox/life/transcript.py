"""What a life did, as commands for a shell on the named machine, and which kinds of events occurred."""
import collections
import re
import shlex
import time


class Transcript:
    def __init__(self, log=lambda text: None, counts=None):
        self.lines, self.log, self.began = [], log, time.monotonic()
        self.counts = collections.Counter() if counts is None else counts  # by (category, name)

    def add(self, line):
        self.lines.append(line)
        self.log(line)

    def note(self, text):
        self.add(f"# {time.monotonic() - self.began:.1f} s: {text}")

    def command(self, machine, words, stdin=""):
        line = re.sub(r"pgdba1\.\S+", '"$TOKEN"', shlex.join(map(str, words)))
        self.add(f"{machine}$ " + (f"echo {shlex.quote(stdin)} | " if stdin else "") + line)

    def sql(self, machine, statement, database):
        quoted = re.sub(r'(["$`\\])', r"\\\1", " ".join(statement.split()))
        self.add(f'{machine}$ pgdba psql -- -d {database} -c "{quoted}"')

    def count(self, category, name):
        self.counts[category, name] += 1

    def __str__(self):
        return "\n".join(self.lines)
