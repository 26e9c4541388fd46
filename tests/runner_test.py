"""Tests of tests/runner/: it must report every failure, and every test must belong to a suite."""
import concurrent.futures
import os
import pathlib
import re
import shutil
import subprocess
import sys
import textwrap
import tomllib

import pytest

from runner import children, machine, main, parts, stages
from runner.frameworks import CTest, Pytest
from runner.results import Result
from runner.schedules import Entry, ScheduleError, Schedules
from runner.session import Session
from runner.suites import GROUPS, LONG_LIMITS, NEWEST_VERSION_SAMPLES, SUITES, Command, Suite

TESTS = pathlib.Path(__file__).resolve().parent


@pytest.fixture(scope="module")
def all_tests():
    listed = subprocess.run([sys.executable, "-m", "pytest", "-q", "--collect-only"], cwd=TESTS, capture_output=True, text=True)
    assert listed.returncode == 0, listed.stdout
    return [line for line in listed.stdout.splitlines() if "::" in line]


def test_every_test_belongs_to_one_suite(all_tests):
    assert len(all_tests) > 1000
    assert Schedules().problems(all_tests) == []


def test_every_test_file_is_run(all_tests):
    cmake = (TESTS / "CMakeLists.txt").read_text()
    files = {str(path.relative_to(TESTS)) for path in TESTS.rglob("*_test.py")}
    assert {name for name in files - {test.partition("::")[0] for test in all_tests} if f"/{name} " not in cmake} == set()
    assert list(TESTS.rglob("test_*.py")) == [], "pytest collects only files named NAME_test.py"
    built = re.search(r"foreach\(folder (.*)\)", cmake)[1].split()
    assert {path.relative_to(TESTS / "unit").parts[0] for path in (TESTS / "unit").rglob("*.cpp")} <= set(built)


def test_no_test_replaces_another_of_the_same_name():
    for path in TESTS.rglob("*_test.py"):
        names = re.findall(r"^def (test_\w+)", path.read_text(), re.M)
        assert len(names) == len(set(names)), path


def test_no_file_imports_a_test_file():
    """Shared code belongs in blackbox/harness/, and shared fixtures in a conftest.py."""
    imports = re.compile(r"^\s*(?:from \S+_test import|(?:from \S+ )?import .*\w_test\b).*", re.M)
    assert [f"{path.relative_to(TESTS)}: {line.strip()}" for path in TESTS.rglob("*.py") for line in imports.findall(path.read_text())] == []


def test_every_schedule_is_run_by_a_make_target():
    assert set(Schedules().suites()) <= {*GROUPS["full"], *GROUPS["check-all"]}


def test_every_supported_version_has_a_part_and_its_samples_exist(all_tests):
    table = (TESTS.parent / "src/base/postgres_versions.h").read_text()
    assert sorted(GROUPS["long-versions"]) == [f"long-versions-{major}" for major in re.findall(r'^    \{(\d+), "', table, re.M)]
    assert sorted({*GROUPS["long-versions"]} & {*GROUPS["long"]}) == [f"long-versions-{major}" for major in (13, 17, 19)]
    for sample in NEWEST_VERSION_SAMPLES:
        assert any(map(Entry("", sample).matches, all_tests)), sample


def test_every_promise_of_the_readme_has_a_test_in_ci(all_tests):
    """The first column of the table quotes the README."""
    section = (TESTS.parent / "README.md").read_text().split("## Guarantees and limits")[1].split("\n## ")[0]
    lines = [" ".join(re.sub(r"\[([^]]*)\]\([^)]*\)", r"\1", line).split()) for line in section.split("\n- ")[1:]]
    rows = re.findall(r'^\| "(.+?)" \| (.+) \|$', (TESTS / "README.md").read_text(), re.M)
    assert [line for line in lines if not any(quotation in line for quotation, _ in rows)] == []
    schedules = Schedules()
    for quotation, cell in rows:
        assert any(quotation in line for line in lines), f"the README does not say: {quotation}"
        names = re.findall(r"`(\S+_test\.py::[^`]+)`", cell)
        assert names, quotation
        for name in names:
            suites = {schedules.suite_of(test) for test in all_tests if re.match(rf"(blackbox/)?{re.escape(name)}($|\[)", test)}
            assert suites and suites <= set(GROUPS["full"]), f"{name} is not in CI, but in {suites}"


