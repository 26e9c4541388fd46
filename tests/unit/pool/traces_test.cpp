// What texts leave behind in a session, by their words.
#include "pool/traces.h"

#include <gtest/gtest.h>

#include <string>

namespace pgdba::pool {
namespace {

std::string shown(std::string_view sql) {
  if (!may_leave_traces(sql)) return "-";
  static constexpr std::pair<uint32_t, const char*> names[] = {
      {trace::settings, "settings"}, {trace::temporary, "temporary"},
      {trace::channel, "channel"},   {trace::cursor, "cursor"},
      {trace::lock, "lock"},         {trace::prepared, "prepared"},
      {trace::library, "library"},   {trace::resets, "resets"},
      {trace::releases, "releases"}, {trace::path, "path"},
      {trace::sequence, "sequence"}, {trace::database, "database"},
      {trace::function, "function"}, {trace::seed, "seed"}};
  const Traces traces = traces_of(sql);
  std::string text;
  for (const std::string& setting : traces.settings) text += (text.empty() ? "" : " ") + setting;
  for (const auto& [kind, name] : names) {
    if ((traces.kinds & kind) != 0) text += (text.empty() ? "" : " ") + std::string(name);
  }
  return text.empty() ? "-" : text;
}

struct Row {
  const char* sql;
  const char* leaves;
};

TEST(Traces, AreFoundWhereverTheyStand) {
  for (size_t before = 0; before < 40; ++before) {
    for (size_t behind = 0; behind < 40; ++behind) {
      const auto among = [&](const char* text) { return std::string(before, ' ') + text + std::string(behind, ' '); };
      for (const char* text : {"TeMp", "lastval(", ";x", "f(", "s.lower(", "\"lower\"("})
        EXPECT_TRUE(part_may_leave_traces(among(text))) << among(text) << '|';
      for (const char* text : {"jump", "lower(", "in (", "x into t(", ";", "tem"})
        EXPECT_FALSE(part_may_leave_traces(among(text))) << among(text) << '|';
    }
  }
}

TEST(Traces, AreWhatTheWordsSay) {
  static constexpr Row rows[] = {
      {"select 1", "-"},
      {"SELECT * FROM orders WHERE user_id = $1 AND temperature > 3;", "-"},
      {"insert into temp values (1)", "-"},
      {"insert into temp(a) values (1)", "-"},
      {"select a into temp from b", "-"},
      {"begin", "-"},
      {"", "-"},
      {";;", "-"},
      {"select 'set search_path to x; listen y'; select 2", "-"},
      {"select 1 -- ; set x = 1", "-"},
      {"select $q$; set x = 1$q$ ; select 1", "-"},
      {"set search_path = a, b", "search_path"},
      {"SET Search_Path TO 'a'", "search_path"},
      {"set session statement_timeout to 5", "statement_timeout"},
      {"/* app */ set app.tenant = '7'", "app.tenant"},
      {"set \"App\".tenant = '7'", "app.tenant"},
      {"set local search_path = a", "path"},
      {"set transaction isolation level serializable", "-"},
      {"set constraints all deferred", "-"},
      {"set search_path to default", "resets"},
      {"set time zone 'CET'", "timezone"},
      {"set schema 'x'", "search_path"},
      {"set role admin", "session_authorization role"},
      {"set session authorization joe", "session_authorization role"},
      {"set session characteristics as transaction read only",
       "default_transaction_isolation default_transaction_read_only default_transaction_deferrable"},
      {"reset all", "resets"},
      {"begin; set x = 1; commit", "x"},
      {"select set_config('search_path', '', false)", "search_path"},
      {"select pg_catalog.set_config ('Search_Path', concat(1, 2), false)", "search_path"},
      {"select set_config('request.jwt', $1, true), set_config('role', $2, true)", "path"},
      {"set local role clerk", "path"},
      {"set session.user_id = 1; set local.a = 1; set session transaction.b to 1",
       "session.user_id local.a transaction.b"},
      {"set role.a = 1; set schema.b = 1; set names.c = 1; set local local.d = 1", "role.a schema.b names.c"},
      {"set session session authorization joe", "session_authorization role"},
      {"set time zone local", "resets"},
      {"update pg_catalog.pg_settings set setting = 1", "settings"},
      {"select set_config/**/('a.b', '', false)", "a.b"},
      {"select pg_advisory_lock -- why\n (1)", "lock"},
      {"DO $$ BEGIN PERFORM PG_ADVISORY_LOCK(1); END $$", "settings temporary channel cursor lock prepared function"},
      {"select set_config($1, $2, false)", "settings"},
      {"select set_config('a.b', $1, $2)", "a.b"},
      {"update t set a = 1 where f(2)", "function"},
      {"select count(*), Lower(a)::varchar(3) from t where b in (1) and exists (select 1)", "-"},
      {"insert into s.t (a) values (now()) on conflict (a) do update set (a) = row(1)", "-"},
      {"select sum(a) filter (where b) over (order by (c)) from (values (1)) v(a)", "-"},
      {"with c(a) as (select 'f(1)') select pg_catalog.abs(a) from c", "-"},
      {"select distinct on (a) f(a) from t", "function"},
      {"select app.lower(a), U&\"\\0061bs\"(1)", "function"},
      {"select query_to_xml('select f()', true, true, '')", "function"},
      {"select E'\\'', f(1) --'", "function"},
      {"select E'a'\n'\\'', f(1) --'", "function"},
      {"call p()", "function"},
      {"select setseed(0.5)", "seed"},
      {"create temp table t (a int)", "temporary"},
      {"create local temporary view v as select 1", "temporary"},
      {"explain analyze create temp table t as select 1", "temporary"},
      {"select 1 into temp t", "temporary"},
      {"create table pg_temp.t (a int)", "temporary"},
      {"listen x", "channel"},
      {"unlisten *", "releases"},
      {"declare c cursor with hold for select 1", "cursor"},
      {"declare c cursor for select 1", "-"},
      {"select pg_advisory_lock(1)", "lock"},
      {"select pg_try_advisory_lock_shared(1)", "lock"},
      {"select pg_advisory_xact_lock(1)", "-"},
      {"select pg_advisory_unlock(1)", "releases"},
      {"SELECT pg_advisory_unlock_all();\nCLOSE ALL;\nUNLISTEN *;\nRESET ALL;", "resets releases"},
      {"prepare p as select 1", "prepared"},
      {"prepare transaction 'x'", "-"},
      {"deallocate p", "releases"},
      {"discard temp", "releases"},
      {"load 'auto_explain'", "library"},
      {"do $$ begin perform pg_advisory_lock(1); end $$", "settings temporary channel cursor lock prepared function"},
      {"select lastval()", "sequence"},
      {"select currval('a')", "sequence"},
      {"drop table t", "releases"},
      {"drop database x", "database"},
      {"alter database x rename to y", "database"},
      {"create database y template x", "database"},
      {"create table t (a int)", "-"},
      {"select 'a\\'; set x = 1 --'", "x"},
  };
  for (const Row& row : rows) EXPECT_EQ(shown(row.sql), row.leaves) << row.sql;
}

TEST(Traces, NameDatabases) {
  const auto named = [](std::string_view sql) { return traces_of(sql).databases; };
  using Names = std::vector<std::string>;
  EXPECT_EQ(named("drop database if exists Shop"), Names{"shop"});
  EXPECT_EQ(named("drop database \"Shop\" with (force)"), Names{"Shop"});
  EXPECT_EQ(named("alter database a rename to b"), (Names{"a", "b"}));
  EXPECT_EQ(named("create database a"), (Names{"a", "template1"}));
  EXPECT_EQ(named("create database a owner b template = c;"), (Names{"a", "c"}));
  EXPECT_EQ(named("create database a template c"), (Names{"a", "c"}));
}

TEST(Traces, SayWhichStatementIsDeallocated) {
  EXPECT_EQ(deallocated_name("DEALLOCATE _pg3_0"), "_pg3_0");
  EXPECT_EQ(deallocated_name("deallocate prepare \"A b\" ;"), "A b");
  EXPECT_EQ(deallocated_name("deallocate prepare"), "prepare");
  EXPECT_EQ(deallocated_name("DEALLOCATE ALL"), "");
  EXPECT_EQ(deallocated_name("deallocate a; select 1"), "");
  EXPECT_EQ(deallocated_name("select 1"), "");
}

// A text that is cut anywhere is read to its end and no further.
TEST(Traces, OfPartsOfTextsAreRead) {
  const std::string sql =
      "select E'a\\'b', \"q\"\"r\", $x$ $y$ $x$ /* a /* b */ c */ -- d\n; set \"a\".b = 1; select set_config('a', (1), "
      "false)";
  for (size_t size = 0; size <= sql.size(); ++size) {
    const std::string part = sql.substr(0, size);
    static_cast<void>(may_leave_traces(part));
    static_cast<void>(traces_of(part));
  }
}

}  // namespace
}  // namespace pgdba::pool
