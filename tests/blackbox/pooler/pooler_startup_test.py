"""Startup parameters and role defaults mean the same through the pooler as on a direct connection."""
import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import scenarios
from harness.proxy import TO_CLIENT, Proxy
from harness.scenarios import Site, login_outcome, outcome, running_pooler, site
from harness.waiting import wait_until
from harness.wire import SYNC, bind, execute, parse, query

postgres, same = scenarios.postgres, scenarios.same  # fixtures


def extended(sql):
    return parse("", sql) + bind("") + execute()


def answers(client, data, requests=1):
    """Command tags and first values."""
    client.send(data)
    messages = [message for _ in range(requests) for message in client.finish()]
    return [(body[:-1] if kind == "C" else body[6:]).decode() for kind, body in messages if kind in "CD"]


SENDERS = {
    "one query": lambda *texts: (query("; ".join(texts)), 1),
    "two queries": lambda *texts: (b"".join(map(query, texts)), 2),
    "pipeline": lambda *texts: (b"".join(map(extended, texts)) + SYNC, 1),
}


@pytest.mark.parametrize("command, tag, sender", [
    *(("reset all", "RESET", sender) for sender in SENDERS), ("discard all", "DISCARD ALL", "two queries"), ("discard all", "DISCARD ALL", "pipeline"),
    ("set local search_path to default", "SET", "one query"), ("set search_path to default", "SET", "pipeline")])
def test_statement_behind_a_reset_sees_the_startup_parameter(same, command, tag, sender):
    """It ran under the server's search_path."""
    def scenario(at):
        client = at.connect(search_path="tenant,public", application_name="shop")
        client.sql("set search_path = other")
        return answers(client, *SENDERS[sender](command, "show search_path"))
    same(scenario, [tag, "tenant,public", "SHOW"])


def test_reset_role_returns_to_the_startup_role(same):
    same(lambda at: outcome(at.connect(role="reader"), "reset role; select current_user"), "reader")


def test_error_does_not_undo_an_earlier_discard(same):
    def scenario(at):
        client = at.connect(work_mem="7MB")
        return outcome(client, extended("discard all") + extended("select 1 / 0") + SYNC), outcome(client, "show work_mem")
    same(scenario, ("error 22012", "7MB"))


def test_error_position_refers_to_the_clients_text(same):
    def scenario(at):
        client = at.connect(work_mem="7MB")
        client.send(query("reset all; select missing"))
        return [re.search(rb"\0P(\d+)", body)[1] for kind, body in client.until("Z") if kind == "E"]
    same(scenario, [b"19"])


@pytest.mark.parametrize("sql", ["reset all", "select run('select 1')"])
def test_privileged_startup_parameter_survives_under_another_role(same, sql):
    def scenario(at):
        client = at.connect("postgres", dynamic_library_path="$libdir:/none")
        client.sql("set role reader")
        client.sql(sql)
        user = outcome(client, "select current_user")
        at.connect("postgres").sql("select 1")
        return user, outcome(client, "reset role; show dynamic_library_path")
    same(scenario, ("reader", "$libdir:/none"), default_pool_size=1)


def test_function_call_restores_only_what_it_has_reset(same):
    """A tenant and a role that the client had removed came back."""
    def scenario(at):
        client = at.connect(role="reader", work_mem="7MB", **{"app.tenant": "a"})
        client.sql("set role none; set app.tenant = ''; set work_mem = '9MB'")
        client.sql("select run('reset work_mem')")
        return [outcome(client, f"show {name}") for name in ("role", "app.tenant", "work_mem")]
    same(scenario, ["none", "", "7MB"])


def test_function_call_keeps_a_setting_that_equals_the_servers_default(same):
    def scenario(at):
        client = at.connect(DateStyle="German")
        client.sql("set DateStyle = 'ISO, MDY'")
        at.occupy_server()
        client.sql("select run('select 1')")
        return outcome(client, "show DateStyle")
    same(scenario, "ISO, MDY")


