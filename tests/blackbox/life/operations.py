"""Runs commands, disturbs and repeats them, and judges their exit codes."""
import dataclasses
import shlex
import signal
import subprocess
import threading
import time

from harness.cluster import PROGRAM, Run
from harness.journal import CheckedThread

from .commands import command_of
from .database import query
from .faults import Faults, all_processes
from .health import FalseOk
from .plan import Violation, require

COMMAND_SECONDS = 420
SLOW_SECONDS = 90
REFUSED = 3
CATALOG = ("select current_setting('server_version'), (select string_agg(datname, ' ' order by datname) from pg_database),"
           " (select md5(string_agg(role::text, '' order by oid)) from pg_authid role)")


class Refusal(Exception):
    """Ends a step whose command was refused, as the manual says."""


@dataclasses.dataclass(frozen=True)
class Outcome:
    result: Run
    disturbed: bool  # faults occurred during the last attempt, so roles and processes may have changed since it returned
    messages: str  # of all attempts


class Operator:
    def __init__(self, life):
        self.life, self.transcript = life, life.transcript
        self.step, self.expects_refusal = None, False

    def run(self, machine, *words, code=0, stdin=""):
        """Runs pgdba without a disturbance, and requires this exit code (None: any)."""
        words = tuple(map(str, words))
        self.transcript.command(machine.name, ("pgdba", *words), stdin)
        self.transcript.count("command", command_of(words))
        piped = ("sh", "-c", f'exec "$@" <<END\n{stdin}\nEND', "sh") if stdin else ()
        began = time.monotonic()
        try:
            # A test that runs in the background of a shell ignores SIGINT, and the command would inherit that.
            result = machine.command("env", "--default-signal=INT", *piped, PROGRAM, *words, seconds=COMMAND_SECONDS, code=None)
        except subprocess.TimeoutExpired as error:
            raise Violation("hang", f"`pgdba {shlex.join(words)}` still ran after {COMMAND_SECONDS} s: {error.stderr}") from None
        if time.monotonic() - began > SLOW_SECONDS:
            self.transcript.note(f"slow command: {' '.join(result.err.split())}")
        if result.code != 0:
            self.transcript.note(f"exit code {result.code}: {' '.join(result.err.split())[-300:]}")
        require(code in (None, result.code), "exit code", f"expected exit code {code}: {result}")
        return result

    def begin(self, step, expects_refusal):
        self.step, self.expects_refusal = step, expects_refusal

    def run_step(self, machine, *words, disturb=True, settle=None, done=lambda: False, stdin=""):
        """Runs a command with the step's faults and interruption. If it fails then, it is run again and must succeed.

        A function among `words` is called for each attempt. `settle` waits until the command can be repeated; by default, until the cluster is healthy.
        `done` tells whether a command that cannot be repeated has had its effect.
        """
        def resolved():
            return [str(word() if callable(word) else word) for word in words]

        if self.expects_refusal:
            self.require_refusal(machine, resolved())
        if not disturb or not (self.step.faults or self.step.signal):
            result = self.run(machine, *resolved(), stdin=stdin)
            return Outcome(result, False, result.err)
        before = None if settle else self.configuration()
        first = self.run_disturbed(machine, resolved(), stdin, watch=not settle)
        if first.code == 0 and not self.step.faults:
            return Outcome(first, False, first.err)
        (settle or self.life.heal)()
        if first.code == REFUSED and before:
            self.require_unchanged(before, self.configuration(), first)
        if first.code == 0 or done():
            return Outcome(first, True, first.err)
        self.transcript.count("disturbance", "repetition")
        second = self.repeat(machine, resolved, stdin)
        return Outcome(second, False, first.err + second.err)

    def repeat(self, machine, words, stdin):
        """A member continues the job of an interrupted command, and refuses another one until that has ended."""
        deadline = time.monotonic() + COMMAND_SECONDS
        while (result := self.run(machine, *words(), code=None, stdin=stdin)).code == REFUSED and "in progress" in result.err and time.monotonic() < deadline:
            time.sleep(3)
        require(result.code == 0, "exit code", f"expected exit code 0: {result}")
        return result

    def run_disturbed(self, machine, words, stdin, watch):
        results = []
        command = CheckedThread(lambda: results.append(self.run(machine, *words, code=None, stdin=stdin)))
        interruption = threading.Timer(self.step.signal_after, self.interrupt, (machine, words))
        command.start()
        if self.step.signal:
            interruption.start()
        try:
            self.play_faults(watch)
        finally:
            command.join()
            interruption.cancel()
        if self.step.faults:
            self.transcript.count("disturbance", "faults during a command")
        return results[0]

    def interrupt(self, machine, words):
        for process in all_processes(machine):
            if process.arguments == (PROGRAM, *words) and process.send(getattr(signal, self.step.signal)):
                self.transcript.note(f"{self.step.signal} for the command")
                self.transcript.count("disturbance", self.step.signal)
                return

    def play_faults(self, watch=True):
        """`watch` compares `status --check` with the cluster meanwhile, which requires that its members and its role stay the same."""
        Faults(self.life.environment, self.life.ledger, self.transcript, FalseOk(self.life).poll if watch else lambda: None).play(self.step.faults)

    def configuration(self):
        """What faults do not change. The advice may end a pause, and the leader maintains strict mode."""
        settings = self.life.machine().pgdba("cluster", "config", "show", "-o", "json").json()
        for name in ("pause", "synchronous_mode_strict", "pgdba_strict"):
            settings.get("config", settings).pop(name, None)
        return settings, self.life.sql(CATALOG)

    def require_refusal(self, machine, words):
        def observe():
            return self.configuration(), [query(member.address, "select pg_postmaster_start_time(), pg_is_in_recovery()") for member in self.life.running]
        before = observe()
        result = self.run(machine, *words, code=REFUSED)
        self.require_unchanged(before, observe(), result)
        self.transcript.count("disturbance", "refusal")
        raise Refusal

    def require_unchanged(self, before, after, result):
        require(before == after, "refusal", f"a refused command changed the cluster: {result}\nbefore: {before}\nafter: {after}")
