"""Assigns each pytest test to one suite, according to the files in tests/schedules/."""
from __future__ import annotations

import dataclasses
import pathlib
import re

DIRECTORY = pathlib.Path(__file__).resolve().parents[1] / "schedules"


class ScheduleError(Exception):
    pass


@dataclasses.dataclass(frozen=True)
class Entry:
    """One line of a schedule: a file, a class, a test or a test with parameters. `*` matches any text."""

    suite: str
    pattern: str

    @property
    def file(self) -> str:
        return self.pattern.partition("::")[0]

    @property
    def specificity(self) -> int:
        return len(self.pattern.replace("*", ""))

    def matches(self, test: str) -> bool:
        return re.match(re.escape(self.pattern).replace(r"\*", ".*") + r"($|::|\[)", test) is not None


class Schedules:
    def __init__(self, directory: pathlib.Path = DIRECTORY) -> None:
        self.entries = [Entry(path.stem, line) for path in sorted(directory.glob("*.txt"))
                        for line in map(str.strip, path.read_text().splitlines()) if line and not line.startswith("#")]

    def suites(self) -> list[str]:
        return list(dict.fromkeys(entry.suite for entry in self.entries))

    def files(self, suites: list[str]) -> list[str]:
        """The files that these suites draw from, relative to tests/, in the order in which they start.

        Each schedule lists its slow files first, so the schedules are interleaved. The subdirectory of a file does not affect the order."""
        lists = [list(dict.fromkeys(entry.file for entry in self.entries if entry.suite == suite)) for suite in suites]
        ranked = sorted((index / len(files), file.split("/")[0], file.split("/")[-1], file) for files in lists for index, file in enumerate(files))
        return list(dict.fromkeys(file for *_, file in ranked))

    def selection(self, suites: list[str]) -> list[str]:
        """The arguments with which pytest runs these suites."""
        return [*(f"--suite={name}" for name in suites), *self.files(suites)]

    def suite_of(self, test: str) -> str:
        """The suite of the most specific entry that matches this pytest node id."""
        matching = [entry for entry in self.entries if entry.matches(test)]
        if not matching:
            raise ScheduleError(f"{test} belongs to no suite; add it to a file in tests/schedules/")
        best = max(entry.specificity for entry in matching)
        suites = sorted({entry.suite for entry in matching if entry.specificity == best})
        if len(suites) > 1:
            raise ScheduleError(f"{test} belongs to more than one suite: {', '.join(suites)}")
        return suites[0]

    def problems(self, tests: list[str]) -> list[str]:
        """Given all tests: those that are not in exactly one suite, and the entries that match none of them."""
        found = [f"{entry.suite}.txt: {entry.pattern} matches no test" for entry in self.entries if not any(map(entry.matches, tests))]
        for test in tests:
            try:
                self.suite_of(test)
            except ScheduleError as error:
                found.append(str(error))
        return found