def test_revoked_startup_role_is_refused(same):
    def scenario(at):
        before = login_outcome(at, role="reader")
        at.administer("revoke reader from shop")
        return before, login_outcome(at, role="reader")
    same(scenario, ("logged in", "error 42501"))


def test_client_of_a_dropped_role_does_not_become_its_successor(postgres, program):
    with site(postgres, pooled=True) as at:
        old = at.connect("other")
        at.administer("drop role other; create role other login")
        assert outcome(at.connect("other"), "select 1") == "1"
        assert outcome(old, "select 1") == "error 28000"


def test_partial_datestyle_ignores_the_roles_default(same):
    def scenario(at):
        at.administer("alter role shop set DateStyle = 'SQL, DMY'")
        return [outcome(at.connect(**parameters), "show DateStyle") for parameters in ({"DateStyle": "ISO"}, {})]
    same(scenario, ["ISO, MDY", "SQL, DMY"])


def test_login_to_a_full_pool_gets_postgresqls_spelling(same):
    def scenario(at):
        at.connect(DateStyle="iso").sql("begin")
        return at.connect(DateStyle="iso").parameters["DateStyle"]
    same(scenario, "ISO, MDY", default_pool_size=1)


def test_startup_temp_buffers_after_another_clients_temporary_table(same):
    def scenario(at):
        at.connect().sql("create temp table scratch on commit drop as select 1")
        return outcome(at.connect(temp_buffers="2MB"), "show temp_buffers")
    same(scenario, "2MB", default_pool_size=1)


def test_server_that_logs_in_during_alter_role_is_not_kept(postgres, program):
    """The lock holds back the query that reads the defaults, after the backend has loaded the old ones."""
    with site(postgres, pooled=True) as at, ThreadPoolExecutor() as threads:
        administrator = at.connect("postgres")
        administrator.sql("set allow_system_table_mods = on; begin; alter view pg_roles owner to postgres; alter role shop set work_mem = '7MB'")
        early = threads.submit(at.connect)
        wait_until("the query waits", 20, lambda: at.administer("select count(*) from pg_locks where not granted") == [(1,)])
        administrator.sql("commit")
        early.result()
        assert outcome(at.connect(), "show work_mem") == "7MB"


def test_invalid_startup_parameter_is_refused_if_the_role_exits_on_errors(same):
    def scenario(at):
        at.administer("alter role shop set exit_on_error = on")
        return login_outcome(at, client_encoding="bogus"), outcome(at.connect(work_mem="9MB"), "show exit_on_error")
    same(scenario, ("error 22023", "on"))


def test_startup_search_path_keeps_its_spelling_under_quote_all_identifiers(same):
    def scenario(at):
        client = at.connect(quote_all_identifiers="on", search_path="public, extra")
        return outcome(client, "show search_path"), outcome(client, "reset search_path; show search_path")
    same(scenario, ("public, extra", "public, extra"))


def test_late_restore_of_a_privileged_startup_parameter_under_another_role(same):
    def scenario(at):
        client = at.connect("postgres", deadlock_timeout="9s")
        client.sql("set role reader")
        reset = outcome(client, r"select name'x\'; do $$begin reset all; end$$")
        return reset, outcome(client, "show deadlock_timeout"), outcome(client, "select current_user")
    same(scenario, ("x\\", "9s", "reader"))


def test_refusal_of_an_earlier_attempt_does_not_reject_a_later_login(postgres, program):
    proxy = Proxy(postgres.port)
    with site(postgres, pooled=False) as direct, ThreadPoolExecutor() as threads, running_pooler(proxy.port, server_login_retry=0) as pooler:
        direct.stack.callback(proxy.stop)
        at = Site(postgres, pooler.port, direct.stack)
        at.administer("alter role shop nologin")
        refusal = proxy.set(TO_CLIENT, b"not permitted to log in", "hold")
        early = threads.submit(login_outcome, at)
        assert refusal.sprung.wait(30)
        at.administer("alter role shop login")
        late = threads.submit(login_outcome, at)
        wait_until("both clients wait", 30, lambda: pooler.logged().count("login attempt") == 2)
        refusal.released.set()
        assert (early.result(), late.result()) == ("error 28000", "logged in")
