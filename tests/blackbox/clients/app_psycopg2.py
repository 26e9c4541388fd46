"""An application on psycopg 2, which opens a transaction by itself and puts values into the text. python3 app_psycopg2.py URL NUMBER"""
import io
import select
import sys
import threading

import psycopg2
from psycopg2 import errors

url, number = sys.argv[1:]
schema, clerk, orders = f'"we ird,Schema {number}"', f'"clerk {number}"', f"orders_{number}"


def run(db, text, *values):
    """One transaction, as `with connection` makes it."""
    with db, db.cursor() as cursor:
        cursor.execute(text, values)
        return cursor.fetchall() if cursor.description else cursor.rowcount


def settings(db, other):
    run(db, f"set search_path to {schema}, public; set statement_timeout to 7000; set app.tenant to 'tenant {number}'")
    run(db, "set time zone 'Asia/Kathmandu'")
    run(other, "set time zone 'America/Caracas'")
    for _ in range(4):
        print(run(db, "select name, '2024-01-01 12:00+00'::timestamptz::text, current_setting('statement_timeout'), current_setting('app.tenant') from places"))
        print(run(other, "select current_setting('TimeZone'), current_setting('statement_timeout'), current_setting('search_path')"))
    print(run(db, "set local statement_timeout to '3s'; show statement_timeout"), run(db, "show statement_timeout"))
    run(db, f"set role {clerk}")
    print([run(db, "select current_user, session_user") for _ in range(3)])
    # A SET of a transaction that is rolled back has not been.
    with db.cursor() as cursor:
        cursor.execute("set statement_timeout to '5s'")
        db.rollback()
    print(run(db, "show statement_timeout"))
    db.reset()  # reset all, and set session authorization default
    print([run(db, "select current_user, current_setting('search_path'), current_setting('TimeZone') = 'Asia/Kathmandu'") for _ in range(3)])


def session(db, other):
    db.set_session(isolation_level="REPEATABLE READ", readonly=True)
    print(run(db, "select current_setting('transaction_isolation'), current_setting('transaction_read_only')"))
    db.set_session(isolation_level="DEFAULT", readonly="DEFAULT", autocommit=True)
    db.set_session(readonly=True)  # with autocommit: a SET that stays
    with db.cursor() as cursor:
        for _ in range(3):
            try:
                cursor.execute(f"insert into {orders} (note) values ('never')")
            except errors.ReadOnlySqlTransaction as error:
                print(error.pgcode, error)
    print(run(other, f"insert into {orders} (note) values ('by another')"))


def transactions(db, other):
    with db.cursor() as cursor:
        cursor.execute(f"insert into {orders} (note) values (%s)", ("kept",))
        db.commit()
        cursor.execute(f"insert into {orders} (note) values (%s)", ("rolled back",))
        db.rollback()
        cursor.execute("savepoint here")
        try:
            cursor.execute(f"insert into {orders} (note) values (%s)", ("kept",))
        except errors.UniqueViolation as error:
            print(error.pgcode, error.diag.constraint_name)
        try:
            cursor.execute("select 1")
        except errors.InFailedSqlTransaction as error:
            print(error.pgcode, error)
        cursor.execute("rollback to here")
        cursor.execute(f"insert into {orders} (note) values (%s) returning id", ("after the savepoint",))
        print(cursor.fetchone(), run(other, f"select count(*) from {orders}"))
        db.commit()
    print(run(db, f"select * from {orders} order by id"))


def copy(db, other):
    with db, db.cursor() as cursor:
        cursor.copy_expert(f"copy {orders} (note) from stdin", io.StringIO("".join(f"copied {i}\n" for i in range(1000))))
        print(cursor.rowcount)
        out = io.StringIO()
        cursor.copy_expert(f"copy (select note from {orders} order by id desc limit 3) to stdout", out)
        print(out.getvalue().split("\n"))
        cursor.copy_expert(f"copy {orders} from stdin", io.StringIO("no number\tx\n"))


def cancel(db, other):
    request = threading.Timer(0.7, db.cancel)
    request.start()
    try:
        run(db, "select pg_sleep(20)")
    except errors.QueryCanceled as error:
        print(error.pgcode, error)
    request.join()  # PostgreSQL signals the backend twice, and the second signal could cancel the next statement
    print(run(db, "select 'goes on'"))


def listen(db, other):
    run(db, f"listen {orders}")
    print(run(db, "select 'in between'"))
    run(other, f"notify {orders}, 'hello'")
    select.select([db], [], [], 15)
    try:
        db.poll()
    finally:
        print(*db.notices, sep="", end="")  # libpq takes an error that nobody has asked for as a notice
    print([(note.channel, note.payload) for note in db.notifies])


def temporary_table(db, other):
    run(db, "create temporary table basket(n int)")
    for i in range(5):
        run(db, "insert into basket values (%s)", i)
        run(other, "select 1")
    print(run(db, "select sum(n) from basket"), run(other, "select to_regclass('basket')"))


def cursor_with_hold(db, other):
    cursor = db.cursor("held", withhold=True)
    cursor.execute("select generate_series(1, 10)")
    for _ in range(3):
        db.commit()
        print(cursor.fetchmany(3), run(other, "select count(*) from pg_cursors"))
    cursor.close()


def advisory_lock(db, other):
    run(db, "select pg_advisory_lock(%s)", int(number))
    print([run(other, "select pg_try_advisory_lock(%s)", int(number)) for _ in range(4)])
    print(run(db, "select pg_advisory_unlock(%s)", int(number)))


def mistakes(db, other):
    for text in ("select 1/0", "selekt", "select * from nowhere", "select 'x'::int", "do $$ begin raise 'own' using errcode = 'AB123'; end $$"):
        try:
            run(db, text)
        except psycopg2.Error as error:
            print(type(error).__name__, error.pgcode, repr(str(error)))


def migration(db, other):
    run(db, f"insert into {orders} (note) values ('before the migration')")
    print(len(run(db, f"select * from {orders} limit 1")[0]))
    run(other, f"alter table {orders} add column colour text default 'red'")
    print(len(run(db, f"select * from {orders} limit 1")[0]))


def last_value(db, other):
    for i in range(3):
        run(db, f"insert into {orders} (note) values ('numbered {i}')")
        run(other, "select 1")
        print(run(db, f"select lastval() = max(id) from {orders}"))


for part in (settings, session, transactions, copy, cancel, listen, temporary_table, cursor_with_hold, advisory_lock, mistakes, migration, last_value):
    print(f"== {part.__name__}", flush=True)
    first, second = psycopg2.connect(url), psycopg2.connect(url)
    try:
        part(first, second)
    except psycopg2.Error as failure:
        # The rollback at the end of `with` fails on a connection that has ended, and hides why it has.
        cause = failure.__context__ if isinstance(failure.__context__, psycopg2.Error) else failure
        print("failed:", cause.pgcode, cause)
    first.close()
    second.close()
