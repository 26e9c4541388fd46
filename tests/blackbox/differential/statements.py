"""Single SQL statements, by feature family. A method that is named in FAMILIES returns one statement of that family."""
import dataclasses

from . import functions, syntax
from .program import role_of
from .schema import SUPERUSER
from .settings import INFLUENTIAL, Setting

FAMILIES = {
    "settings": "SET, SET LOCAL and set_config() of every settable row of pg_settings",
    "reset": "RESET, RESET ALL and SET TO DEFAULT",
    "discard": "DISCARD",
    "roles": "SET ROLE and SET SESSION AUTHORIZATION",
    "custom": "custom parameters, with NULL read as an empty string",
    "custom_unset": "custom parameters, with NULL and the empty string distinguished",
    "errors": "statements that fail or raise a notice",
    "functions": "functions, procedures and DO blocks that change settings, and the state of the other enabled families",
    "function_custom": "a function that sets a custom parameter whose name is not in the SQL text",
    "function_writes": "functions that write conditionally, handle exceptions or use SET LOCAL, and errors at commit",
    "function_reach": "functions that leave session state through calls, views, triggers, defaults, policies, domains, operators, casts or EXECUTE",
    "shadowing": "a user-defined function with the name of a built-in one",
    "locks": "advisory locks",
    "temp": "temporary tables",
    "listen": "LISTEN and NOTIFY",
    "cursors": "cursors with and without HOLD",
    "sequences": "nextval(), currval() and lastval()",
    "setseed": "setseed() and random()",
    "sql_prepare": "PREPARE, EXECUTE and DEALLOCATE",
    "mixed_prepare": "EXECUTE and DEALLOCATE of statements that were prepared through the protocol",
}
CUSTOM = (Setting("app.tenant", ("a", "b", "", "it's")), Setting("app.deep.name", ("1", "x y")))
STATEMENT_NAMES = ("s1", "s2", "S3")
# The meaning or the output of each depends on a setting.
SENSITIVE = (
    "select (timestamptz '01/02/2024 00:00' at time zone 'UTC')::text", "select date '01/02/03', timestamp '2024-02-01 10:00'",
    "select timestamptz '2024-02-01 00:00 EST', timestamptz '2024-02-01 00:00 IST'", "select interval '-1 2:03:04', timetz '2024-02-01 10:00'",
    "select 'a\\\\b'", "select E'it\\'s'", "select '{NULL,a}'::text[]", "select null::int = null", "select 'a<b/>'::xml", "select '12.5'::money",
    "select 0.1::float8 + 0.2, 'ab'::bytea", "select to_tsvector('running dogs')", "select * from origin", "select 'origin'::regclass::text",
    "select 'é', octet_length('é')",
)
FUNCTION_EFFECTS = ("select current_setting('TimeZone'), current_setting('work_mem'), pg_catalog.to_regclass('pg_temp.scratch') is not null,"
                    " array(select pg_listening_channels() order by 1),"
                    " array(select pid = pg_backend_pid() from pg_locks where locktype = 'advisory' and objid = 3)")
ALL_SETTINGS = ("select name, setting from pg_catalog.pg_settings where context in ('user', 'superuser') and name not like '%.%'"
                " and setting is distinct from boot_val order by name")


@dataclasses.dataclass(frozen=True)
class Statement:
    sql: str
    pins: bool = False
    values: tuple = ()  # for $1, $2; such a statement needs the extended protocol


def pinning(*texts):
    return [Statement(text, pins=True) for text in texts]


