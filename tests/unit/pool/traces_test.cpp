// What texts leave behind in a session, by their words.
#include "pool/sql/traces.h"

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

uint32_t kinds_of(std::string_view sql) {
  return traces_of(sql, false, sql::Quoting::standard).kinds;
}

TEST(Traces, TemporarySchemaCountsOnlyWhereItIsAName) {
  for (const char* sql :
       {"set search_path = 'pg_temp'", "set local search_path to public, pg_temp", "set schema 'pg_temp'",
        "select set_config('search_path', 'a, ' || 'PG_TEMP', true)", "select set_config($1, 'pg_temp', true)",
        "select 'pg_temp.t'::regclass", "select cast('\"pg_temp\".f' as pg_catalog.regproc)",
        "select regclass 'pg_temp.t'", "select ('pg_temp.' || a)::regclass from t", "select nextval('pg_temp.s')",
        "select pg_relation_size(lower('pg_temp.t'))", "select * from pg_temp_3.t", "select \"pg_temp\".f()",
        "alter table t set schema pg_temp", "update pg_settings set setting = 'pg_temp' where name = 'search_path'"}) {
    EXPECT_TRUE(may_leave_traces(sql)) << sql;
    EXPECT_NE(kinds_of(sql) & trace::temporary, 0U) << sql;
  }
  for (const char* sql :
       {"insert into notes values ('about pg_temp')", "insert into notes values (nextval('s'), 'pg_temp.t')",
        "select 't'::regclass, 'about pg_temp'", "select 't'::regclass; select 'pg_temp.t'",
        "select 1 from pg_namespace where nspname like 'pg_temp%'", "set application_name = 'pg_temp'",
        "select set_config('app.note', 'pg_temp', true)", "comment on table t is 'pg_temp'",
        "select pg_notify('c', 'pg_temp')", "select 1 as pg_temp", "update t set search_path = 'pg_temp'",
        "raise exception 'pg_temp is missing'"})
    EXPECT_EQ(kinds_of(sql) & trace::temporary, 0U) << sql;
}

TEST(Traces, NamesAndValuesAreNotCommands) {
  for (const char* sql :
       {"select execute, t.create, 1 as create, \"create\", insert, read write, local temp from t",
        "explain select execute, read write from t", "select 1 into temp where true", "select global temp into t",
        "select replace temp from t", "merge into temp t using u on true when matched then delete",
        "declare c cursor for with hold as (select 1) select * from hold", "update t set execute = 1",
        "update t set a = (select setting from pg_settings limit 1)", "load the van", "load := 1", "listen := 1",
        "grant usage, execute on all functions in schema s to r", "raise exception 'Load not found'"})
    EXPECT_EQ(kinds_of(sql), 0U) << sql;
  for (const char* sql :
       {R"(insert into notes values ('D:\'), ('park; load the van'))", R"(insert into notes values ('C:;D:\'))",
        R"(insert into notes values ('D:\'), ('; listen x; select f('))", "insert into temp table t"})
    EXPECT_EQ(kinds_of(sql), trace::draws) << sql;
  EXPECT_EQ(traces_of(R"(insert into notes values ('D:\'), ('park; load the van'))").kinds, trace::draws);
}

TEST(Traces, CommandsAreFoundAmongSimilarNames) {
  const std::pair<const char*, uint32_t> rows[] = {
      {"load %L", trace::library},
      {"load ", trace::library},
      {"load $$x$$", trace::library},
      {"explain (analyze) execute p(1)", trace::executes},
      {"create table t as execute p", trace::executes},
      {"explain analyze create table t as select 1", trace::creates},
      {"begin read write", trace::writable},
      {"select 1 into local temp values", trace::temporary},
      {"select 1 into temporary table t", trace::temporary},
      {"create or replace temp view v as select 1", trace::temporary},
      {"update only pg_settings set setting = 1", trace::settings},
      {"if exists (select 1) then create table t ()", trace::creates},
      {"for r in select 1 loop execute r.a", trace::executes},
      {"merge into t using u on true when not matched then insert default values", trace::draws}};
  for (const auto& [sql, kind] : rows) EXPECT_NE(kinds_of(sql) & kind, 0U) << sql;
}

TEST(Traces, MessagesAndCommentsOfDoBlocksAreNotCommands) {
  const uint32_t empty = kinds_of("do $$begin end$$");
  for (const char* body :
       {"raise notice 'load ''x''; reset all; create f(1), advisory, setseed(1)'",
        "if true then raise exception using message = format('load %s', 1), hint = 'execute f(1)'; end if",
        "-- load 'x'; perform f(1)\n /* execute pg_advisory_lock(1) */ null",
        "insert into t (reset, advisory) values ('load ''x''', 'f(1)')"}) {
    const Traces traces = traces_of(std::string("do $$begin ") + body + "; end$$");
    EXPECT_EQ(traces.kinds, empty) << body;
    EXPECT_TRUE(traces.functions.empty()) << body;
  }
  EXPECT_EQ(kinds_of("do $$begin execute 'select 1'; raise 'load %', 1; perform 'heavy load'; end$$"),
            empty | trace::creates);
}

TEST(Traces, CommandsOfDoBlocksAreFound) {
  const std::pair<const char*, uint32_t> rows[] = {{"load 'x'", trace::library},
                                                   {"if true then LOAD\n'x'; end if", trace::library},
                                                   {"execute 'load ''x'''", trace::library},
                                                   {"execute format('load %L', a)", trace::library},
                                                   {"a := 'load ' || quote_literal(b); execute a", trace::library},
                                                   {"perform run('select setseed(0)')", trace::seed},
                                                   {"raise notice '%', pg_try_advisory_lock (1)", trace::lock},
                                                   {"raise notice '%', run('select setseed(0)')", trace::seed},
                                                   {"do 'begin perform setseed(0); end'", trace::seed},
                                                   {"reset work_mem", trace::resets},
                                                   {"a := lastval()", trace::sequence},
                                                   {"create table t ()", trace::creates},
                                                   {"alter table t add a int", trace::creates},
                                                   {"execute a", trace::creates}};
  for (const auto& [body, kind] : rows)
    EXPECT_NE(kinds_of(std::string("do $$begin ") + body + "; end$$") & kind, 0U) << body;
  EXPECT_NE(kinds_of("do $$ # don't\n plpy.execute('select setseed(0)') $$ language plpython3u") & trace::seed, 0U);
  using Names = std::vector<std::string>;
  EXPECT_EQ(traces_of("do $$begin execute f (1); execute 'select g (1)'; end$$").functions, (Names{"f", "g"}));
  EXPECT_EQ(traces_of("do $$begin set app.x = 1; perform set_config('App.y', '2', false); end$$").guesses,
            (Names{"app.x", "app.y"}));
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
