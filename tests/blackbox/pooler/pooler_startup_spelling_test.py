"""Startup parameters return after RESET under any quoting of strings and identifiers."""
import pytest

from harness import scenarios
from harness.postgres import HAS_ESCAPE_STRINGS
from harness.scenarios import outcome
from harness.wire import FLUSH, bind, execute, fields_of, message, parse, query, values_of

postgres, same = scenarios.postgres, scenarios.same  # fixtures

SHOW = "show default_text_search_config"
PLAIN, QUOTED = "pg_catalog.english", '"pg_catalog"."english"'
CONFIG, QUOTE_ALL = {"default_text_search_config": "english"}, {"quote_all_identifiers": "on"}
needs_escape_strings = pytest.mark.skipif(not HAS_ESCAPE_STRINGS, reason="this version rejects standard_conforming_strings = off")


def encoded_query(sql, codec):
    return message(b"Q", sql.encode(codec) + b"\0")


def first_values(client, codec="utf-8"):
    return [values_of(body)[0].decode(codec) for kind, body in client.finish() if kind == "D"]


@pytest.fixture
def pooled(postgres, program):
    with scenarios.site(postgres, pooled=True) as at:
        yield at


@pytest.mark.parametrize("encoding, sql", [
    ("SJIS", "select E'表'; reset all".encode("shift_jis")), ("BIG5", "reset all; select E'功'".encode("big5")),
    ("GB18030", "select E'À乗'; reset all".encode("gb18030")),
    ("SHIFT_JIS_2004", b"select E'\x81\x5f'; reset all; --'"), ("SHIFT_JIS_2004", b"select E'\x95\\' || E'\x81\x5f\\' || $$'; reset all; $$")])
def test_a_reset_beside_a_character_that_can_be_misread_is_refused(pooled, encoding, sql):
    client = pooled.connect(client_encoding=encoding)
    assert outcome(client, message(b"Q", sql + b"\0")) == "error 0A000"
    assert outcome(client, "reset all; show client_encoding") == encoding


@needs_escape_strings
@pytest.mark.parametrize("initial, change, sql", [
    ("on", "set standard_conforming_strings = off", r"select 'a\'; reset all; --'"),
    ("off", "select set_config('standard_conforming_strings', 'on', false)", r"select 'a\' || $$'; reset all; $$")])
def test_nothing_is_inserted_into_a_string_before_a_change_has_been_reported(pooled, initial, change, sql):
    client = pooled.connect(work_mem="7MB", standard_conforming_strings=initial)
    client.send(parse("", change), bind(""), execute(), FLUSH)
    client.until("C")
    assert outcome(client, sql) == "error 0A000"


def test_nothing_is_inserted_into_a_dollar_quoted_string(same):
    def scenario(at):
        client = at.connect(client_encoding="SJIS")
        client.send(encoded_query("select $ソ$ $タ$; reset all; $ソ$, E'表'", "shift_jis"))
        return first_values(client, "shift_jis")
    same(scenario, [" $タ$; reset all; "])


def test_warning_position_refers_to_the_clients_text(same):
    def scenario(at):
        client = at.connect(work_mem="7MB")
        client.send(query("reset all; select now()::timestamp(7)"))
        return {fields_of(body).get("P") for kind, body in client.finish() if kind == "N"} - {None}
    same(scenario, {"26"})


def test_error_position_counts_multibyte_characters(same):
    def scenario(at):
        client = at.connect(client_encoding="SJIS")
        client.send(encoded_query("select E'一二三四五六七八九十百千万'; reset all; select missing", "shift_jis"))
        return [fields_of(body)["P"] for kind, body in client.until("Z") if kind == "E"]
    same(scenario, ["44"])