class Statements:
    """One program concentrates on a few settings and texts, so that its clients interfere with each other."""

    def __init__(self, random, families, catalog, superuser_client):
        self.random, self.families, self.seeded_values = random, families, catalog.seeded_values
        settable = [setting for setting in catalog.settings.values() if superuser_client or not setting.superuser]
        influential = [name for name in INFLUENTIAL if name in catalog.settings]
        self.focus = random.sample(settable, 4) + [catalog.settings[name] for name in random.sample(influential, 3)]
        self.focus.append(catalog.settings[random.choice(INFLUENTIAL[:4])])
        if "syntax" in families:
            self.focus.append(catalog.settings["standard_conforming_strings"])
        if "encodings" in families:
            self.focus += [Setting("client_encoding", syntax.MULTIBYTE_ENCODINGS)] * 3
        self.sensitive = [SENSITIVE[0], *random.sample(SENSITIVE, 3)]
        self.redefined_effect = random.choice(functions.REDEFINED_EFFECTS)
        self.startup_names = set()  # pairs of client and setting

    def unless_in_startup(self, client, name, sql):
        """function-reset"""
        return f"reset {name}" if (client, name) in self.startup_names else sql

    def pick(self, *choices):
        choice = self.random.choice(choices)
        return choice if isinstance(choice, Statement) else Statement(choice)

    def is_odd(self):
        return "syntax" in self.families and self.random.random() < 0.3

    def literal(self, value):
        return syntax.odd_literal(self.random, value) if self.is_odd() else syntax.quoted(value)

    def identifier(self, name):
        return syntax.odd_identifier(self.random, name) if self.is_odd() else name

    def gap(self):
        return self.random.choice(syntax.GAPS) if self.is_odd() else " "

    def call(self, function, *arguments):
        return f"{self.identifier(function)}{self.gap().strip(' ')}({', '.join(arguments)})"

    def assignment(self, client, candidates=None):
        """A name and a value. A few values are invalid, and a few names need privileges that the client lacks."""
        privileged = role_of(client) == SUPERUSER or self.random.random() < 0.1
        setting = self.random.choice(candidates or [each for each in self.focus if privileged or not each.superuser])
        invalid = "errors" in self.families and not setting.superuser and "librar" not in setting.name and self.random.random() < 0.03
        return setting.name, "bogus" if invalid else self.random.choice(setting.values)

    def any_assignment(self, client):
        return self.assignment(client, CUSTOM if "custom" in self.families and self.random.random() < 0.3 else None)

    def set_statement(self, name, value):
        scope = self.random.choice(["", "", "", "session ", "local "])
        command = f"{self.random.choice(['set', 'SET'])}{self.gap()}{scope}{self.identifier(name)}{self.gap()}{self.random.choice(['=', 'to'])} "
        function = self.random.choice(["set_config", "pg_catalog.set_config"])
        local = self.random.choice(["false", "false", "true", "not true", "'f'"])
        return self.pick(*[command + self.literal(value)] * 3, f"select {self.call(function, self.literal(name), self.literal(value), local)}",
                         Statement(f"select {function}($1, $2, {local})", values=(name, value)))

    # Statements that only observe, and writes. Every program has them.

    def observe(self, _client):
        names = list(dict.fromkeys(setting.name for setting in self.focus))
        return self.pick(f"show {self.random.choice(names)}", *["select " + ", ".join(f"current_setting('{name}') as {name}" for name in names)] * 3,
                         ALL_SETTINGS, "select current_user, session_user", *self.sensitive)

    def write(self, client):
        """A client changes only its own rows, so it never waits for a row lock."""
        number = self.random.randrange(100)
        return self.pick(f"insert into public.items (client, amount, stamp) values ('{client}', {number}, '01/02/2024 10:00')",
                         f"insert into items (client, note) values ('{client}', current_user || ' ' || date '2024-02-01') returning id",
                         Statement("insert into public.items (client, amount) values ($1, $2)", values=(client, number)),
                         f"update public.items set amount = {number} where client = '{client}'",
                         f"delete from public.items where client = '{client}' and id % 3 = 0", "select * from public.items order by id")

    def shared(self, client):
        """One of the few texts that all clients of the program prepare."""
        calls = [Statement("select public.add_once($1, $2)", values=(client, 1))] * ("function_writes" in self.families)
        calls += ["select public.redefined_work_mem()"] * 2 * ("redefinition" in self.families)
        return self.pick(*self.sensitive, *calls, "select * from public.items order by id",
                         Statement("insert into public.items (client, amount) values ($1, $2)", values=(client, 9)),
                         Statement("insert into public.items (client, stamp) values ($1, $2)", values=(client, "01/02/2024 10:00")),
                         Statement("select id, amount from public.items where amount = $1 order by id", values=(9,)),
                         Statement("select $1::date, $2::text", values=("01/02/03", None)))

    # The families.

    def settings(self, client):
        name, value = self.assignment(client)
        if self.random.random() < 0.85:
            return self.set_statement(name, value)
        return self.pick(f"update pg_settings set setting = {self.literal(value)} where name = '{name}'", "set time zone 'Europe/Berlin'",
                         "set time zone interval '+02:00' hour to minute", "set names 'latin1'", "set schema 'tenant'", "set xml option document",
                         "set search_path = tenant, public", "set session characteristics as transaction isolation level repeatable read",
                         f"set {name} from current")

    def reset(self, client):
        name = self.any_assignment(client)[0]
        return self.pick("reset all", f"RESET{self.gap()}ALL", *[f"reset{self.gap()}{self.identifier(name)}"] * 2, f"set {name} to default",
                         f"set local {name} to default", self.unless_in_startup(client, name, f"select set_config('{name}', null, false)"),
                         "set time zone local", "reset time zone")

    def discard(self, _client):
        return self.pick("discard all", f"DISCARD{self.gap()}ALL", "discard plans", "discard sequences", "discard temp")

    def roles(self, client):
        role = self.random.choice(["reader", "reader", "ann", role_of(client)])
        return self.pick(f"set role {self.identifier(role)}", f"set{self.gap()}role {self.literal(role)}", f"set local role {role}", "set role none",
                         "reset role", self.set_statement("role", self.random.choice([role, "none"])), f"set session authorization {role}",
                         "set session authorization default", "reset session authorization", "select * from public.secrets",
                         *["select current_user, session_user, current_setting('role'), current_setting('is_superuser')"] * 3)

    def custom(self, client):
        name, value = self.assignment(client, CUSTOM)
        return self.pick(*[self.set_statement(name, value)] * 2, f"select coalesce(current_setting('{name}', true), '')",
                         "select * from public.notes order by 1")

    def custom_unset(self, client):
        name, value = self.assignment(client, CUSTOM)
        return self.pick(self.set_statement(name, value), f"select current_setting('{name}', true)", f"show {name}")

    def errors(self, _client):
        return self.pick("select 1 / 0", "selec 1", "select * from missing", "set no_such_setting = 1", "set port = 1", "",
                         "do $$begin raise notice 'note'; raise warning 'warning'; end$$", "select 1 / (3 - n) from generate_series(1, 5) n")

    def functions(self, client):
        name, value = self.assignment(client)
        if "roles" in self.families and self.random.random() < 0.2:
            name, value = "role", self.random.choice(["reader", "reader" if (client, "role") in self.startup_names else "none"])  # function-reset
        elif "custom" in self.families and self.random.random() < 0.2:
            name, value = self.assignment(client, CUSTOM)
            return self.pick(f"do $$begin perform set_config('{name}', {self.literal(value)}, false); end$$",
                             f"do $$begin set {name} = {syntax.quoted(value)}; end$$")
        pair = f"{self.literal(name)}, {self.literal(value)}"
        command = f"set {name} = {syntax.quoted(value)}"
        return self.pick(f"select {self.call('public.change', pair)}", f"select * from change({pair})", f'select public."Change It"({pair})',
                         Statement("select public.change($1, $2)", values=(name, value)), f"select public.change_locally({pair})",
                         f"select public.change_and_fail({pair})", f"call public.change_and_commit({pair}, {self.random.choice(['true', 'false'])})",
                         f"do $$begin perform set_config({pair}, false); end$$", f"do {self.literal(f'begin {command}; end')}",
                         f"select public.run({self.literal(command)})",
                         self.unless_in_startup(client, name, f"call public.run_procedure('reset {name}')"),
                         "select public.varying_effect()", f"values (public.change({pair}))")

    def function_custom(self, _client):
        # The name is always a literal of the text (custom-parameters).
        return self.pick(*pinning("select public.enter('a')", "select public.enter('b')", "select set_config(lower('app.tenant'), 'b', false)"),
                         "select * from public.notes order by 1", "select coalesce(current_setting('app.tenant', true), '')")

    def function_writes(self, client):
        name, number = self.random.choice(functions.WRITER_NAMES), self.random.randrange(3)
        return self.pick(*[f"select {self.call(f'public.{name}', self.literal(client), str(number))}"] * 3,
                         Statement(f"select public.{name}($1, $2)", values=(client, number)), f"select * from public.{name}('{client}', {number})",
                         f"insert into public.checked_at_commit values ({number}) returning n")

    def function_reach(self, _client):
        effect, path = self.random.choice(list(functions.EFFECTS)), self.random.choice(list(functions.PATHS))
        sql = f"select {self.call(f'public.{path}_{effect}')}"
        call = Statement(self.random.choice([sql, functions.use_of_object(path, effect)]) if path in functions.OBJECT_PATHS else sql,
                         pins=effect in functions.PINNING_EFFECTS)
        return self.pick(*[call] * 6, *[FUNCTION_EFFECTS] * 3, "reset work_mem", "reset timezone", "select pg_advisory_unlock_all()")

    def shadowing(self, client):
        name, value = self.assignment(client)
        return self.pick(f"select length('{name}', {self.literal(value)})", f"select public.length('{name}', {self.literal(value)})")

    def in_functions(self, *texts):
        return pinning(*texts) if "functions" in self.families else []

    def locks(self, _client):
        """Only functions that do not wait."""
        key = self.random.choice("12")
        return self.pick(*pinning(f"select {self.call('pg_try_advisory_lock', key)}", f"select pg_try_advisory_lock_shared({key})",
                                  f"select pg_try_advisory_lock({key}), 1 / (random() * 0)::int"),
                         *self.in_functions(f"select public.take({key})", f"select public.take_and_fail({key})", f"select public.give_back({key})"),
                         f"select pg_advisory_unlock({key})", "select pg_advisory_unlock_all()", f"select pg_try_advisory_xact_lock({key})",
                         "select objid, mode, pid = pg_backend_pid() from pg_locks where locktype = 'advisory' order by 1, 2, 3")

    def temp(self, _client):
        return self.pick(*pinning(f"create{self.gap()}temp table scratch as select 1 as n", "create table pg_temp.scratch (n int)",
                                  "select 2 as n into temporary scratch", "create temp table scratch on commit drop as select 3 as n",
                                  "create temp table origin as select 'temporary'::text as name"),
                         *self.in_functions("select public.make_scratch()", "do $$begin create temp table scratch (n int); end$$"),
                         "insert into scratch values (4)", *["select * from scratch order by 1"] * 2, "drop table scratch", "select * from origin",
                         "set temp_buffers = '2MB'")

    def listen(self, client):
        return self.pick(*pinning(f"listen{self.gap()}{self.identifier('news')}", "listen other"), *self.in_functions("select public.subscribe()"),
                         "unlisten news", "unlisten *", f"notify news, '{client}'", f"select pg_notify('news', '{client}')",
                         "select * from pg_listening_channels() order by 1")

    def cursors(self, _client):
        declare = f"declare held cursor with{self.gap()}hold for select generate_series(1, 9)"
        return self.pick(*pinning(declare, declare), *self.in_functions(f"select public.run({syntax.quoted(declare)})"),
                         "declare held cursor for select generate_series(11, 19)", *["fetch 2 from held"] * 3, "close held", "close all")

    def sequences(self, client):
        calls = ["select public.draw()", "select public.last_drawn()"] if "functions" in self.families else []
        return self.pick("select nextval('public.tickets')", "select currval('public.tickets')", *[f"select {self.call('lastval')}"] * 2,
                         f"insert into public.items (client) values ('{client}')", "select currval('public.items_id_seq')",
                         f"select setval('public.tickets', {self.random.randrange(2000, 3000)})", *calls)

    def setseed(self, _client):
        """The query returns the position in the series of the seed 0.5, and NULL in a session without that seed."""
        position = f"select array_position('{{{','.join(self.seeded_values)}}}'::bigint[], (random() * 1e12)::bigint)"
        return self.pick(*pinning(f"select {self.call('setseed', '0.5')}", "set seed = 0.5"), *self.in_functions("select public.reseed()"),
                         *[position] * 3)

    def sql_prepare(self, client):
        name = self.random.choice(["p1", "p2"])
        setting, value = self.assignment(client)
        return self.pick(*pinning(f"prepare{self.gap()}{self.identifier(name)} as {self.random.choice(self.sensitive)}",
                                  f"prepare {name} as select set_config('{setting}', {self.literal(value)}, false)",
                                  "prepare p3 (int) as select $1 + 1"),
                         *[f"execute{self.gap()}{self.identifier(name)}"] * 2, "execute p3 (4)", f"deallocate {name}", "deallocate all")

    def mixed_prepare(self, _client):
        name = self.random.choice(STATEMENT_NAMES)
        name = self.identifier(name) if name.islower() else f'"{name}"'
        return self.pick(*[f"execute{self.gap()}{name}"] * 3, f"execute {name} (9)", f"deallocate {name}", f"deallocate prepare {name}",
                         "deallocate all", *pinning(f"prepare {name} as select 'from SQL'"))
