"""The contract of src/deploy/deployment.h: on every kind of cluster, a command works, or fails with a reason and the next command."""
import json
import pathlib

UNSUPPORTED = {"managed": set(), "docker": set(), "server": {"kill", "freeze", "thaw", "down"},
               "external": {"psql", "env", "logs", "stop", "start", "kill", "freeze", "thaw", "down"}}


def assert_refused(done, hint="", code=3):
    reason, _, next_command = done.err.partition("\n  next: ")
    assert done.code == code and len(reason.split()) > 4 and next_command.strip() and hint in next_command, done


def check_contract(pgdba, name, kind, replica, directory, root=""):
    """`pgdba(*words)` returns a result without checking it. It runs on the machine of `replica`, and can write to `directory`.
    The test sees that machine's files under `root`."""
    def run(command, *arguments):
        """The result, or None after a proper refusal."""
        done = pgdba(*command.split(), "--name", name, *arguments)
        if command in UNSUPPORTED[kind]:
            return assert_refused(done, code=1 if command in ("psql", "env") else 3)
        assert done.code == 0, done
        return done

    def status():
        return json.loads(run("status", "-o", "json").out)

    def state():
        return next(member["state"] for member in status()["members"] if member["name"] == replica)

    (entry,) = [each for each in json.loads(pgdba("cluster", "list", "-o", "json").out)["clusters"] if each["name"] == name]
    assert entry["kind"] == kind and entry["managed"] == status()["managed"] == (kind in ("managed", "docker"))
    assert "ttl" in run("cluster config show").out and "/ui" in run("ui", "--print").out
    assert "findings" in json.loads(pgdba("doctor", "--name", name, "--json").out)
    run("report", "--output", f"{directory}/report.tar.gz")
    run("cluster history")
    assert_refused(pgdba("backup", "--name", name), "backup enable")

    for options, in_recovery in (((), "f\n"), (("--replica",), "t\n")):
        if done := run("psql", *options, "--", "-XAtc", "select pg_is_in_recovery()"):
            assert done.out == in_recovery
    if done := run("env", "-o", "json"):
        for url in ("PGDBA_POOLER_URL", "PGDBA_POOLER_RO_URL", "PGDBA_DIRECT_URL"):
            assert run("psql", "--", "-XAtc", "select 42", json.loads(done.out)[url]).out == "42\n"
    if done := run("logs", replica, "-n", "3", "-o", "json"):
        assert [json.loads(line)["source"] for line in done.out.splitlines()] == [replica] * 3
        assert_refused(pgdba("logs", "--name", name, "nonsense"), replica, code=2)

    for command in ("kill", "freeze", "thaw"):
        run(command, replica, "--dry-run")
    run("down", "--dry-run")
    if run("stop", replica):
        assert state() != "streaming"
    run("start")
    assert (seen := state()) == "streaming", seen

    run("cluster config set", "max_timelines_history=17", "--yes")
    assert "max_timelines_history: 17" in run("cluster config show").out
    if kind != "external":  # where it needs a superuser's password
        exported = run("cluster export").out
        assert "max_timelines_history: 17" in exported
        pathlib.Path(f"{root}{directory}/cluster.yml").write_text(exported)
        run("cluster diff", f"{directory}/cluster.yml")
    run("cluster reload")
    for command, paused in (("cluster pause", True), ("cluster resume", False)):
        run(command)
        assert status()["pause"] == paused
    run("cluster restart", replica, "--yes")
    assert state() == "streaming"
    assert replica in run("cluster reinit", replica, "--dry-run").out
    assert replica in run("cluster failover", "--candidate", replica, "--dry-run").out
    assert "nothing to recover" in run("cluster recover", "--dry-run").err

    done = run("cluster switchover", "--candidate", replica, "--yes")
    assert ("writes were unavailable for" in done.err) == (kind != "external"), done
    assert status()["leader"] == replica
    if kind != "external":
        assert_refused(pgdba("cluster", "forget", name), name, code=2 if kind == "server" else 3)
