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
shared = "SHARED" in os.environ
for table in (suites.LONG, suites.PARTS):
    table.clear()
    table["long-a"] = suites.Suite("test", commands=[suites.Command("a", "sh", "-c", "echo a >> ../ran; . ../a")], random=True, shares_machine=shared)
    table["long-b"] = suites.Suite("test", analyses=[suites.Command("b", "sh", "-c", "echo b >> ../ran; . ../b")], runs_manual=True, shares_machine=shared)
suites.SUITES.update(suites.PARTS)
suites.GROUPS["long"] = list(suites.LONG)
parts.LIMIT_SECONDS = int(os.environ.get("LIMIT", parts.LIMIT_SECONDS))
sys.exit(main.main(sys.argv[1:]))
"""
SHARED = {"SHARED": "1", "JOBS": "2"}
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
        environment = {"PATH": os.environ["PATH"], "XDG_CACHE_HOME": str(self.base / "cache"), "TMPDIR": str(self.base), **variables}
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
    assert clone.run(PGDBA_SEARCH_FACTOR="2") == "ab"
    clone.write("src/untracked.cpp", "")
    assert clone.status() == {"a": "passed other", "b": "passed other"}
    assert clone.run() == "ab"


def test_a_shortened_run_does_not_count_as_a_full_one(clone):
    clone.run("long-a", PGDBA_SEARCH_FACTOR="0.1")
    assert clone.status()["a"] == "passed other" and "passed: 0 of 2 parts" in clone.output


def test_each_run_prints_a_new_seed_which_a_variable_repeats(clone):
    def seed(**variables):
        clone.run("long-a", **variables)
        return re.search(r"PGDBA_SEED=(\d+) make long-a", clone.output)[1]
    seeds = [seed(), seed(), seed()]
    assert len(set(seeds)) > 1
    clone.status()
    assert f"PGDBA_SEED={seeds[-1]}" in clone.output
    assert seed(PGDBA_SEED="7") == "7"


def test_parts_that_share_the_machine_run_at_the_same_time(clone):
    clone.write("../a", "touch ../a-runs; until [ -e ../b-runs ]; do sleep 0.1; done; echo output of a; false")
    clone.write("../b", "touch ../b-runs; until [ -e ../a-runs ]; do sleep 0.1; done")
    clone.run(code=1, **SHARED)
    assert "output of a" in clone.output and clone.output.endswith("failed: a\n1 passed, 1 failed\n")
    assert clone.status() == {"a": "failed current", "b": "passed current"}
    assert clone.run(code=1, **SHARED) == "a"


def test_a_shared_part_whose_process_dies_is_a_failure(clone):
    clone.write("../a", "kill -KILL $PPID")
    clone.run(code=1, **SHARED)
    assert "failed: long-a exited without a result" in clone.output
    assert clone.status() == {"a": "unfinished current", "b": "passed current"}


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
def test_shared_parts_stop_with_the_runner(clone, number):
    clone.write("../b", HANGS)
    with clone.start("long", **SHARED) as runner:
        script = clone.hanging_script()
        runner.send_signal(number)
        runner.stdout.read()
    assert runner.returncode != 0 and not [process for process in script if process.alive()]
    assert clone.status()["b"] == "unfinished current"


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


@pytest.mark.parametrize("variables", [{}, SHARED], ids=["alone", "shared"])
def test_a_part_that_exceeds_the_time_limit_fails_and_the_next_one_runs(clone, variables):
    clone.write("../a", HANGS)
    clone.run(code=1, LIMIT="3", **variables)
    assert "failed: long-a was stopped after 0:03" in clone.output and "==== long-b" in clone.output
    assert processes.read(int((clone.base / "pid").read_text())) is None
    assert clone.status()["a"] == "failed current"
