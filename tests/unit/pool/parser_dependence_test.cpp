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
    EXPECT_EQ(parsing_kinds(name), trace::parsing) << name;
  for (const char* name : {"'timezone'::text", "lower('DateStyle')"})
    EXPECT_EQ(parsing_kinds(name), trace::parsing) << name;
}

TEST(ParserDependence, EveryBlockCanChangeOne) {
  EXPECT_EQ(traces_of("do $$begin perform f(); end$$").kinds & trace::parsing, trace::parsing);
}

}  // namespace
}  // namespace pgdba::pool
