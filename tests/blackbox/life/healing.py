"""The cluster must become healthy by itself, or through the printed advice."""
import time

from harness.client import Unreachable

from . import advice
from .health import SELF_HEALING_SECONDS, FalseOk, require_health
from .plan import require

ADVICE_ROUNDS = 3
PAUSED_SECONDS = 15
NOTE_SECONDS = 40


def wait_for_health(life, seconds):
    """Returns None, or what is still missing after that time."""
    false_ok, deadline, next_note = FalseOk(life), time.monotonic() + seconds, time.monotonic() + NOTE_SECONDS
    while True:
        try:
            return require_health(life)
        except (AssertionError, Unreachable, RuntimeError, OSError, ValueError, KeyError) as error:
            if time.monotonic() >= deadline:
                return repr(error)
            if time.monotonic() >= next_note:
                life.transcript.note(f"still not healthy: {error!r:.400}")
                next_note += NOTE_SECONDS
        false_ok.poll()
        time.sleep(0.5)


def heal(life):
    """A paused or stopped cluster cannot heal by itself, so its advice is followed sooner."""
    for remaining in reversed(range(ADVICE_ROUNDS + 1)):
        status = life.status(life.machine())
        stopped = "supervisor" in status and not status["supervisor"]["pid"]
        paused = life.paused if status.get("pause") is None else status["pause"]
        seconds = 0 if stopped else PAUSED_SECONDS if paused else SELF_HEALING_SECONDS
        if not (lack := wait_for_health(life, seconds)):
            return
        waited = seconds == SELF_HEALING_SECONDS
        require(remaining and (advice.follow(life, after_full_wait=waited) or not waited), "healing",
                f"the cluster did not become healthy, by itself or through the advice: {lack}")
