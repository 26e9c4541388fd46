"""Waiting with a deadline. Tests never sleep for a time that they hope is long enough."""
import time


class TimedOut(AssertionError):
    pass


def wait_until(what, seconds, condition, every=None):
    """Calls condition() until it returns something true, and returns that.

    An exception counts as "not yet" and is shown if the deadline passes. At least one call is made after the deadline's
    last sleep, so a slow machine does not fail a condition that holds.

    By default the pause between calls is as long as the last call, from 0.05 to 0.25 s, so that polling does not take the
    processor from the servers under test.
    """
    deadline = time.monotonic() + seconds
    last = None
    while True:
        began = time.monotonic()
        try:
            last = condition()
            if last:
                return last
        except Exception as error:  # the thing that is waited for may be down
            last = error
        if began >= deadline:
            raise TimedOut(f"{what}: not within {seconds} s; last seen: {last!r}")
        time.sleep(min(max(time.monotonic() - began, 0.05), 0.25) if every is None else every)


def stays(what, seconds, condition, every=0.05):
    """Asserts that condition() holds all the time for so many seconds."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        assert condition(), f"{what}: ended after {seconds - (deadline - time.monotonic()):.2f} s of {seconds} s"
        time.sleep(every)
