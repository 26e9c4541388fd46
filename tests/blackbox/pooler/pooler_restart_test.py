"""The online restart of a pooler: `pgdba pooler --replace PID`."""
import os
import pathlib
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from harness import ports, processes
from harness.cluster import PROGRAM
from harness.pooler import BIN, Pooler, cancel_running_query, console, open_folder, running_postgres
from harness.servers import http, kill_everything_below
from harness.waiting import wait_until


class Replaceable(Pooler):
    def install(self, source):
        self.arguments[0] = f"{self.folder}/pgdba"
        subprocess.run(["install", source, self.arguments[0]], check=True)

    def current(self):
        return processes.read(int(pathlib.Path(self.settings["pidfile"]).read_text()))

    def replace(self, error=""):
        old = self.current()
        done = self.run("--replace", str(old.pid))
        assert done.returncode == int(bool(error)) and error in done.stderr, done.stderr
        assert (self.current().pid == old.pid) == bool(error)
        return old


@pytest.fixture(scope="module")
def postgres():
    with running_postgres() as server:
        yield server


@pytest.fixture(params=[1, 2], ids=["one worker", "two workers"])
def pooler(postgres, request):
    with open_folder() as directory:
        made = Replaceable(directory, {"postgres": f"host=127.0.0.1 port={postgres.port}"}, '"postgres" ""\n"admin" ""\n', admin_users="admin",
                           pidfile=f"{directory}/pid", unix_socket_dir=directory, pool_mode="transaction", workers=request.param,
                           http_listen=f"127.0.0.1:{ports.free_ports(1)[0]}")
        made.install(PROGRAM)
        try:
            made.start().wait_logged("process up")
            yield made
        finally:
            print(made.tail(30))
            made.stop()
            kill_everything_below(directory)


def wait_exited(*poolers):
    wait_until("the processes exit", 30, lambda: not any(process.alive() for process in poolers))


def test_no_connection_is_refused(pooler):
    script = pathlib.Path(pooler.folder, "script")
    script.write_text("select 1")
    old = []
    with subprocess.Popen([f"{BIN}/pgbench", "-nC", "-c8", "-T3", "-f", script, pooler.conninfo()]) as load:
        while load.poll() is None:
            pooler.write(workers=1 + len(old) % 3)
            old.append(pooler.replace())
    assert load.returncode == 0
    wait_exited(*old)
    assert pooler.ended() == 0
    assert pooler.value(host=pooler.folder) == 1
    assert http(f"http://{pooler.settings['http_listen']}/health")[0] == 200


def test_clients_keep_their_sessions_and_can_cancel(postgres, pooler):
    with pooler.connect() as client:
        client.execute("begin; create temporary table kept as select 7")
        first, second = pooler.replace(), pooler.replace()
        wait_exited(second)
        client.execute("commit")
        cancel_running_query(postgres, client)
        assert client.execute("table kept").fetchone() == (7,)
    wait_exited(first)


def test_console_commands_apply_to_the_draining_process(postgres, pooler):
    with ThreadPoolExecutor() as threads, pooler.connect() as client:
        client.execute("begin")
        pooler.replace()
        pause = threads.submit(console, pooler, "PAUSE")
        pytest.raises(TimeoutError, pause.result, 0.5)
        client.execute("commit")
        pause.result(20)
        query = threads.submit(client.execute, "select pg_backend_pid()")
        pytest.raises(TimeoutError, query.result, 0.5)
        pooler.replace(error="paused or disabled")
        console(pooler, "RESUME")
        query.result(20)
        wait_until("the idle server connection is closed", 30, lambda: postgres.sql("select pid from pg_stat_activity where client_port > 0") == [])
        pooler.write(query_timeout=0.1)
        console(pooler, "RELOAD")
        with pytest.raises(psycopg.Error, match="query.timeout"):
            client.execute("select pg_sleep(3)")


def test_failed_restart_changes_nothing(postgres, pooler):
    with pooler.connect() as client:
        settings = dict(pooler.settings)
        for name, value in (("pool_mode", "invalid"), ("listen_port", postgres.port), ("http_listen", f"127.0.0.1:{postgres.port}")):
            pooler.write(**{name: value})
            pooler.replace(error=name)
            pooler.write(**settings)
        for source in ("/bin/true", "/dev/null"):
            pooler.install(source)
            pooler.replace(error="not usable")
        client.execute("select 1")
    assert pooler.value() == pooler.value(host=pooler.folder) == 1
    assert http(f"http://{pooler.settings['http_listen']}/health")[0] == 200
    assert "no pooler has this process ID" in pooler.run("--replace", "x").stderr


def test_shutdown_waits_for_the_transactions_of_both_processes(pooler):
    with pooler.connect() as client:
        client.execute("begin")
        old, new = pooler.replace(), pooler.current()
        new.send(signal.SIGINT)
        client.execute("select pg_sleep(0.5)")
        client.execute("commit")
        wait_exited(old, new)
    assert not os.path.exists(pooler.settings["pidfile"]) and not os.path.exists(f"{pooler.folder}/.s.PGSQL.{pooler.port}")
