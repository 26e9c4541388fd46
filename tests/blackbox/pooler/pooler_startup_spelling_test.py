"""Startup parameters return after RESET under any quoting of strings and identifiers."""
import re

import pytest

from harness import scenarios
from harness.scenarios import outcome
from harness.wire import FLUSH, bind, execute, message, parse, query, values_of

postgres, same = scenarios.postgres, scenarios.same  # fixtures

SHOW = "show default_text_search_config"
PLAIN, QUOTED = "pg_catalog.english", '"pg_catalog"."english"'
CONFIG, QUOTE_ALL = {"default_text_search_config": "english"}, {"quote_all_identifiers": "on"}


def encoded_query(sql, codec):
    return message(b"Q", sql.encode(codec) + b"\0")


def first_values(client, codec="utf-8"):
    return [values_of(body)[0].decode(codec) for kind, body in client.finish() if kind == "D"]


@pytest.mark.parametrize("encoding, codec, value", [
    ("SJIS", "shift_jis", "表"), ("SJIS", "shift_jis", "ｱ表"), ("BIG5", "big5", "功"), ("GBK", "gbk", "乗"), ("GB18030", "gb18030", "À乗")])
@pytest.mark.parametrize("sql", ["reset all; select E'{0}'", "select E'{0}'; reset all; select E'{0}'"])
def test_reset_beside_a_character_that_ends_in_a_backslash(same, encoding, codec, value, sql):
    def scenario(at):
        client = at.connect(client_encoding=encoding)
        client.send(encoded_query(sql.format(value), codec))
        return first_values(client, codec)
    same(scenario, [value] * sql.count("select"))


@pytest.mark.parametrize("pipelined", [False, True])
def test_reset_is_located_under_the_current_string_syntax(same, pipelined):
    """With standard strings, the first RESET would be the command and the second a part of a string."""
    def scenario(at):
        client = at.connect(work_mem="7MB")
        client.send(query("set standard_conforming_strings = off"))
        if not pipelined:
            client.finish()
        client.send(query(r"select 'a\'; reset all; '; reset all; show work_mem; --'"))
        if pipelined:
            client.finish()
        return first_values(client)
    same(scenario, ["a'; reset all; ", "7MB"])


def test_nothing_is_inserted_into_a_string_before_a_change_has_been_reported(same):
    def scenario(at):
        client = at.connect(work_mem="7MB")
        client.send(parse("", "set standard_conforming_strings = off"), bind(""), execute(), FLUSH)
        client.until("C")
        return outcome(client, r"select 'a\'; reset all; --'")
    same(scenario, "a'; reset all; --")


def test_error_position_counts_multibyte_characters(same):
    def scenario(at):
        client = at.connect(client_encoding="SJIS")
        client.send(encoded_query("select E'一二三四五六七八九十百千表'; reset all; select missing", "shift_jis"))
        return [re.search(rb"\0P(\d+)", body)[1] for kind, body in client.until("Z") if kind == "E"]
    same(scenario, [b"44"])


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
