"""Functions whose writes and session state cannot be seen in the SQL text, and the objects through which they reach them."""
from harness.postgres import MAJOR

# What a function can leave in the session. The names are those by which reparsing.py recognizes a change.
EFFECTS = {
    "timezone": "perform set_config('TimeZone', 'Asia/Tokyo', false)",
    "work_mem": "set work_mem = '7MB'",
    "lock": "perform pg_try_advisory_lock(3)",
    "listen": "listen news",
    "scratch": "create temp table if not exists scratch as select 5 as n",
    "nothing": "null",
}
PINNING_EFFECTS = ("lock", "listen", "scratch")

SQL_BODY = "return hidden.EFFECT(1)" if MAJOR >= 14 else "as 'select hidden.EFFECT(1)'"
REPLACE_TRIGGER = "create or replace trigger" if MAJOR >= 14 else "drop trigger if exists t on hidden.redefined_EFFECT; create trigger"

# Each path has the objects that lead to hidden.EFFECT(int), and the body of the function public.PATH_EFFECT() that the client calls.
PATHS = {
    "call": ("", "perform hidden.EFFECT(1)"),
    "assignment": ("", "declare n int := hidden.EFFECT(1); begin end"),
    "handler": ("", "begin perform 1 / 0; exception when division_by_zero then perform hidden.EFFECT(1); end"),
    "undone": ("", "begin perform hidden.EFFECT(1); perform 1 / 0; exception when others then null; end"),
    "dynamic": ("", "execute 'select hid' || 'den.' || reverse('REVERSED') || '(1)'"),
    "stable": ("create function hidden.NAME() returns int language plpgsql stable as 'begin return hidden.EFFECT(1); end'", "perform hidden.NAME()"),
    "atomic": ("create function hidden.NAME() returns int language sql " + SQL_BODY, "perform hidden.NAME()"),
    "called": ("create procedure hidden.NAME() language sql as 'select hidden.EFFECT(1)'", "call hidden.NAME()"),
    "argument": ("create function hidden.NAME(n int default hidden.EFFECT(1)) returns int language sql as 'select n'", "perform hidden.NAME()"),
    "field": ("create table hidden.NAME as select 1 as n; create function public.of_NAME(hidden.NAME) returns int language sql as 'select hidden.EFFECT(1)'",
              "perform t.of_NAME from hidden.NAME t"),
    "aggregate": ("create aggregate hidden.NAME(*) (sfunc = hidden.EFFECT, stype = int, initcond = 1)", "perform hidden.NAME(*)"),
    "view": ("create view hidden.inner_NAME as select hidden.EFFECT(1) as n; create view hidden.NAME as table hidden.inner_NAME",
             "perform n from hidden.NAME"),
    "trigger": ("create table hidden.NAME (n int); create trigger t before insert on hidden.NAME for each row execute function hidden.on_EFFECT()",
                "insert into hidden.NAME values (1)"),
    "deferred": ("create table hidden.NAME (n int);"
                 "create constraint trigger t after insert on hidden.NAME initially deferred for each row execute function hidden.on_EFFECT()",
                 "insert into hidden.NAME values (1)"),
    "partition": ("create table hidden.NAME (n int) partition by list (n); create table hidden.part_NAME partition of hidden.NAME default;"
                  "create trigger t before insert on hidden.part_NAME for each row execute function hidden.on_EFFECT()",
                  "insert into hidden.NAME values (1)"),
    "cascade": ("create table hidden.NAME (n int primary key); create table hidden.child_NAME (n int references hidden.NAME on update cascade);"
                "create trigger t before update on hidden.child_NAME execute function hidden.on_EFFECT()",
                "declare k int := -pg_backend_pid(); begin insert into hidden.NAME values (k); update hidden.NAME set n = -k where n = k;"
                " delete from hidden.NAME where n = -k; end"),
    "rule": ("create table hidden.NAME (n int); create rule r as on insert to hidden.NAME do instead insert into hidden.sink values (hidden.EFFECT(1))",
             "insert into hidden.NAME values (1)"),
    "default": ("create table hidden.NAME (n int default hidden.EFFECT(1))", "insert into hidden.NAME default values"),
    "check": ("create table hidden.NAME (n int check (hidden.EFFECT(n) = 1))", "insert into hidden.NAME values (1)"),
    "policy": ("create table hidden.NAME as select 1 as n; alter table hidden.NAME enable row level security;"
               "create policy p on hidden.NAME using (hidden.EFFECT(n) = 1)", "perform from hidden.NAME"),
    "domain": ("create domain hidden.NAME as int check (hidden.EFFECT(value) = 1)", "declare n hidden.NAME := 1; begin end"),
    "column": ("create domain hidden.type_NAME as int check (hidden.EFFECT(value) = 1); create table hidden.NAME (n hidden.type_NAME)",
               "insert into hidden.NAME values (1)"),
    "operator": ("create operator hidden.SYMBOL (rightarg = int, function = hidden.EFFECT)", "perform operator(hidden.SYMBOL) 1"),
    "cast": ("create type hidden.NAME as (n int); create function hidden.from_NAME(hidden.NAME) returns int language sql as 'select hidden.EFFECT(1)';"
             "create cast (hidden.NAME as int) with function hidden.from_NAME", "perform row(1)::hidden.NAME::int"),
}

