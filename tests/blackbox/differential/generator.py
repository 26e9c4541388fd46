"""Turns a seed into a program. The same seed, families and PostgreSQL version give the same program."""
import random
import struct

from . import functions, statements, syntax
from .program import (FLUSH, SYNC, Administer, Bind, Connect, CopyIn, Die, Disconnect, Parse, Program, Query, Send, close, describe_portal,
                      describe_statement, execute, role_of)
from .schema import DATABASE, LOGIN_ROLES, SUPERUSER, create_role

# Each of these is a method of Generator that returns steps.
STEP_FAMILIES = {
    "transactions": "transaction blocks, rollbacks and savepoints",
    "prepared": "named statements, with the same text in several clients",
    "unnamed": "the unnamed statement, bound in a later request",
    "portals": "named portals that are read in parts",
    "pipelines": "several statements or requests that are sent at once",
    "copy": "COPY FROM STDIN and COPY TO STDOUT",
    "implicit_blocks": "several commands in one autocommit request: SET LOCAL, SET TRANSACTION and others around a write",
    "snapshots": "commands that take no snapshot at the start of a block, followed by SET TRANSACTION or by another client's write",
    "slow_readers": "large results in autocommit that are read slowly, with idle_in_transaction_session_timeout",
    "dying": "clients whose connection breaks during an autocommit write",
    "redefinition": "functions, and the objects that they reach, are redefined between calls",
    "ddl": "DDL between statements",
    "alter_role": "ALTER ROLE and ALTER DATABASE between statements, after the affected clients have disconnected",
    "alter_role_live": "the same while they are connected",
    "login_rights": "DROP ROLE, NOLOGIN, REVOKE CONNECT and CONNECTION LIMIT 0, after the affected clients have disconnected",
    "login_rights_live": "the same, except for DROP ROLE, while they are connected",
}
# These change the steps of other families.
MODIFIERS = {
    "startup": "parameters and options in the startup packet",
    "role_defaults": "ALTER ROLE SET and ALTER DATABASE SET before the first login",
    "extended": "ordinary statements in the extended protocol",
    "binary": "binary parameters and results",
    "syntax": "all forms of strings, identifiers and comments",
    "encodings": "multibyte client encodings",
    "long": "very long statements",
}
FAMILIES = statements.FAMILIES | STEP_FAMILIES | MODIFIERS
WEIGHTS = {"observe": 5, "write": 1.5, "reconnect": 1.5, "settings": 4, "transactions": 3, "prepared": 5, "roles": 2, "functions": 2, "sequences": 2,
           "locks": 2, "temp": 2, "listen": 2, "cursors": 2, "sql_prepare": 2, "mixed_prepare": 2, "discard": 0.5, "copy": 0.5, "shadowing": 0.5,
           "login_rights": 0.3, "login_rights_live": 0.3, "alter_role": 0.5, "alter_role_live": 0.5, "function_writes": 2, "function_reach": 4,
           "slow_readers": 0.1, "dying": 0.3, "redefinition": 0.7}
ESSENTIAL = ("settings", "transactions", "prepared", "extended")
DDL = (
    *(f"alter table public.items alter amount type {name} using amount::{name}" for name in ("real", "bigint", "int", "numeric")),
    "alter table public.items alter stamp type timestamp", "alter table public.items add extra int default 7",
    "alter table public.items drop if exists extra", "alter table public.items rename note to remark", "truncate public.items",
    "create table ann.items (like public.items including defaults)", "drop table if exists ann.items", "create index on public.items (client)",
    "alter sequence public.tickets restart", "drop sequence public.tickets; create sequence public.tickets",
    "create or replace function public.varying_effect() returns text language sql as $$select set_config('DateStyle', 'German', false)$$",
)
INT4 = 23
# None of these takes the transaction's snapshot.
WITHOUT_SNAPSHOT = ("notify news", "notify other, 'payload'", "set local work_mem = '9MB'", "set local timezone = 'Europe/Oslo'", "show work_mem",
                    "lock public.origin in access share mode", "set constraints all immediate", "unlisten other")
TRANSACTION_MODES = ("set transaction isolation level repeatable read", "set transaction isolation level serializable", "set transaction read only",
                     "set transaction read write")
