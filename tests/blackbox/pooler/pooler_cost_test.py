"""What the pooler does to save CPU changes nothing for clients: workers on one thread, and servers by their Unix socket."""
import contextlib
import pathlib
import signal
import subprocess
import time

import psycopg
import pytest

from harness.pooler import BIN, Pooler, cancel_running_query, console, open_folder, running_postgres
from harness.waiting import wait_until

BY_SOCKET = "select inet_client_addr() is null"


@pytest.fixture(scope="module")
def postgres():
    with running_postgres() as server:
        server.sql("create role joe login password 'secret'; create role only_local login; create role lone login connection limit 1")
        server.rules("host all only_local all reject", "host all joe all scram-sha-256", "host all all all trust")
        yield server


@contextlib.contextmanager
def pooler_of(postgres, password="secret", **settings):
    users = f'"joe" "{password}"\n' + "".join(f'"{name}" ""\n' for name in ("postgres", "admin", "only_local", "lone"))
    with open_folder() as directory:
        pooler = Pooler(directory, {"*": f"host=127.0.0.1 port={postgres.port}"}, users, pool_mode="transaction", admin_users="admin", **settings).start()
        try:
            yield pooler
            pooler.send(signal.SIGQUIT)
            assert pooler.ended() == 0, pooler.logged()
        finally:
            pooler.stop()


def test_a_server_on_this_host_is_reached_by_its_socket(postgres):
    with pooler_of(postgres, server_socket_dirs=f"{postgres.data}, {postgres.folder}") as pooler, pooler.connect(user="joe") as client:
        assert client.execute(BY_SOCKET).fetchone() == (True,)
        wait_until("its session over TCP ends", 20, lambda: postgres.sql("select client_port from pg_stat_activity where usename = 'joe'") == [(-1,)])
        cancel_running_query(postgres, client)


@pytest.mark.parametrize("user, refusal", [("only_local", "pg_hba.conf rejects"), ("joe", "password authentication failed")])
def test_the_socket_lets_nobody_in_whom_tcp_refuses(postgres, user, refusal):
    """The server trusts everybody there, as a closed gate does the superuser."""
    with pooler_of(postgres, "wrong", server_socket_dirs=postgres.folder) as pooler, pytest.raises(psycopg.OperationalError, match=refusal):
        pooler.value(user=user)


def test_who_is_refused_at_the_socket_stays_with_tcp(postgres):
    with pooler_of(postgres, server_socket_dirs=postgres.folder) as pooler:
        assert pooler.value(BY_SOCKET, user="lone") is False
        pooler.wait_logged("its unix socket is not used for a minute: too many connections")


def test_the_socket_of_another_server_is_not_used(postgres):
    with running_postgres() as other, pooler_of(postgres, server_socket_dirs=other.folder) as pooler:
        pathlib.Path(f"{other.folder}/.s.PGSQL.{postgres.port}").symlink_to(f".s.PGSQL.{other.port}")
        assert pooler.value("show data_directory") == postgres.data
        pooler.wait_logged("does not show the session")


def threads_at_work(pooler):
    """Those with a twentieth or more of the CPU time during a short interval."""
    def used():
        return {path: int(path.read_text().split()[0]) for path in pathlib.Path(f"/proc/{pooler.child.pid}/task").glob("*/schedstat")}

    before = used()
    time.sleep(0.3)
    spent = [now - before.get(path, 0) for path, now in used().items()]
    return sum(each > sum(spent) / 20 for each in spent)


def test_few_clients_take_one_thread_and_many_take_both(postgres, tmp_path):
    """Two threads for few clients woke up for fewer events each, which cost more CPU than PgBouncer needs."""
    script = tmp_path / "own.sql"
    script.write_text("\\set asked random(1, 1000000)\nselect :asked as got \\gset\n\\if :asked != :got\nselect 1/0;\n\\endif\n")
    with pooler_of(postgres, workers=2, workers_share_thread=None, default_pool_size=4) as pooler, contextlib.ExitStack() as stack:
        command = [f"{BIN}/pgbench", "-n", "-c", "40", "-R", "1000", "-T", "240", "-f", script, pooler.conninfo()]
        load = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True))
        stack.callback(load.kill)
        wait_until("all are in", 30, lambda: len(console(pooler, "show clients")) > 40)
        wait_until("one thread", 30, lambda: threads_at_work(pooler) == 1)
        for shares, threads in ((0, 2), (1, 1)):
            console(pooler, f"set workers_share_thread = {shares}")
            wait_until(f"{threads} by the setting", 30, lambda: threads_at_work(pooler) == threads)
        with contextlib.ExitStack() as more:
            for _ in range(30):
                more.enter_context(pooler.connect())
            wait_until("both threads", 30, lambda: threads_at_work(pooler) == 2)
        wait_until("one thread again", 60, lambda: threads_at_work(pooler) == 1)
        load.send_signal(signal.SIGALRM)  # its time is up; it ends when each client has its last answer
        assert (load.communicate(timeout=30)[1], load.returncode) == ("", 0)