# For these, the client can run the body itself, and then names no function.
OBJECT_PATHS = ("view", "trigger", "deferred", "partition", "rule", "default", "check", "policy", "column", "operator", "cast")

# A redefinition gives one of these objects an effect, or takes it away. public.redefined_EFFECT() reaches all of them.
REDEFINITIONS = (
    "create or replace function public.redefined_EFFECT() returns void language plpgsql as $$begin CALLS perform hidden.TARGET(1); end$$",
    "create or replace function hidden.redefined_EFFECT() returns int language sql as 'select hidden.TARGET(1)'",
    "create or replace view hidden.redefined_view_EFFECT as select hidden.TARGET(1) as n",
    "alter table hidden.redefined_EFFECT alter n set default hidden.TARGET(1)",
    REPLACE_TRIGGER + " t after insert on hidden.redefined_EFFECT for each row execute function hidden.on_TARGET()",
)
REDEFINED_EFFECTS = ("work_mem", "lock")
REDEFINED_CALLS = "perform hidden.redefined_EFFECT(); perform n from hidden.redefined_view_EFFECT; insert into hidden.redefined_EFFECT default values;"

WRITERS = """
create function add_item(who text, n int) returns int language sql as 'insert into public.items (client, amount) values (who, n) returning id';
create function add_once(who text, n int) returns text language plpgsql as $$begin
  if exists (select from public.items where client = who and amount = n) then return 'present'; end if;
  perform public.add_item(who, n);
  return 'stored';
end$$;
create function add_or_report(who text, n int) returns text language plpgsql as $$begin
  perform public.add_item(who, n), 1 / n;
  return 'stored';
exception when others then
  return 'failed with ' || sqlstate;
end$$;
create function add_with_notice(who text, n int) returns int language plpgsql as $$begin raise notice 'adding'; return public.add_item(who, 6 / n); end$$;
create function add_in_local_timezone(who text, n int) returns text language plpgsql as $$begin
  set local timezone = 'America/Lima';
  perform public.add_item(who, n);
  return timestamptz '2024-02-01 00:00+00'::text;
end$$;
create function add_in_own_timezone(who text, n int) returns text language sql set timezone = 'Asia/Dubai' as
  $$select public.add_item(who, n) || current_setting('TimeZone')$$;
create function count_items(who text, n int) returns bigint language sql stable as 'select count(*) + n from public.items where client = who';
create table checked_at_commit (n int);
create function check_at_commit() returns trigger language plpgsql as $$begin
  if new.n = 0 then raise exception 'rejected at commit'; elsif new.n = 1 then raise notice 'checked at commit'; end if;
  return null;
end$$;
create constraint trigger t after insert on checked_at_commit initially deferred for each row execute function check_at_commit();
"""
WRITER_NAMES = ("add_item", "add_once", "add_or_report", "add_with_notice", "add_in_local_timezone", "add_in_own_timezone", "count_items")


def redefinition(template, effect, target):
    return template.replace("CALLS", REDEFINED_CALLS).replace("EFFECT", effect).replace("TARGET", target)


def expand(text, path, effect):
    symbol = "#" * (list(EFFECTS).index(effect) + 2)
    for placeholder, value in ("NAME", f"{path}_{effect}"), ("EFFECT", effect), ("REVERSED", effect[::-1]), ("SYMBOL", symbol):
        text = text.replace(placeholder, value)
    return text


def use_of_object(path, effect):
    return expand(PATHS[path][1].replace("perform", "select"), path, effect)


def original_definitions():
    return ";\n".join(redefinition(template, effect, "nothing") for effect in REDEFINED_EFFECTS for template in REDEFINITIONS)


def setup():
    commands = ["create schema hidden", "create table hidden.sink (n int)"]
    for effect, body in EFFECTS.items():
        commands += [f"create function hidden.{effect}(int) returns int language plpgsql as $$begin {body}; return 1; end$$",
                     f"create function hidden.on_{effect}() returns trigger language plpgsql as $$begin {body}; return null; end$$"]
        for path, (objects, call) in PATHS.items():
            commands.append(expand(f"{objects}; create function public.NAME() returns void language plpgsql as $$begin {call}; end$$", path, effect))
    # Every client is a member of reader, and can therefore redefine these.
    commands += ["grant create on schema hidden to reader", "set role reader"]
    commands += [f"create table hidden.redefined_{effect} (n int)" for effect in REDEFINED_EFFECTS]
    # The table `items` is created for each run.
    return ";\n".join(["set local check_function_bodies = off", WRITERS, *commands, original_definitions(), "reset role"])
