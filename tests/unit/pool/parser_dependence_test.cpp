#include "pool/sql/parser_dependence.h"

#include <gtest/gtest.h>

#include <string>

#include "pool/sql/traces.h"

namespace pgdba::pool {
namespace {

uint32_t parsing_kinds(const std::string& name) {
  return traces_of("select set_config(" + name + ", $2, true) from t").kinds & trace::parsing;
}

TEST(ParserDependence, ABoundOrCustomNameChangesNoParserSetting) {
  for (const char* name : {"$1", "$1::text", "($1)::text", "cast($1 as text)", "$1::varchar", "'app.' || $1",
                           "'app.'::text || k", "concat('app.', $1::text)", "format('app.%s', k)"})
    EXPECT_EQ(parsing_kinds(name), 0U) << name;
}

TEST(ParserDependence, AnyOtherComputedNameCanChangeOne) {
  for (const char* name : {"k", "text", "el->>0", "$1 || 'zone'", "($1)::json->>0", "'time' || $1", "$1::varchar(8)",
                           "concat('time', 'zone')", "format('%s', k, '.')", "format('%2$s%.', k)",
                           "replace('app.x', 'app.x', k)", "lower($1)", "\"$1\""})
    EXPECT_EQ(parsing_kinds(name), trace::lexer) << name;
  for (const char* name : {"'timezone'::text", "lower('DateStyle')"})
    EXPECT_EQ(parsing_kinds(name), trace::parsing) << name;
}

TEST(ParserDependence, ABlockChangesOneOnlyByACommandOrACall) {
  const auto kinds = [](const std::string& body) {
    return traces_of("do $$begin " + body + "; end$$").kinds & trace::parsing;
  };
  for (const char* body :
       {"set local time zone 'CET'", "null; set DateStyle = 'DMY'", "if x then set xml option document",
        "perform pg_catalog.set_config('TimeZone', 'CET', true)",
        "perform set_config(cast('timezone' as text), a, true)", "execute format('set local time zone %L', a)",
        "execute 'select set_config(''timezone'', $1, true)' using a",
        "do 'begin execute ''set local datestyle = dmy''; end'", "perform run('set local timezone = 0')"})
    EXPECT_EQ(kinds(body), trace::parser) << body;
  for (const char* body : {"perform timezone('utc', now())", "update t set timezone = 'CET'", "set local role x",
                           "perform current_setting('TimeZone')", "execute 'update t set timezone = $1' using a"})
    EXPECT_EQ(kinds(body), 0U) << body;
}

TEST(ParserDependence, ABodyDependsOnSettingsThroughItsConstants) {
  for (const char* body : {"select '01/02/2020'::date", "select $$-1 2:03$$::interval", "return 'Today';",
                           "select 'to'\n'day'::date", "select '[now,)'::tstzrange", "select '{a,Null}'::text[]",
                           "select x = (null)", "select (null) = x", "select 'a'::xml", "select 'a\\b'"})
    EXPECT_TRUE(body_depends_on_settings(body)) << body;
  for (const char* body : {"begin return $1 + 1; end", "select nullif(current_setting('jwt.claims.id', true), '')",
                           "begin x := null; if y is null then raise 'unknown'; end if; return now(); end"})
    EXPECT_FALSE(body_depends_on_settings(body)) << body;
}

}  // namespace
}  // namespace pgdba::pool
