"""An application on psycopg 3, which prepares what it has run five times and keeps a hundred statements. python3 app_psycopg3.py URL NUMBER"""
import select
import sys
import threading

import psycopg
from psycopg import errors, sql

url, number = sys.argv[1:]
schema, clerk, orders = (sql.Identifier(f"{name}{number}") for name in ("we ird,Schema ", "clerk ", "orders_"))
insert = sql.SQL("insert into {} (note) values (%s)").format(orders)

OWN = """select name, '2024-01-01 12:00+00'::timestamptz::text, current_setting('statement_timeout'), current_setting('app.tenant') from places"""


def settings(db, other):
    db.execute(sql.SQL("set search_path to {}, public").format(schema))
    db.execute("set statement_timeout to '7s'")
    db.execute("set time zone 'Asia/Kathmandu'")
    db.execute("select set_config('app.tenant', %s, false)", (f"tenant {number}",))
    other.execute("set time zone 'America/Caracas'")
    for _ in range(4):
        print(db.execute(OWN).fetchone())
        print(other.execute("select current_setting('TimeZone'), current_setting('statement_timeout'), current_setting('search_path')").fetchone())
    with db.transaction():
        db.execute("set local statement_timeout to '3s'")
        print(db.execute("show statement_timeout").fetchone())
    print(db.execute("show statement_timeout").fetchone())
    db.execute(sql.SQL("set role {}").format(clerk))
    print([db.execute("select current_user, session_user").fetchone() for _ in range(3)])
    db.execute("reset role")
    db.execute("reset all")
    print([db.execute("select current_user, current_setting('search_path'), current_setting('statement_timeout')").fetchone() for _ in range(3)])


def transactions(db, other):
    with db.transaction():
        db.execute(insert, ("kept",))
    with db.transaction():
        db.execute(insert, ("rolled back",))
        raise psycopg.Rollback()
    with db.transaction():
        db.execute(insert, ("before the savepoint",))
        try:
            with db.transaction():
                db.execute(insert, ("kept",))
        except errors.UniqueViolation as error:
            print(error.sqlstate, error.diag.constraint_name)
        print(other.execute(sql.SQL("select count(*) from {}").format(orders)).fetchone())
        db.execute(insert, ("after it",))
    print(db.execute(sql.SQL("select * from {} order by id").format(orders)).fetchall())


def more_statements_than_are_kept(db, other):
    print(sum(each.execute(f"select %s::int + {i}", (i,)).fetchone()[0] for _ in range(6) for i in range(110) for each in (db, other)))


def copy(db, other):
    with db.cursor() as cursor:
        with cursor.copy(sql.SQL("copy {} (note) from stdin").format(orders)) as rows:
            for i in range(1000):
                rows.write_row((f"copied {i}",))
        print(cursor.rowcount)
        with cursor.copy(sql.SQL("copy (select note from {} order by id desc limit 3) to stdout").format(orders)) as rows:
            print(list(rows.rows()))
        with cursor.copy(sql.SQL("copy {} from stdin").format(orders)) as rows:
            rows.write("no number\tx\n")


def cancel(db, other):
    request = threading.Timer(0.7, db.cancel)
    request.start()
    try:
        db.execute("select pg_sleep(20)")
    except errors.QueryCanceled as error:
        print(error.sqlstate, error)
    request.join()  # PostgreSQL signals the backend twice, and the second signal could cancel the next statement
    print(db.execute("select 'goes on'").fetchone())


def listen(db, other):
    # libpq hands an error that nobody has asked for to the notice handler.
    db.add_notice_handler(lambda notice: print("told:", notice.sqlstate, notice.message_primary))
    db.execute(sql.SQL("listen {}").format(orders))
    print(db.execute("select 'in between'").fetchone())
    other.execute("select pg_notify(%s, 'hello')", (f"orders_{number}",))
    heard = select.select([db], [], [], 15)[0]
    print([next(db.notifies())[:2]] if heard else "heard nothing")


def temporary_table(db, other):
    db.execute("create temporary table basket(n int)")
    for i in range(5):
        with db.transaction():
            db.execute("insert into basket values (%s)", (i,))
        other.execute("select 1")
    print(db.execute("select sum(n) from basket").fetchone(), other.execute("select to_regclass('basket')").fetchone())


def cursor_with_hold(db, other):
    with db.cursor("held", withhold=True) as cursor:
        cursor.execute("select generate_series(1, 10)")
        for _ in range(3):
            print(cursor.fetchmany(3), other.execute("select count(*) from pg_cursors").fetchone())


def advisory_lock(db, other):
    db.execute("select pg_advisory_lock(%s)", (number,))
    print([other.execute("select pg_try_advisory_lock(%s)", (number,)).fetchone() for _ in range(4)])
    print(db.execute("select pg_advisory_unlock(%s)", (number,)).fetchone())
    print(other.execute("select pg_try_advisory_lock(%s), pg_advisory_unlock(%s)", (number, number)).fetchone())


def mistakes(db, other):
    for text in ("select 1/0", "selekt", "select * from nowhere", "select 'x'::int", "do $$ begin raise 'own' using errcode = 'AB123', hint = 'h'; end $$"):
        try:
            db.execute(text)
        except psycopg.Error as error:
            print(type(error).__name__, error.sqlstate, error.diag.message_primary, error.diag.message_hint, error.diag.statement_position)


def migration(db, other):
    everything = sql.SQL("select * from {} order by id limit 1").format(orders)
    db.execute(insert, ("before the migration",))
    print([db.execute(everything).fetchone() is None for _ in range(8)])
    other.execute(sql.SQL("alter table {} add column colour text default 'red'").format(orders))
    for _ in range(2):
        try:
            print(len(db.execute(everything).fetchone()))
        except errors.FeatureNotSupported as error:
            print(error)
    with psycopg.connect(url, autocommit=True) as new:
        print([len(new.execute(everything).fetchone()) for _ in range(8)])


def last_value(db, other):
    for i in range(3):
        db.execute(insert, (f"numbered {i}",))
        other.execute("select 1")
        print(db.execute(sql.SQL("select lastval() = max(id) from {}").format(orders)).fetchone())


for part in (settings, transactions, more_statements_than_are_kept, copy, cancel, listen, temporary_table, cursor_with_hold, advisory_lock, mistakes,
             migration, last_value):
    print(f"== {part.__name__}", flush=True)
    with psycopg.connect(url, autocommit=True) as first, psycopg.connect(url, autocommit=True) as second:
        try:
            part(first, second)
        except psycopg.Error as failure:
            print("failed:", failure.sqlstate, failure)
