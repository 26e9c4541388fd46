"""The objects of each client's database, and the statements that use them.

Every write has its own key, and stores one row in `effects`. It returns that row's `result`, which begins with "stored". Any other value,
or no row, means that it has stored nothing.
"""
import dataclasses

ROLE = "ann"  # not a superuser, so that policies apply
STORED = "stored"

# What attempt() does for a key. Only the first three store a row regardless of other sessions and return a constant.
BEHAVIORS = ("always", "once", "handler", "if free", "if taken", "random result", "never")
PREDICTABLE = BEHAVIORS[:3]

SETUP = """
alter default privileges grant all on tables to public;
create table effects (key bigint, result text);
create table requests (key bigint, behavior text, taken bool default false);
create table numbers as select generate_series(1, 5) as n;
create table labels (n int primary key, label text default 'none' check (label <> ''));
insert into labels values (1, 'one'), (2, 'two');

create function attempt(wanted bigint) returns text language plpgsql as $$
declare
  request requests := (select r from requests r where key = wanted);
  answer text := case request.behavior when 'random result' then 'stored ' || gen_random_uuid() else 'stored' end;
begin
  if request.behavior = 'never' or request.behavior = 'if free' and request.taken or request.behavior = 'if taken' and not request.taken then
    return 'skipped';
  elsif request.behavior = 'once' and exists (select from effects where key = wanted) then
    return 'present';
  end if;
  insert into effects values (wanted, answer);
  return answer;
exception when others then
  if request.behavior = 'handler' then return 'failed'; end if;
  raise;
end$$;
create function skip(wanted bigint) returns text language plpgsql as $$begin return 'skipped'; end$$;

create function in_sql(bigint) returns text language sql as 'select attempt($1)';
create function in_atomic(bigint) returns text language sql return attempt($1);
create function in_stable(bigint) returns text language plpgsql stable as $$begin return attempt($1); end$$;
create function in_execute(bigint) returns text language plpgsql as $$declare r text; begin execute 'select att' || 'empt($1)' into r using $1; return r; end$$;
create procedure in_procedure(bigint) language plpgsql as $$begin perform attempt($1); end$$;
create function sign(text) returns text language sql as 'select attempt($1::bigint)';
create function outcome(requests) returns text language sql as 'select attempt($1.key)';
create function accumulate(text, bigint) returns text language sql as 'select attempt($2)';
create aggregate bit_or(text) (sfunc = textcat, stype = text, initcond = '', finalfunc = sign);
create view attempts as select key, attempt(key) as result from requests;
create view nested_attempts as select * from attempts;
create function in_view(bigint) returns text language sql as 'select result from attempts where key = $1';
create view skips as select key, skip(key) as result from requests;
create schema other;
grant usage on schema other to public;
create table twin (key bigint, result text);
create view other.twin as select * from attempts;
create table guarded (key bigint);
alter table guarded enable row level security;
create policy attempts on guarded using (attempt(key) like 'stored%');
create operator ### (rightarg = bigint, function = attempt);
create operator ^ (leftarg = text, rightarg = bigint, function = accumulate);
create type receipt as (result text);
create function to_receipt(bigint) returns receipt language sql as 'select row(attempt($1))::receipt';
create function skip_receipt(bigint) returns receipt language sql as $$select row('skipped')::receipt$$;
create cast (bigint as receipt) with function to_receipt;
create table convertible (key bigint);
create function to_text(convertible) returns text language sql as 'select attempt($1.key)';
create cast (convertible as text) with function to_text as implicit;
create domain attempted as bigint check (attempt(value) is not null);
create function attempt_row() returns trigger language plpgsql as $$begin perform attempt(new.key); return null; end$$;
create table inbox (key bigint);
create trigger attempts before insert on inbox for each row execute function attempt_row();
create table deferred_inbox (key bigint);
create constraint trigger attempts after insert on deferred_inbox initially deferred for each row execute function attempt_row();

create table changing_policy (key bigint);
alter table changing_policy enable row level security;
create function changing_caller(bigint) returns text language plpgsql as $$begin return changing_function($1); end$$;
create type changing_key as (key bigint);
create function attempt_key(changing_key) returns receipt language sql as 'select to_receipt($1.key)';
create function skip_key(changing_key) returns receipt language sql as 'select skip_receipt($1.key)';
"""
KEY_TABLES = ("guarded", "convertible", "changing_policy")  # these have a row for each key


@dataclasses.dataclass(frozen=True)
class Path:
    """A way to write. `sql` contains KEY."""

    sql: str
    returns_result: bool = True  # otherwise, its success means that the row is stored
    plain: bool = False          # it calls no function
    changing: str = ""           # the key in DEFINITIONS of an object that it uses


