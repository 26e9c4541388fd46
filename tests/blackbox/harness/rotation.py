"""An application that runs during password rotations."""
import contextlib
import time

from .client import Session, Unreachable, ask
from .journal import CheckedThread
from .waiting import wait_until

SETUP = "create role dba superuser login password 'dba'; create table orders (id serial); grant all on orders, orders_id_seq to public"
INSERT = "insert into orders default values returning id"


def login(address, user, password, database="postgres"):
    return f"{address} user={user} password={password} dbname={database} gssencmode=disable"


def accepts(address, user, password, database="postgres"):
    try:
        Session(login(address, user, password, database), 20).close()
        return True
    except Unreachable as error:
        assert "authentication failed" in str(error)
        return False


def new_role(address):
    """Its first login needs a lookup, because no pooler has cached its verifier."""
    role = f"app{time.monotonic_ns()}"
    ask(login(address, "dba", "dba"), f"create role {role} login password 'app'", 60)
    return role


@contextlib.contextmanager
def application(*addresses):
    """Writes through each pooler as ever new roles, and forces new logins of the poolers' own role. Any error fails the test."""
    running, written = True, dict.fromkeys(addresses, 0)

    def work():
        while running:
            for address in addresses:
                role = new_role(address)
                ask(login(address, "dba", "dba"), "select count(pg_terminate_backend(pid)) from pg_stat_activity where usename ~ '^app' "
                    "or usename = 'pgdba_pooler' and state = 'idle' and query ~ 'user_lookup' and application_name = ''", 60)
                time.sleep(0.2)
                ask(login(address, role, "app"), INSERT, 60)
                written[address] += 1

    thread = CheckedThread(work)
    thread.start()
    try:
        yield
        before = max(written.values())
        wait_until("further writes", 60, lambda: min(written.values()) > before or not thread.is_alive())
    finally:
        running = False
        thread.join()