SETTINGS_IN_REQUEST = ("set local timezone = 'Asia/Seoul'", "set local datestyle = 'German'", "set local application_name = 'local'",
                       "set timezone = 'Africa/Cairo'", "set intervalstyle = 'iso_8601'", "select set_config('TimeZone', 'Asia/Baku', true)")


class Generator:
    def __init__(self, seed, families, catalog):
        self.random = random.Random(seed)
        # A subset per program exercises each family more deeply than all of them together would.
        share = 1 if len(families) <= 6 else self.random.choice([0.15, 0.3, 0.5])
        self.families = [name for name in FAMILIES if name in families and self.chance(max(share, 0.8) if name in ESSENTIAL else share)]
        self.pool_size = self.random.choice([2, 2, 3])
        main, *others = self.random.sample(LOGIN_ROLES, 3)
        self.clients = [f"{main}{number}" for number in range(1, self.pool_size + self.random.choice([2, 3]))]
        self.clients += [f"{role}1" for role in others if self.chance(0.4)]
        self.sql = statements.Statements(self.random, self.families, catalog, f"{SUPERUSER}1" in self.clients)
        # What the steps so far suggest. It only guides the choices: any step is valid in any state.
        self.connected, self.in_transaction, self.parsed = set(), set(), {}
        self.later = []  # steps that undo an earlier one

    def chance(self, probability, family=None):
        return (family is None or family in self.families) and self.random.random() < probability

    def program(self):
        steps = [Administer(self.default_change()[0], "role_defaults") for _ in range(3) if self.chance(0.7, "role_defaults")]
        actions = ["observe", "write", "reconnect", *(name for name in self.families if name not in MODIFIERS)]
        weights = [WEIGHTS.get(name, 1) for name in actions]
        for action in self.random.choices(actions, weights, k=self.random.choice([40, 80, 120])):
            client = self.random.choice([*self.clients, self.clients[0]])
            if client not in self.connected:
                steps.append(self.connect(client))
            if client in self.in_transaction and self.chance(0.25):
                steps += self.transactions(client)
            if self.later and self.chance(0.2):
                steps += self.later.pop()()
            if action in STEP_FAMILIES or action == "reconnect":
                steps += getattr(self, action)(client)
            else:
                steps.append(self.send(client, action, self.statement(client, action)))
        return Program(self.pool_size, tuple(steps))

    # Connections.

    def connect(self, client):
        self.connected.add(client)
        self.in_transaction.discard(client)
        self.parsed[client] = {}
        parameters, options = {}, []
        for _ in range(self.random.choice([0, 1, 2, 3]) if "startup" in self.families else 0):
            name, value = ("role", "reader") if self.chance(0.1, "roles") else self.sql.any_assignment(client)
            if name in ("transaction_isolation", "transaction_read_only", "transaction_deferrable"):
                continue  # login-warnings
            self.sql.startup_names.add((client, name))
            if self.chance(0.5):
                parameters[self.random.choice([name, name.lower(), name.upper()])] = value
            else:
                options.append(syntax.startup_option(self.random, name, value))
        if self.chance(0.03, "startup"):
            switch, name = self.random.choice([("-e", "DateStyle"), ("-S 2048", "work_mem"), ("-fs", "enable_seqscan")])
            self.sql.startup_names.add((client, name))
            options.append(switch)
        return Connect(client, tuple(parameters.items()), tuple(options))

    def reconnect(self, client):
        return [Disconnect(client, self.chance(0.8)), self.connect(client)]

    def reconnect_all(self, roles):
        return [step for client in self.clients if role_of(client) in roles for step in self.reconnect(client)]

    # Statements and their messages.

    def statement(self, client, family=None):
        """Only the first client of each role may be pinned, which stays within the default max_pinned_servers."""
        while True:
            name = family or self.random.choice(["observe", "observe", "write", *(name for name in self.families if name in statements.FAMILIES)])
            statement = getattr(self.sql, name)(client)
            if not statement.pins or client.endswith("1"):
                return statement

    def text(self, statement):
        return syntax.padded(self.random, statement.sql) if self.chance(0.1, "long") else statement.sql

    def bind(self, name, statement, portal=""):
        def encoded(value):
            if isinstance(value, int):
                return struct.pack("!i", value) if self.chance(0.7, "binary") else str(value)
            return value.encode() if value and "/" not in value and self.chance(0.3, "binary") else value
        return Bind(name, tuple(map(encoded, statement.values)), portal, self.chance(0.2, "binary"))

    def run(self, name, statement):
        return [self.bind(name, statement), *([describe_portal()] if self.chance(0.6) else []), execute()]

    def parse(self, name, statement):
        types = tuple(INT4 if isinstance(value, int) else 0 for value in statement.values) if self.chance(0.2) else ()
        return [Parse(name, self.text(statement), types), *([describe_statement(name)] if self.chance(0.5) else [])]

    def request(self, statement):
        if statement.values or self.chance(0.3, "extended"):
            return [*self.parse("", statement), *self.run("", statement), SYNC]
        if self.chance(0.3, "encodings"):
            return [Query(syntax.disguised(self.random, statement.sql, syntax.MULTIBYTE_TEXTS))]
        if self.chance(0.3, "syntax"):
            return [Query(syntax.disguised(self.random, statement.sql, syntax.TEXTS))]
        if self.chance(0.05, "long"):
            return [Query((f"select length('{'x' * self.random.choice(syntax.PADDING_SIZES)}')", statement.sql))]
        return [Query((self.text(statement),))]

    def send(self, client, family, statement):
        return Send(client, tuple(self.request(statement)), family, statement.pins)

    # The families.

    def transactions(self, client):
        if client in self.in_transaction:
            sql = self.random.choice(["commit", "commit", "end", "rollback", "rollback", "abort", "commit and chain", "savepoint point",
                                      "savepoint point", "rollback to point", "release point", "set transaction isolation level repeatable read"])
            if " " not in sql:
                self.in_transaction.remove(client)
        else:
            sql = self.random.choice(["begin", "begin", "BEGIN", "start transaction read only", "begin isolation level repeatable read"])
            self.in_transaction.add(client)
        steps = [self.send(client, "transactions", statements.Statement(sql))]
        if sql.startswith("savepoint") and self.chance(0.6):
            steps += [self.send(client, "transactions", each) for each in (self.statement(client), statements.Statement("rollback to point"))]
        return steps

    def use_statement(self, client, name, family):
        known = self.parsed[client]
        if name not in known and self.chance(0.95) or self.chance(0.05 if name else 0.3):
            statement = known[name] = self.sql.shared(client) if self.chance(0.75) else self.statement(client)
            messages = self.parse(name, statement) + (self.run(name, statement) if self.chance(0.5) else [])
            return Send(client, (*messages, SYNC), family, statement.pins)
        if self.chance(0.1):
            known.pop(name, None)
            return Send(client, (close(name), SYNC), family)
        if self.chance(0.15):
            return Send(client, (describe_statement(name), SYNC), family)
        return Send(client, (*self.run(name, known.get(name, statements.Statement(""))), SYNC), family)

    def prepared(self, client):
        return [self.use_statement(client, self.random.choice(statements.STATEMENT_NAMES), "prepared")]

    def unnamed(self, client):
        """Another client runs in between. Any other request of this client would replace the statement."""
        self.parsed[client].pop("", None)
        other = self.random.choice(self.clients)
        return [self.use_statement(client, "", "unnamed"), self.send(other, "observe", self.statement(other, "observe")),
                self.use_statement(client, "", "unnamed")]

    def portals(self, client):
        statement = statements.Statement("select n, date '01/02/03' from generate_series(1, 5) n")
        first = (*self.parse("", statement), self.bind("", statement, "rows"), execute("rows", 2), SYNC)
        return [Send(client, first, "portals"), Send(client, (describe_portal("rows"), execute("rows", 2), SYNC), "portals")]

    def pipelines(self, client):
        parts = [self.statement(client) for _ in range(self.random.choice([2, 3, 4]))]
        if self.chance(0.3, "transactions"):
            parts = [statements.Statement("begin"), *parts, statements.Statement(self.random.choice(["commit", "rollback"])), self.sql.observe(client)]
            self.in_transaction.add(client)  # an error skips the end of the block
        form = self.random.choice(["one query", "one sync", "many requests"])
        if form == "one query":
            messages = [Query(tuple(part.sql for part in parts if not part.values))]
        elif form == "one sync":
            messages = [message for part in parts for message in (*self.parse("", part), *self.run("", part), *[FLUSH] * self.chance(0.2))]
            for name, statement in self.parsed[client].items():
                messages += self.run(name, statement) if name and self.chance(0.5) else []
            messages.append(SYNC)
        else:
            messages = [message for part in parts for message in self.request(part)]
        return [Send(client, tuple(messages), "pipelines", any(part.pins for part in parts))]

    def copy(self, client):
        rows = f"{client}\t01/02/2024 10:00\n" + (f"{client}\tinvalid\n" if self.chance(0.2) else "")
        message = self.random.choice([CopyIn("copy public.items (client, stamp) from stdin", rows),
                                      Query(("copy (select * from public.items order by id) to stdout",))])
        return [Send(client, (message,), "copy")]

    def together(self, parts):
        """The messages of one request with all of these statements."""
        if self.chance(0.3, "extended") or any(part.values for part in parts):
            return (*(message for part in parts for message in (*self.parse("", part), *self.run("", part))), SYNC)
        return (Query(tuple(part.sql for part in parts)),)

    def any_write(self, client):
        return self.sql.function_writes(client) if self.chance(0.4) else self.sql.write(client)

    def implicit_blocks(self, client):
        def some(*choices):
            return [statements.Statement(sql) for sql in self.random.sample(choices, self.random.choice([0, 1, 1, 2]))]
        before = some(*SETTINGS_IN_REQUEST * 2, *WITHOUT_SNAPSHOT, *TRANSACTION_MODES)
        after = some(*SETTINGS_IN_REQUEST, "select 1 / 0", "savepoint point", "show timezone", "show transaction_isolation", "notify news", "")
        return [Send(client, self.together([*before, self.any_write(client), *after]), "implicit_blocks")]

    def snapshots(self, client):
        other = self.random.choice([each for each in self.clients if each != client])
        steps = self.end_transactions() + ([] if other in self.connected else [self.connect(other)])
        texts = [self.random.choice(["begin", "begin isolation level repeatable read"]), *self.random.sample(WITHOUT_SNAPSHOT, self.random.choice([1, 2]))]
        parts = [statements.Statement(sql) for sql in texts + [self.random.choice(TRANSACTION_MODES)] * self.chance(0.5)]
        steps += [Send(client, self.together(group), "snapshots") for group in ([parts] if self.chance(0.3) else [[part] for part in parts])]
        write = statements.Statement(f"insert into public.items (client) values ('{other}')")
        count = statements.Statement("select count(*) from public.items")
        script = [(other, write), (client, count), (other, write), (client, count), (client, statements.Statement("commit"))]
        return steps + [self.send(sender, "snapshots", statement) for sender, statement in script]

    def slow_readers(self, client):
        """A separate client, because the timeout is short. The pooler's socket buffers hold a part of the result, and the server's the rest."""
        client, rows = f"{role_of(client)}9", f"repeat('x', 50000) from generate_series(1, {self.random.randrange(70, 130)})"
        sql = self.random.choice([f"copy (select {rows}) to stdout", f"select public.add_item('{client}', 1), {rows}", f"select {rows}",
                                  f"with new as (insert into public.items (client) values ('{client}')) select {rows}"])
        options = ("-c idle_in_transaction_session_timeout=250ms",) * self.chance(0.8)
        return [Connect(client, options=options), Send(client, self.together([statements.Statement(sql)]), "slow_readers", slow=True), Disconnect(client)]

    def dying(self, client):
        """A separate client, whose backend has no reason to notice the broken connection before it has committed."""
        client = f"{role_of(client)}9"
        insert = f"insert into public.items (client, amount) values ('{client}', 1)"
        write = self.sql.pick(insert, f"{insert} returning id", f"with new as ({insert} returning id) table new", f"select public.add_item('{client}', 1)",
                              f"select public.add_or_report('{client}', 2)", statements.Statement("select public.add_item($1, $2)", values=(client, 3)))
        before, after = self.random.choice([((), ())] * 3 + [(("set local work_mem = '8MB'",), ()), ((), (insert,)), ((), ("select 1 / 0",))])
        messages = self.together([*map(statements.Statement, before), write, *map(statements.Statement, after)])
        options = ("-c client_connection_check_interval=0", "-c client_min_messages=error")
        return [*self.end_transactions(), Connect(client, options=options), Die(client, messages, self.chance(0.5))]

    def redefinition(self, client):
        effect = self.sql.redefined_effect
        caller = f"{role_of(client)}1" if effect in functions.PINNING_EFFECTS else client
        call = statements.Statement(f"select public.redefined_{effect}()", pins=effect in functions.PINNING_EFFECTS)
        sql = functions.redefinition(self.random.choice(functions.REDEFINITIONS), effect, effect if self.chance(0.7) else "nothing")
        steps = self.end_transactions() + ([] if caller in self.connected else [self.connect(caller)])
        steps += [self.send(caller, "redefinition", call)] * 2
        author = self.random.choice(sorted(self.connected))
        if self.chance(0.05):
            steps.append(Administer(sql, "redefinition", redefines=True))
        else:
            texts = self.random.choice([[sql], [sql], ["begin", sql, "commit"], [f"do $do$begin {sql}; end$do$"]])
            steps.append(Send(author, self.together(list(map(statements.Statement, texts))), "redefinition", exclusive=True))
        observations = [self.send(each, "redefinition", statements.Statement(statements.FUNCTION_EFFECTS)) for each in (author, caller)]
        return [*steps, self.send(caller, "redefinition", call), *observations]

    def end_transactions(self):
        steps = [Send(client, (Query(("commit",)),), "transactions") for client in sorted(self.in_transaction)]
        self.in_transaction.clear()
        return steps

    def administer(self, sql, family, disconnects=()):
        """The runner skips such a step while a transaction is open, so the transactions end first."""
        steps = self.end_transactions()
        self.connected -= {client for client in self.clients if role_of(client) in disconnects}
        if not disconnects and f"{SUPERUSER}1" in self.connected and self.chance(0.5):
            return [*steps, Send(f"{SUPERUSER}1", (Query((sql,)),), family, exclusive=True)]
        return [*steps, Administer(sql, family, disconnects, redefines="replace function" in sql)]

    def ddl(self, _client):
        return self.administer(self.random.choice(DDL), "ddl")

    def default_change(self):
        """A command that changes the settings of later logins, and the roles that it affects."""
        role = role_of(self.random.choice(self.clients))
        target, roles = self.random.choice([(f"role {role}", (role,)), (f"role {role} in database {DATABASE}", (role,)),
                                            (f"database {DATABASE}", LOGIN_ROLES), ("role all", LOGIN_ROLES)])
        name, value = ("role", "reader") if self.chance(0.25) else self.sql.any_assignment(SUPERUSER)
        action = self.random.choice([f"set {name} = {syntax.quoted(value)}"] * 5 + [f"reset {name}", "reset all"])
        return f"alter {target} {action}", roles

    def role_change(self, client):
        if self.chance(0.8) or role_of(client) == SUPERUSER:
            return self.default_change()
        command = self.random.choice(["alter role {} superuser", "alter role {} nosuperuser", "alter role {} bypassrls", "revoke reader from {}"])
        return command.format(role_of(client)), (role_of(client),)

    def alter_role(self, client):
        sql, roles = self.role_change(client)
        return self.administer(sql, "alter_role", roles)

    def alter_role_live(self, client):
        return self.administer(self.role_change(client)[0], "alter_role_live")

    def block_logins(self, client, family, live):
        """Only the limit 0 is used (backend-identity)."""
        role = "ann" if role_of(client) == SUPERUSER else role_of(client)
        choices = [(f"alter role {role} nologin", f"alter role {role} login", (role,)),
                   (f"alter role {role} connection limit 0", f"alter role {role} connection limit -1", (role,)),
                   (f"revoke connect on database {DATABASE} from public", f"grant connect on database {DATABASE} to public", ("ann", "bob")),
                   (f"alter database {DATABASE} connection limit 0", f"alter database {DATABASE} connection limit -1", ("ann", "bob"))]
        # A session that uses a dropped role, also by SET ROLE, cannot continue on another server connection (login-revoked).
        choices += [] if live else [(f"drop role {role}", create_role(role), (role, SUPERUSER))]
        block, allow, roles = self.random.choice(choices)
        self.later.append(lambda: self.administer(allow, family) + self.reconnect_all(roles))
        return self.administer(block, family, () if live else roles) + self.reconnect(client)

    def login_rights(self, client):
        return self.block_logins(client, "login_rights", live=False)

    def login_rights_live(self, client):
        return self.block_logins(client, "login_rights_live", live=True)


def generate(seed, families, catalog):
    return Generator(seed, families, catalog).program()
