"""The database objects that programs use. Privileges are granted to PUBLIC, so that DROP ROLE finds no dependencies."""
from . import functions

DATABASE = "shop"
LOGIN_ROLES = ("ann", "bob", "boss")
SUPERUSER = "boss"

# No sequence has a CACHE (backend-identity).
SETUP = """
grant all on schema public to public;
alter default privileges grant all on tables to public;
alter default privileges grant all on sequences to public;
alter default privileges grant usage on schemas to public;
create schema ann;
create schema reader;
create schema tenant;
create table public.origin as select 'public'::text as name;
create table ann.origin as select 'ann'::text as name;
create table reader.origin as select 'reader'::text as name;
create table tenant.origin as select 'tenant'::varchar as name, 1 as extra;
create table secrets as select 'classified'::text as secret;
revoke all on secrets from public;
create role reader;
grant select on secrets to reader;
create table notes as select unnest(array['a', 'b']) as tenant;
alter table notes enable row level security;
create policy own on notes using (tenant = current_setting('app.tenant', true));

create function change(name text, value text) returns text language sql as $$select set_config(name, value, false)$$;
create function "Change It"(name text, value text) returns text language sql as $$select set_config(name, value, false)$$;
create function change_locally(name text, value text) returns text language sql as $$select set_config(name, value, true)$$;
create function change_and_fail(name text, value text) returns void language plpgsql as
  $$begin perform set_config(name, value, false); raise exception 'failed on purpose'; end$$;
create procedure change_and_commit(name text, value text, fail bool) language plpgsql as
  $$begin perform set_config(name, value, false); commit; if fail then raise exception 'failed on purpose'; end if; end$$;
create function run(command text) returns void language plpgsql as $$begin execute command; end$$;
create procedure run_procedure(command text) language plpgsql as $$begin execute command; end$$;
create function enter(tenant text) returns text language sql as $$select set_config('app.tenant', tenant, false)$$;
create function take(key int) returns bool language sql as $$select pg_try_advisory_lock(key)$$;
create function take_and_fail(key int) returns void language plpgsql as
  $$begin perform pg_try_advisory_lock(key); raise exception 'failed on purpose'; end$$;
create function give_back(key int) returns bool language sql as $$select pg_advisory_unlock(key)$$;
create function make_scratch() returns void language plpgsql as $$begin create temp table scratch as select 1 as n; end$$;
create function subscribe() returns void language plpgsql as $$begin listen news; end$$;
create function draw() returns bigint language plpgsql as $$begin return nextval('public.tickets'); end$$;
create function last_drawn() returns bigint language plpgsql as $$begin return lastval(); end$$;
create function reseed() returns void language sql as $$select setseed(0.5)$$;
create function public.length(name text, value text) returns text language sql as $$select set_config(name, value, false)$$;
""" + functions.setup()


def create_role(role):
    return f"create role {role} login in role reader"


# Undoes everything that a program can change.
RESET = f"""
drop table if exists items, ann.items;
drop sequence if exists tickets;
delete from pg_db_role_setting;
drop role if exists ann, bob, boss;
{create_role('ann')};
{create_role('bob')};
create role boss login superuser;
grant connect on database {DATABASE} to public;
alter database {DATABASE} connection limit -1;
create sequence tickets start 1000;
create table items (id serial, client text, amount int, note text, stamp timestamptz);
create or replace function varying_effect() returns text language sql as $$select 'none'$$;
{functions.original_definitions()};
"""

CONTENTS = """
select 'items', items::text from items union all
select sequencename, last_value::text from pg_sequences order by 1, 2
"""

# A cluster's agents and replicas have sessions in other databases.
OF_CLIENTS = "pid in (select pid from pg_stat_activity where datname = current_database() and pid <> pg_backend_pid())"
# What a session must release when it disconnects.
HELD = f"""
select 'advisory lock ' || objid from pg_locks where locktype = 'advisory' union all
select 'open transaction' from pg_locks where locktype = 'virtualxid' and {OF_CLIENTS} union all
select 'temporary table ' || relname from pg_class where relpersistence = 't' and relkind = 'r' order by 1
"""
# Transaction recovery also assigns an ID to a write that changes no row, so IDs are compared only without it.
HELD_WITH_IDS = f"select 'transaction ID' from pg_locks where locktype = 'transactionid' and {OF_CLIENTS} union all" + HELD
