"""The contents of an ordinary cluster, and the statements that run between the steps."""
import random

from harness.client import ask
from harness.restore_oracle import Contents, History

SLOT = "feed"
DECLARE_SLOT = f'slots={{"{SLOT}": {{"type": "logical", "database": "reports", "plugin": "test_decoding"}}}}'
DRAIN_SLOT = f"select count(*) from pg_logical_slot_get_changes('{SLOT}', null, null)"
ADMINISTRATOR = "create role dba superuser login password 'dba'"

SCHEMA = [
    ("postgres", "create role clerk login password 'clerk'"),
    ("postgres", "create role analyst login password 'analyst'"),
    ("postgres", "create database books owner clerk"),
    ("postgres", "create database reports owner analyst"),
    ("postgres", "do $$ begin create table journal (id int); create table two_phase (id int); create table ballast (filler text);"
                 " create sequence counter; end $$"),
    # The padding makes every commit need a large packet.
    ("books", """do $$ begin set local role clerk;
        create table journal (id bigint primary key, writer int not null, padding text default repeat('x', 1600));
        create table probe (padding text default repeat('x', 1600));
        create unlogged table sessions as select generate_series(1, 100) as id; end $$"""),
    # Like the usual wrapper of unaccent(), sort_key() calls a function without its schema. PostgreSQL 17 needs the search path for that.
    ("reports", """do $$ begin create extension pg_trgm; set local role analyst;
        create function squeeze(text) returns text language sql immutable as 'select trim($1)';
        create function sort_key(text) returns text language plpgsql immutable as 'begin return lower(squeeze($1)); end';
        if current_setting('server_version_num')::int >= 170000 then alter function sort_key set search_path = public; end if;
        create table birds as select 'Bird ' || n as name from generate_series(1, 1000) n;
        create index on birds (sort_key(name)); create index on birds using gin (name gin_trgm_ops); end $$"""),
    ("reports", "vacuum analyze"),  # a later commit of autovacuum would be a change that the slot has not delivered
]
FIXED_SEARCH_PATH = ("reports", "alter function sort_key set search_path = public")
LOGIN_TRIGGER = """do $$ begin create table logins (name text);
    create function record_login() returns event_trigger language plpgsql security definer
        as 'begin if not pg_is_in_recovery() then insert into public.logins values (session_user); end if; end';
    create event trigger record_login on login execute function record_login(); end $$"""
LOGIN_TRIGGERS = [("postgres", "alter role dba set event_triggers = off"), ("books", LOGIN_TRIGGER), ("postgres", LOGIN_TRIGGER)]


def conninfo(address, database="postgres"):
    return f"{address} user=dba password=dba dbname={database} gssencmode=disable application_name=life"


def query(address, statement, database="postgres", seconds=30):
    """The first row."""
    return ask(conninfo(address, database), statement, seconds)


def create(life):
    operator, machine = life.operator, life.machine()
    operator.run(machine, "psql", "--", "-c", ADMINISTRATOR)
    if life.setup.slot or life.setup.logical:
        operator.run(machine, "cluster", "config", "set", "postgresql.parameters.wal_level=logical", "--yes")
        operator.run(machine, "cluster", "restart", "--pending", "--yes")
    life.heal()
    for database, statement in SCHEMA + ([FIXED_SEARCH_PATH] if life.setup.plain else LOGIN_TRIGGERS if life.setup.version >= 17 else []):
        life.execute(statement, database)
    if life.setup.slot:
        operator.run(machine, "cluster", "config", "set", DECLARE_SLOT, "--yes")


class Workload(History):
    """The statements of the restore oracle and its model, without its cluster."""

    def __init__(self, life):
        self.life, self.model, self.counter = life, Contents(), 1

    def sql(self, statement, database="postgres"):
        return self.life.execute(statement, database)

    def advance(self, choice):
        self.random = random.Random(choice)
        # The oracle's CREATE DATABASE names a strategy.
        databases = [self.drop_database if self.model.databases else self.create_database] if self.life.version >= 15 else []
        self.commit()
        self.random.choice([self.ddl, self.ddl, self.truncate, self.vacuum, self.sequence, self.switch_wal, *databases])()
