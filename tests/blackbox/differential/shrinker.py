"""Reduces a failing program while it keeps failing with the same kind of difference.

The pooler's choice of a server connection can depend on timing, so a difference that was observed once may not appear in every run.
"""
import time

from .comparison import NO_ANSWER, NOT_RELEASED

# Each attempt that reproduces a hang costs the whole time limit, so attempts use a short one. A hang is then confirmed with the full limit.
ATTEMPT_SECONDS = 1.5


class Shrinker:
    def __init__(self, check, failure, seconds):
        self.check, self.best, self.deadline = check, failure, time.monotonic() + seconds
        self.tried = set()

    @property
    def steps(self):
        return self.best.program.steps

    def attempt(self, steps):
        program = self.best.program.with_steps(steps)
        if program in self.tried or time.monotonic() > self.deadline:
            return False
        self.tried.add(program)
        failure = self.check(program, ATTEMPT_SECONDS)
        if failure is None or failure.difference.kind != self.best.difference.kind:
            return False
        self.best = failure
        return True

    def remove_groups(self, key):
        """Removes all steps of one client, or of one family."""
        for group in dict.fromkeys(map(key, self.steps)):
            if group != "connect" and group != key(self.steps[-1]) and group in map(key, self.steps):
                self.attempt(step for step in self.steps if key(step) != group)

    def remove_ranges(self):
        size = max(len(self.steps) // 2, 1)
        while size:
            end = len(self.steps)
            while end > 0:
                start = max(end - size, 0)
                self.attempt(self.steps[:start] + self.steps[end:])
                end = min(start, len(self.steps))
            size //= 2

    def simplify_steps(self):
        index = 0
        while index < len(self.steps):
            if not any(self.attempt((*self.steps[:index], step, *self.steps[index + 1 :])) for step in self.steps[index].simpler()):
                index += 1

    def run(self):
        self.remove_groups(lambda step: step.client)
        self.remove_groups(lambda step: step.family)
        before = None
        while before != self.best.program:
            before = self.best.program
            self.remove_ranges()
            self.simplify_steps()
        return self.best


def shrink(check, failure, seconds):
    """`check(program, seconds=None)` returns a Failure or None. The result is the smallest failure found within the time."""
    best = Shrinker(check, failure, seconds).run()
    if best.difference.kind in (NO_ANSWER, NOT_RELEASED):
        return check(best.program) or failure
    return best
