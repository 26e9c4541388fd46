"""`make long` stores the result of each part and resumes. The real runner works in a small clone whose parts are shell scripts."""
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys

import pytest

from blackbox.harness import processes
from blackbox.harness.waiting import wait_until

TESTS = pathlib.Path(__file__).resolve().parent
RUNNER = """import os, sys
sys.path.insert(0, "tests")
from runner import main, parts, suites
for table in (suites.LONG, suites.PARTS):
    table.clear()
    table["long-a"] = suites.Suite("test", commands=[suites.Command("a", "sh", "-c", "echo a >> ../ran; . ../a")])
    table["long-b"] = suites.Suite("test", analyses=[suites.Command("b", "sh", "-c", "echo b >> ../ran; . ../b")], runs_manual=True)
suites.SUITES.update(suites.PARTS)
suites.GROUPS["long"] = list(suites.LONG)
parts.LIMIT_SECONDS = int(os.environ.get("LIMIT", parts.LIMIT_SECONDS))
sys.exit(main.main(sys.argv[1:]))
"""
HANGS = "echo $$ > ../pid.new; mv ../pid.new ../pid; sleep 200"


class Clone:
    def __init__(self, base):
        self.base, self.root = base, base / "clone"
        for name in ("runner", "blackbox/harness"):
            shutil.copytree(TESTS / name, self.root / "tests" / name, ignore=shutil.ignore_patterns("__pycache__"))
        files = {"runner.py": RUNNER, "tools/setup": "#!/bin/sh\n", ".gitignore": "build\n__pycache__\n", "src/a.cpp": "", "docs/a.md": "Run `ls`.", "../a": "",
                 "../b": ""}
        for name, text in files.items():
            self.write(name, text)
        (self.root / "tools/setup").chmod(0o755)
        self.commit()

    def commit(self):
        subprocess.run("git init -q && git add . && git -c user.name=a -c user.email=a@localhost -c commit.gpgsign=false commit -qm a", shell=True,
                       cwd=self.root, check=True)

    def write(self, name, text):
        (self.root / name).parent.mkdir(exist_ok=True)
        (self.root / name).write_text(text)

    def start(self, argument, **variables):
        self.write("../ran", "")
        environment = {"PATH": os.environ["PATH"], "XDG_CACHE_HOME": str(self.base / "cache"), **variables}
        return subprocess.Popen([sys.executable, "runner.py", argument], cwd=self.root, env=environment, stdout=subprocess.PIPE, text=True)

    def run(self, argument="long", code=0, **variables):
        """Returns the parts that ran."""
        with self.start(argument, **variables) as runner:
            self.output = runner.stdout.read()
        assert runner.returncode == code, self.output
        return "".join((self.base / "ran").read_text().split())

    def status(self):
        self.run("long-status")
        return dict(re.findall(r"^long-(\w) +(not run|\w+ +\w+)", re.sub(" +", " ", self.output), re.M))

    def hanging_script(self):
        return wait_until("the script runs", 60, lambda: processes.descendants(int((self.base / "pid").read_text())))


@pytest.fixture
def clone(tmp_path):
    return Clone(tmp_path)


def test_only_parts_that_have_not_passed_run_again(clone):
    assert clone.status() == {"a": "not run", "b": "not run"}
    clone.write("../a", "false")
    assert clone.run(code=1) == "ab"
    assert clone.status() == {"a": "failed current", "b": "passed current"}
    clone.write("../a", "")
    assert [clone.run(), clone.run(), clone.run("long-b")] == ["a", "", "b"]
    assert subprocess.check_output(["git", "status", "--porcelain"], cwd=clone.root) == b""
    clone.write("../b", "false")
    assert [clone.run("long-b", code=1), clone.run(code=1)] == ["b", "b"], "a later failure replaces a pass"