PLAIN_WRITES = (
    Path("insert into effects values (KEY, 'stored')", returns_result=False, plain=True),
    Path("insert into effects values (KEY, 'stored') returning result", plain=True),
    Path("insert into effects values (KEY, 'stored ' || random()) returning result", plain=True),
    Path("with new as (insert into effects values (KEY, 'stored') returning result) select * from new", plain=True),
    Path("merge into effects using (select KEY as key) new on false when not matched then insert values (new.key, 'stored')", False, True),
)
HIDDEN_WRITES = (
    *(Path(f"select {name}(KEY)") for name in ("attempt", "attempt", "skip", "in_sql", "in_atomic", "in_stable", "in_execute", "in_view")),
    *(Path(f"select result from {name} where key = KEY") for name in ("attempts", "nested_attempts", "skips", "other.twin", "twin")),
    Path("select * from attempt(KEY)"),
    Path("values (attempt(KEY))"),
    Path("select sign(KEY::text)"),
    Path("select bit_or(KEY::text)"),
    Path("select r.outcome from requests r where key = KEY"),
    Path("select 'stored' from guarded where key = KEY"),
    Path("select ### KEY"),
    Path("select ''::text ^ KEY"),
    Path("select (KEY::receipt).result"),
    Path("select btrim(c) from convertible c where key = KEY"),
    Path("select substring(query_to_xml('select attempt(' || KEY || ') as r', false, true, '')::text from '<r>(.*)</r>')"),
    Path("select KEY::attempted", returns_result=False),
    Path("insert into inbox values (KEY)", returns_result=False),
    Path("insert into deferred_inbox values (KEY)", returns_result=False),
    Path("call in_procedure(KEY)", returns_result=False),
)
CHANGING_WRITES = (
    Path("select changing_function(KEY)", changing="function"),
    Path("select changing_caller(KEY)", changing="function"),
    Path("select ceil(KEY::text)", changing="built-in name"),
    Path("select result from changing_view where key = KEY", changing="view"),
    Path("select result from changing_relation where key = KEY", changing="relation"),
    Path("select 'stored' from changing_policy where key = KEY", changing="policy"),
    Path("select #@# KEY", changing="operator"),
    Path("select (row(KEY)::changing_key::receipt).result", changing="cast"),
)
# With the rows that they return.
PLAIN_READS = {
    "select n from numbers where n <= 3 order by n": ["1", "2", "3"],
    "select count(*) from numbers": ["5"],
    "select upper(label) from public.numbers join labels using (n) where n = 2": ["TWO"],
    "select label::varchar from labels where n in (select max(n) - 4 from numbers)": ["one"],
    "select 1": ["1"],
}

WRITES, READS, DROPPED = "writes", "reads", "dropped"


def definitions(drop, create, writer, reader, replaces=False):
    prefix = "" if replaces else f"{drop}; "
    return {WRITES: prefix + create.format(writer), READS: prefix + create.format(reader), DROPPED: drop}


DROP_RELATION = """do $$begin execute coalesce((select format('drop %s changing_relation', case relkind when 'v' then 'view' else 'table' end)
                   from pg_class where relname = 'changing_relation'), 'select'); end$$"""
# The SQL that gives an object each of its states.
DEFINITIONS = {
    "function": definitions("drop function if exists changing_function",
                            "create or replace function changing_function(bigint) returns text language sql as 'select {}($1)'", "attempt", "skip", True),
    "built-in name": definitions("drop function if exists public.ceil(text)",
                                 "create or replace function ceil(text) returns text language sql as 'select {}($1::bigint)'", "attempt", "skip", True),
    "view": definitions("drop view if exists changing_view",
                        "create or replace view changing_view as select key, {} as result from requests", "attempt(key)", "'skipped'::text", True),
    "relation": definitions(DROP_RELATION, "create {}", "view changing_relation as table attempts", "table changing_relation (like effects)"),
    "policy": definitions("drop policy if exists changing on changing_policy",
                          "create policy changing on changing_policy using ({})", "attempt(key) like 'stored%'", "false"),
    "operator": definitions("drop operator if exists #@# (none, bigint)", "create operator #@# (rightarg = bigint, function = {})", "attempt", "skip"),
    "cast": definitions("drop cast if exists (changing_key as receipt)", "create cast (changing_key as receipt) with function {}", "attempt_key", "skip_key"),
}
UNDEFINED_OBJECT_ERRORS = {"42883", "42P01", "42846"}
