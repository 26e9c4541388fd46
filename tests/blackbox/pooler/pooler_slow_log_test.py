"""An error waits until its log line has been written, but a blocked log does not stop the pooler."""
import contextlib
import os
import select
import signal
import time

import pytest

from harness import wire
from harness.pooler import Pooler, open_folder
from harness.timing import record_time
from harness.wire import Failed, Wire


class Pipe:
    """A log file that blocks its writer from fill() until drain()."""

    def __init__(self, path):
        self.path = path
        os.mkfifo(path)
        os.chmod(path, 0o666)
        self.descriptor = os.open(path, os.O_RDWR | os.O_NONBLOCK)

    def fill(self):
        with contextlib.suppress(BlockingIOError):
            while True:
                os.write(self.descriptor, b"\n")

    def drain(self):
        text = b""
        with contextlib.suppress(BlockingIOError):
            while True:
                text += os.read(self.descriptor, 65536)
        return text.decode()

    def drain_until(self, words):
        text = ""
        while words not in text:
            assert select.select([self.descriptor], [], [], 30)[0], f"the log lacks {words!r}"
            text += self.drain()

    def close(self):
        os.close(self.descriptor)


@pytest.fixture
def piped():
    with open_folder() as directory, contextlib.closing(Pipe(f"{directory}/log")) as log:
        pooler = Pooler(directory, {"app": "host=127.0.0.1 port=1"}, users='"postgres" ""\n"admin" ""\n', admin_users="admin", logfile=log.path)
        try:
            yield pooler.start(), log
        finally:
            pooler.stop_and_check()


def refuse(pooler, database):
    with pytest.raises(Failed, match=f"no such database: {database}"):
        Wire(pooler.port, database=database)


def assert_reply_waits(client, request, log):
    log.fill()
    began = time.monotonic()
    client.send(request)
    assert select.select([client.socket], [], [], 30)[0]
    assert time.monotonic() - began >= 0.45
    with pytest.raises(Failed, match="no such database: absent"):
        client.finish()


def test_a_login_error_waits_for_the_log(piped):
    pooler, log = piped
    with Wire(pooler.port, login=False) as client:
        assert_reply_waits(client, wire.startup("postgres", "absent"), log)


def test_a_console_error_waits_for_the_log(piped):
    pooler, log = piped
    with Wire(pooler.port, "admin", "pgbouncer") as client:
        assert_reply_waits(client, wire.query("PAUSE absent"), log)


def test_errors_stop_waiting_for_a_blocked_log_until_it_recovers(piped):
    pooler, log = piped
    log.fill()
    began = time.monotonic()
    for number in range(100):
        refuse(pooler, f"other{number}")
    record_time("pooler.errors_with_a_blocked_log", time.monotonic() - began)
    log.drain_until("no such database: other99")
    with Wire(pooler.port, login=False) as client:
        assert_reply_waits(client, wire.startup("postgres", "absent"), log)


def test_the_pooler_exits_while_its_log_is_blocked(piped):
    pooler, log = piped
    log.fill()
    refuse(pooler, "absent")
    pooler.quit()


def test_a_reload_completes_while_standard_error_is_blocked():
    with open_folder() as directory, contextlib.closing(Pipe(f"{directory}/pooler.log")) as log:
        pooler = Pooler(directory, {}, users='"admin" ""\n', admin_users="admin")
        assert pooler.log == log.path
        try:
            with Wire(pooler.start().port, "admin", "pgbouncer") as admin:
                log.fill()
                for _ in range(2):
                    admin.sql("RELOAD")
            pooler.send(signal.SIGQUIT)
            assert pooler.ended() == 0
        finally:
            pooler.stop()