def test_every_recorded_time_has_a_limit(all_tests):
    limits = {name: entry for path in (TESTS.parent / "bench" / "limits").glob("*.toml") for name, entry in tomllib.loads(path.read_text()).items()}
    sources = "".join(path.read_text() for pattern in ("*.py", "*.cpp") for path in TESTS.rglob(pattern))
    assert set(re.findall(r'record_time\(\s*"([\w.]+)"', sources)) <= set(limits)
    functions = {test.partition("[")[0] for test in all_tests}
    for name, entry in limits.items():
        tests = entry.get("test", [])
        assert set([tests] if isinstance(tests, str) else tests) <= functions and (tests or entry["ctest"]), name


def test_every_time_limit_belongs_to_one_long_part():
    for name in (name for path in (TESTS.parent / "bench" / "limits").glob("*.toml") for name in tomllib.loads(path.read_text())):
        assert sum(name.startswith(tuple(prefixes.split())) for prefixes, _ in LONG_LIMITS) == 1, name


def test_most_specific_schedule_entry_decides(tmp_path):
    (tmp_path / "one.txt").write_text("# a comment\na_test.py\nb_test.py::test_both\nc_test.py\n")
    (tmp_path / "two.txt").write_text("a_test.py::test_x\na_test.py::test_y[*slow*]\nb_test.py::test_both\n")
    schedules = Schedules(tmp_path)
    tests = ["a_test.py::test_x[1]", "a_test.py::test_x_more", "a_test.py::test_y[a-slow-b]", "a_test.py::test_y[fast]"]
    assert [schedules.suite_of(test) for test in tests] == ["two", "one", "two", "one"]
    with pytest.raises(ScheduleError, match="more than one suite"):
        schedules.suite_of("b_test.py::test_both")
    assert schedules.problems([*tests, "b_test.py::test_new"])[-1].startswith("b_test.py::test_new belongs to no suite")
    assert "one.txt: c_test.py matches no test" in schedules.problems(tests)


def pytest_summary(directory, source, parallel=(), ci=False):
    """The summary of a runner, in a process of its own, for one file of tests. They find its process id in RUNNER."""
    (directory / "conftest.py").write_text("from runner.plugin import pytest_addoption, pytest_configure\n")
    shutil.copy(TESTS / "pytest.ini", directory)
    (directory / "sample_test.py").write_text("import os, pathlib, signal, threading, time, pytest\n" + textwrap.dedent(source))
    script = f"""if True:
        import os, pathlib
        from runner.frameworks import Pytest
        from runner.session import Session
        session = Session(ci={ci})
        session.tests("sample", Pytest(["sample_test.py"], {list(parallel)}, environment={{"RUNNER": os.getpid()}}, directory=pathlib.Path.cwd()))
        pathlib.Path("summary").write_text(session.summary())"""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    subprocess.run([sys.executable, "-c", script], cwd=directory, env={**environment, "PYTHONPATH": str(TESTS)}, check=True)
    return (directory / "summary").read_text()


FAILS_ONCE = """
    def test_a():
        first = not os.path.exists("ran")
        pathlib.Path("ran").touch()
        if first and {stall}:
            os.kill(int(os.environ["RUNNER"]), signal.SIGSTOP)
            time.sleep(1.2)
            os.kill(int(os.environ["RUNNER"]), signal.SIGCONT)
        assert not first, "{message}"
"""


def test_failure_without_a_stall_is_not_repeated(tmp_path):
    summary = pytest_summary(tmp_path, FAILS_ONCE.format(stall=False, message="late"))
    assert summary.endswith("failed: sample_test.py::test_a\n0 passed, 1 failed") and "repeated" not in summary