def test_results_depend_on_sources_and_settings_but_not_on_prose(clone):
    assert clone.run() == "ab"
    clone.write("docs/a.md", "Now run `ls`.")
    assert clone.run() == ""
    clone.write("docs/a.md", "Now run `ls -l`.")
    assert clone.run() == "b"
    assert clone.run(PGDBA_STRESS_SECONDS="1") == "ab"
    clone.write("src/untracked.cpp", "")
    assert clone.status() == {"a": "passed other", "b": "passed other"}
    assert clone.run() == "ab"


def test_recorded_results_outlast_the_machine(clone):
    clone.write("../b", "false")
    clone.run(code=1)
    clone.run("long-record")
    clone.commit()
    shutil.rmtree(clone.base / "cache")
    assert clone.status() == {"a": "passed current", "b": "failed current"}

    clone.write("src/a.cpp", "fixed")
    clone.write("../b", "")
    clone.commit()
    clone.run("long-b")
    clone.run("long-record")
    assert "2 of 2 parts; 1 updated" in clone.output
    shutil.rmtree(clone.base / "cache")
    assert clone.status() == {"a": "passed other", "b": "passed current"}
    assert "passed: 2 of 2 parts" in clone.output and "passed with the current sources: 1 of 2 parts" in clone.output

    clone.write("../b", "false")
    assert clone.run(code=1) == "ab", "a recorded result does not skip a part"
    clone.run("long-record")
    shutil.rmtree(clone.base / "cache")
    assert clone.status() == {"a": "passed current", "b": "failed current"}


def test_shortened_modified_and_interrupted_runs_are_not_recorded(clone):
    clone.run("long-a", PGDBA_STRESS_SECONDS="1")
    assert clone.status()["a"] == "passed other" and "passed: 0 of 2 parts" in clone.output
    clone.write("../b", "kill -TERM $PPID; sleep 200")
    clone.run("long-b", code=1)
    clone.write("src/a.cpp", "uncommitted")
    clone.run("long-a")
    assert clone.status() == {"a": "passed current", "b": "unfinished other"}
    clone.run("long-record")
    shutil.rmtree(clone.base / "cache")
    assert clone.status() == {"a": "not run", "b": "not run"}


def test_a_damaged_record_is_not_overwritten(clone):
    clone.write("tests/long-results.jsonl", "<<<<<<< HEAD\n")
    clone.run("long-record", code=1)
    assert (clone.root / "tests/long-results.jsonl").read_text() == "<<<<<<< HEAD\n"


def test_a_part_does_not_count_if_the_sources_change_while_it_runs(clone):
    clone.write("../a", "echo changed > src/a.cpp")
    clone.run("long-a", code=1)
    assert "the sources changed while long-a ran" in clone.output
    clone.write("src/a.cpp", "")
    assert clone.status()["a"] == "failed current"


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_an_interrupted_run_stops_its_processes_and_resumes(clone, number):
    clone.write("../b", HANGS)
    with clone.start("long") as runner:
        script = clone.hanging_script()
        runner.send_signal(number)
        assert "failed: interrupted" in runner.stdout.read()
    assert runner.returncode == 1 and not [process for process in script if process.alive()]
    assert clone.status() == {"a": "passed current", "b": "unfinished current"}
    clone.write("../b", "")
    assert clone.run() == "b"


def test_a_part_runs_only_once_at_a_time_and_not_after_the_runner_is_killed(clone):
    clone.write("../b", HANGS.replace("sleep", "exec sleep"))
    with clone.start("long-b") as runner:
        script = clone.hanging_script()
        clone.run("long-b", code=1)
        runner.kill()
    assert "long-b is already running" in clone.output
    wait_until("the script has exited", 60, lambda: not [process for process in script if process.alive()])
    assert clone.status()["b"] == "unfinished current"


def test_a_part_that_exceeds_the_time_limit_fails_and_the_next_one_runs(clone):
    clone.write("../a", HANGS)
    clone.run(code=1, LIMIT="3")
    assert "failed: long-a was stopped after 0:03" in clone.output and "==== long-b" in clone.output
    assert processes.read(int((clone.base / "pid").read_text())) is None
    assert clone.status()["a"] == "failed current"