@pytest.mark.parametrize("startup, expected", [({**QUOTE_ALL, **CONFIG}, QUOTED), ({**CONFIG, **QUOTE_ALL}, PLAIN)], ids=["quoted", "plain"])
@pytest.mark.parametrize("reset", ["reset all", "discard all", "reset default_text_search_config", "do $$begin reset all; end$$", "set role reader; reset all"])
def test_startup_text_search_config_keeps_its_spelling(same, startup, expected, reset):
    def scenario(at):
        client = at.connect(**startup)
        at.occupy_server()
        shown = [outcome(client, SHOW)]
        client.sql("set default_text_search_config = german")
        client.sql(reset)
        shown.append(outcome(client, SHOW))
        at.occupy_server()
        return *shown, outcome(client, SHOW), outcome(client, "show quote_all_identifiers")
    same(scenario, (expected, expected, expected, "on"))


@pytest.mark.parametrize("before, after, expected", [("on", "off", QUOTED), ("on", "on", QUOTED), ("off", "on", PLAIN)])
def test_text_search_config_keeps_its_spelling_on_another_server(same, before, after, expected):
    def scenario(at):
        at.administer("alter role shop set quote_all_identifiers = on")
        client = at.connect()
        client.sql(f"set quote_all_identifiers = {before}; set default_text_search_config = english; set quote_all_identifiers = {after}")
        at.occupy_server()
        return outcome(client, SHOW), outcome(client, "show quote_all_identifiers")
    same(scenario, (expected, after))


def test_startup_text_search_config_is_resolved_under_the_startup_search_path(same):
    def scenario(at):
        at.administer("drop schema if exists tenant cascade; create schema tenant; grant usage on schema tenant to public;"
                      "create text search configuration tenant.own (copy = english)")
        client = at.connect(search_path="tenant", default_text_search_config="own")
        at.occupy_server()
        return outcome(client, SHOW), outcome(client, f"set search_path = public; reset default_text_search_config; {SHOW}")
    same(scenario, ("tenant.own", "tenant.own"))


def test_role_default_does_not_quote_the_startup_text_search_config(same):
    def scenario(at):
        at.administer("alter role shop set quote_all_identifiers = on")
        client = at.connect(**CONFIG)
        return outcome(client, SHOW), outcome(client, f"reset all; {SHOW}"), outcome(client, "show quote_all_identifiers")
    same(scenario, (PLAIN, PLAIN, "on"))


def test_reset_of_a_quoted_text_search_config_takes_no_snapshot(same):
    def scenario(at):
        at.administer('drop schema if exists "App" cascade; create schema "App"; grant usage on schema "App" to public;'
                      'create text search configuration "App"."Own" (copy = english)')
        client = at.connect(default_text_search_config='"App"."Own"')
        return outcome(client, f"begin; reset all; set transaction isolation level repeatable read; {SHOW}")
    same(scenario, '"App"."Own"')


@pytest.mark.parametrize("function", ["convert_to", "encode", "concat"])
def test_text_search_config_needs_no_further_privileges(same, function):
    def scenario(at):
        at.administer(f"revoke execute on function {function} from public")
        try:
            client = at.connect(**CONFIG)
            at.occupy_server()
            return outcome(client, SHOW)
        finally:
            at.administer(f"grant execute on function {function} to public")
    same(scenario, PLAIN)


@pytest.mark.parametrize("quoting", ["on", "off"])
def test_restoring_a_text_search_config_does_not_set_the_quoting_for_the_session(same, quoting):
    def scenario(at):
        first, second = at.connect(), at.connect()
        second.sql(f"set quote_all_identifiers = {quoting}; set default_text_search_config = german; reset quote_all_identifiers")
        first.sql("set quote_all_identifiers = on")
        return outcome(second, "select source from pg_settings where name = 'quote_all_identifiers'")
    same(scenario, "default", default_pool_size=1)


def test_reset_of_the_text_search_config_keeps_the_startup_quoting_that_a_function_has_reset(same):
    def scenario(at):
        client = at.connect(**QUOTE_ALL, **CONFIG)
        client.sql("select run('reset quote_all_identifiers'); reset default_text_search_config")
        return outcome(client, "show quote_all_identifiers")
    same(scenario, "on")


def test_full_width_backslash_of_sjis_does_not_delay_the_startup_parameters(same):
    def scenario(at):
        client = at.connect(client_encoding="SJIS")
        client.send(encoded_query("reset all; select $$＼データ$$", "shift_jis"))
        return first_values(client, "shift_jis")
    same(scenario, ["＼データ"])