def test_failure_during_a_stall_is_repeated_and_reported(tmp_path):
    summary = pytest_summary(tmp_path, FAILS_ONCE.format(stall=True, message="late"))
    assert re.search(r"repeated after a stall of \d+\.\d s, and passed: sample_test.py::test_a\n1 passed, 0 failed$", summary)


def test_violated_guarantee_is_not_repeated_even_after_a_stall(tmp_path):
    summary = pytest_summary(tmp_path, FAILS_ONCE.format(stall=True, message="BrokenPromise"))
    assert summary.endswith("0 passed, 1 failed") and "repeated" not in summary


@pytest.mark.parametrize("ci", [False, True])
def test_only_clean_passes_and_listed_skips_are_accepted(tmp_path, ci):
    summary = pytest_summary(tmp_path, ci=ci, parallel=["-n", "1"], source="""
        def test_root(): pytest.skip("needs root to mount")
        def test_version(): pytest.skip("needs PostgreSQL 17")
        def test_unlisted(): pytest.skip("does not work yet")
        @pytest.mark.xfail(reason="needs root")
        def test_expected_failure(): assert False
        @pytest.fixture
        def broken():
            yield
            raise RuntimeError
        def test_teardown(broken): pass
        def test_thread():
            thread = threading.Thread(target=lambda: 1 / 0)
            thread.start()
            thread.join()
        def test_return(): return False
        def test_good(): pass
    """)
    failed = set(re.findall(r"^failed: sample_test.py::(\w+)", summary, re.M))
    assert failed == {"test_unlisted", "test_expected_failure", "test_teardown", "test_thread", "test_return", *(["test_root"] if ci else [])}
    assert "skipped 1: needs PostgreSQL 17" in summary and summary.endswith(f"1 passed, {len(failed)} failed")


@pytest.mark.parametrize("source, parallel", [
    ("", []),
    ("import missing_module", ["-n", "1"]),
    ("pytest.skip('later', allow_module_level=True)", []),
    ("def test_a(): pass\ndef test_b(): os._exit(0)", []),
    ("def test_a(): pass\ndef test_b(): pytest.exit('enough', returncode=0)", []),
    ("def test_a(): pass\ndef test_b(): os.kill(os.getpid(), signal.SIGKILL)", ["-n", "1"]),
], ids=["no tests", "import error", "skipped file", "silent exit", "pytest.exit", "crashed worker"])
def test_incomplete_run_is_a_failure(tmp_path, source, parallel):
    assert not pytest_summary(tmp_path, source, parallel).endswith(" 0 failed")


def test_ctest_results_are_read(tmp_path):
    skip = r"printf 'a.cpp:1: Skipped\\n%s\\n[  SKIPPED ] A.b\\n'"
    (tmp_path / "CTestTestfile.cmake").write_text(rf"""
        add_test(good true)
        add_test(bad false)
        add_test(empty echo "Running 0 tests from 0 test suites.")
        add_test(missing /no/such/program)
        add_test(listed sh -c "{skip} 'needs root'")
        add_test(unlisted sh -c "{skip} 'later'")
        set_tests_properties(listed unlisted PROPERTIES SKIP_REGULAR_EXPRESSION "SKIPPED")""")
    session = Session(ci=False)
    session.tests("sample", CTest(tmp_path, [], 2))
    session.tests("none", CTest(tmp_path, ["-R", "nothing"], 2))
    assert {result.name.split()[0]: result.outcome for result in session.results} == {
        "good": "passed", "bad": "failed", "empty": "failed", "missing": "failed", "listed": "skipped", "unlisted": "failed", "ctest": "failed"}
    assert all(0 < result.start <= result.end for result in CTest(tmp_path, ["-R", "good|bad"], 2).run())


def test_unscheduled_test_fails_a_suite(tmp_path):
    (tmp_path / "conftest.py").write_text("from runner.plugin import *\n")
    (tmp_path / "new_test.py").write_text("def test_a(): pass\n")
    results = Pytest(["--suite=quick", "new_test.py"], [], environment={"PYTHONPATH": str(TESTS)}, directory=tmp_path).run()
    assert [result.outcome for result in results] == ["failed"]


@pytest.mark.parametrize("ci, argument, line", [
    (False, "group", "left out: sample: needs root\n1 passed, 0 failed"),
    (False, "sample", "failed: suite sample could not run: needs root\n0 passed, 1 failed"),
    (True, "group", "failed: suite sample could not run: needs root\n1 passed, 1 failed"),
    (False, "alone", "failed: no suite can run on this machine\n0 passed, 1 failed"),
], ids=["group", "by name", "in CI", "whole group"])
def test_suite_that_cannot_run(monkeypatch, ci, argument, line):
    monkeypatch.setitem(SUITES, "sample", Suite("test", lambda: "needs root", commands=[Command("the suite ran", "false")]))
    monkeypatch.setitem(SUITES, "other", Suite("test", commands=[Command("another suite", "true")]))
    monkeypatch.setitem(GROUPS, "group", ["sample", "other"])
    monkeypatch.setitem(GROUPS, "alone", ["sample"])
    monkeypatch.delenv("PGDBA_CONDA", raising=False)
    monkeypatch.setattr(main, "install", lambda names: True)
    session = Session(ci=ci)
    main.run(session, [argument])
    assert session.summary().endswith(line)


def test_variables_that_select_tests_are_ignored(monkeypatch):
    kept = {"PATH": "/bin", "PGDBA_TREES": "/trees"}
    monkeypatch.setattr(os, "environ", {**kept, "PYTEST_ADDOPTS": "-k a", "GTEST_FILTER": "A.*", "PGHOST": "db", "PGDBA_REWRITE": "1"})
    main.ignore_overrides()
    assert os.environ == kept


def test_servers_do_not_outlive_their_step():
    with machine.data_directory(in_memory=True) as directory:
        server = subprocess.Popen(["sleep", "60"], cwd=directory, start_new_session=True)
    assert server.wait(30) < 0 and not os.path.exists(directory)


def test_files_of_several_schedules_are_interleaved(tmp_path):
    (tmp_path / "one.txt").write_text("a_test.py\nb_test.py\nc_test.py\nd_test.py\n")
    (tmp_path / "two.txt").write_text("x_test.py\na_test.py::test_a\nz_test.py\n")
    assert [name[0] for name in Schedules(tmp_path).files(["one", "two"])] == list("axbczd")


def test_steps_at_idle_priority_report_their_result_and_output(capfd):
    session = Session(ci=False)
    with concurrent.futures.ThreadPoolExecutor(1, initializer=children.use_idle_priority) as thread:
        thread.submit(session.command, "good", "sh", "-c", "chrt --pid $$").result()
        thread.submit(session.command, "bad", "sh", "-c", "exit 3").result()
    assert "SCHED_IDLE" in capfd.readouterr().out
    assert session.summary().endswith("failed: bad\n1 passed, 1 failed")


def test_a_part_with_a_test_that_this_machine_cannot_run_is_incomplete():
    assert parts.outcome([Result("a", "passed"), Result("b", "skipped", "needs root")]) == "incomplete"
    assert parts.outcome([Result("a", "passed"), Result("b", "skipped", "needs PostgreSQL 17")]) == "passed"


def test_a_schedule_that_selects_no_test_is_a_failure(monkeypatch):
    monkeypatch.setattr(stages.SCHEDULES, "selection", lambda schedules: ["--suite=empty", "readme_test.py"])
    session = Session(ci=False)
    stages.run(session, [Suite("test", schedule="empty")])
    assert session.summary().endswith("failed: the schedules select no test\n0 passed, 1 failed")


def test_the_summary_repeats_the_start_of_an_error():
    session = Session(ci=False)
    session.results.append(Result("a", "failed", "a_test.py:1: in a\nE   no leader\n" + "E   more\n" * 100))
    assert session.summary().endswith("error in a:\nE   no leader\n" + "E   more\n" * 5 + "failed: a\n0 passed, 1 failed")
