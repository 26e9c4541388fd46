// The calls that the scanner finds, compared with those in the raw parse tree of PostgreSQL's parser (libpg_query).
#include <gtest/gtest.h>
#include <pg_query.h>

#include <fstream>
#include <optional>
#include <set>

#include "pool/sql/builtin_functions.h"
#include "pool/sql/traces.h"
#include "unit/pool/sql_samples.h"

namespace pgdba::pool {
namespace {

using NameSet = std::set<std::string>;

// The keywords are the members of the enum Token from ABORT_P to ZONE.
std::vector<std::string> parser_keywords() {
  std::vector<std::string> keywords;
  std::ifstream file(PG_QUERY_PROTO);
  for (std::string word; file >> word && (keywords.empty() || keywords.back() != "zone");) {
    if ((keywords.empty() && word != "ABORT_P") || !sql::is_letter(word[0])) continue;
    keywords.push_back(lower(word.ends_with("_P") ? word.substr(0, word.size() - 2) : word));
  }
  return keywords;
}

// The names in the samples that are functions of pg_catalog, in PostgreSQL 18 at the latest.
const NameSet kBuiltinSampleNames = {
    "bit",     "char",      "count",        "current_schema", "current_user", "extract",     "family",
    "format",  "interval",  "json_object",  "left",           "like",         "lower",       "mode",
    "name",    "normalize", "numeric",      "overlaps",       "overlay",      "position",    "repeat",
    "replace", "right",     "session_user", "strip",          "substring",    "system_user", "text",
    "time",    "timestamp", "varchar",      "version",        "xml",          "xmlexists"};

// `list` begins with an array of String nodes.
std::vector<std::string> qualified_name(std::string_view list) {
  constexpr std::string_view kStart = R"({"String":{"sval":")";
  std::vector<std::string> parts;
  while (list.substr(1).starts_with(kStart)) {
    size_t at = 1 + kStart.size();
    for (parts.emplace_back(); list[at] != '"'; ++at) parts.back() += list[list[at] == '\\' ? ++at : at];
    list.remove_prefix(at + 3);
  }
  return parts;
}

// The called functions that are not built in; nothing if the text is not valid.
std::optional<NameSet> parsed_calls(const std::string& sql) {
  const PgQueryParseResult result = pg_query_parse(sql.c_str());
  const bool valid = result.error == nullptr;
  const std::string tree = valid ? result.parse_tree : "";
  pg_query_free_parse_result(result);
  if (!valid) return std::nullopt;
  NameSet calls;
  for (const std::string_view key : {R"("funcname":)", R"("method":)"}) {
    for (size_t at = tree.find(key); at != std::string::npos; at = tree.find(key, at + 1)) {
      const std::vector<std::string> parts = qualified_name(std::string_view(tree).substr(at + key.size()));
      const std::string& name = parts.at(parts.size() - 1);
      const bool builtin =
          kBuiltinSampleNames.contains(name) || (key == R"("method":)" && (name == "system" || name == "bernoulli"));
      if (parts.size() == 1 ? !builtin : parts[0] != "pg_catalog") calls.insert(name);
    }
  }
  return calls;
}

NameSet scanned_calls(std::string_view sql, sql::Quoting quoting = sql::Quoting::standard) {
  const Traces traces = traces_of(sql, false, quoting);
  return {traces.functions.begin(), traces.functions.end()};
}

enum class FalseCalls : uint8_t { forbidden, allowed };

// Returns whether the text is valid.
bool compare_with_parser(const std::string& sql, FalseCalls false_calls,
                         sql::Quoting quoting = sql::Quoting::standard) {
  const std::optional<NameSet> expected = parsed_calls(sql);
  if (!expected) return false;
  const NameSet found = scanned_calls(sql, quoting);
  if (false_calls == FalseCalls::forbidden) {
    EXPECT_EQ(found, *expected) << sql;
  } else {
    EXPECT_TRUE(std::ranges::includes(found, *expected) || found.size() == Traces::kMostFunctions)
        << "missed a call: " << sql;
  }
  EXPECT_TRUE(expected->empty() || may_leave_traces(sql)) << "rejected by the filter: " << sql;
  return true;
}

// `keyword` replaces the token at `place`; the other names are distinct.
std::string instantiate(const std::vector<std::string>& tokens, size_t place, const std::string& keyword) {
  std::string sql;
  for (size_t at = 0; at < tokens.size(); ++at) {
    sql += at == place ? keyword : tokens[at] == "N" || tokens[at] == "F" ? "n" + std::to_string(at) : tokens[at];
    sql += ' ';
  }
  return sql;
}

std::vector<std::string> keywords_known_to_scanner() {
  std::vector<std::string> keywords = parser_keywords();
  const NameSet more = {"at",     "conflict", "copy",    "cube",     "day",        "explain",
                        "insert", "merge",    "natural", "operator", "ordinality", "recursive",
                        "rollup", "second",   "system",  "time",     "update",     "without"};
  std::erase_if(keywords, [&](const std::string& word) {
    return (classify_word(word) & (word_class::any_prefix | word_class::infix | word_class::clause)) == 0 &&
           !more.contains(word);
  });
  return keywords;
}

TEST(CallFinder, AgreesWithParserOnEveryRule) {
  for (const auto& tokens : sql_samples::grammar_examples()) {
    const std::string sql = instantiate(tokens, tokens.size(), "");
    EXPECT_TRUE(compare_with_parser(sql, FalseCalls::forbidden)) << "not valid: " << sql;
  }
}

TEST(CallFinder, AgreesWithParserOnEveryKeywordBeforeParenthesis) {
  const std::vector<std::string> keywords = parser_keywords();
  ASSERT_GT(keywords.size(), 400U);
  NameSet contexts;
  size_t valid = 0;
  for (const auto& tokens : sql_samples::grammar_examples()) {
    for (size_t at = 1; at + 1 < tokens.size(); ++at) {
      if (tokens[at + 1] != "(" || (tokens[at] != "N" && tokens[at] != "F")) continue;
      if (!contexts.insert(tokens[at > 1 ? at - 2 : 0] + ' ' + tokens[at - 1] + ' ' + tokens[at]).second) continue;
      for (const std::string& keyword : keywords)
        valid += compare_with_parser(instantiate(tokens, at, keyword), FalseCalls::forbidden) ? 1U : 0U;
      ASSERT_FALSE(HasFailure());
    }
  }
  EXPECT_GT(valid, 30000U);
}

TEST(CallFinder, FindsCallsWhenKeywordsAreOtherNames) {
  const std::vector<std::string> keywords = keywords_known_to_scanner();
  for (const auto& tokens : sql_samples::grammar_examples()) {
    for (size_t at = 0; at < tokens.size(); ++at) {
      if (tokens[at] != "N" && tokens[at] != "F") continue;
      for (const std::string& keyword : keywords)
        compare_with_parser(instantiate(tokens, at, keyword), FalseCalls::allowed);
      ASSERT_FALSE(HasFailure());
    }
  }
}

TEST(CallFinder, FindsQuotedAndQualifiedKeywords) {
  for (const std::string& keyword : parser_keywords()) {
    EXPECT_TRUE(compare_with_parser("select \"" + keyword + "\"(1)", FalseCalls::forbidden));
    EXPECT_TRUE(compare_with_parser("select s." + keyword + "(1)", FalseCalls::forbidden));
  }
}

TEST(CallFinder, AgreesWithParserOnGeneratedStatements) {
  sql_samples::Generator generator(1, {});
  size_t valid = 0;
  for (int count = 0; count < 5000 && !HasFailure(); ++count)
    valid += compare_with_parser(generator.statement(), FalseCalls::forbidden) ? 1U : 0U;
  EXPECT_GT(valid, 4000U);
}

TEST(CallFinder, FindsCallsInGeneratedStatementsWithKeywordsAsNames) {
  sql_samples::Generator generator(2, keywords_known_to_scanner());
  size_t valid = 0;
  for (int count = 0; count < 10000 && !HasFailure(); ++count)
    valid += compare_with_parser(generator.statement(), FalseCalls::allowed,
                                 count % 2 == 0 ? sql::Quoting::standard : sql::Quoting::unknown)
                 ? 1U
                 : 0U;
  EXPECT_GT(valid, 3000U);
}

TEST(CallFinder, FindsCallsAtAnyDepthAndTruncatesNames) {
  for (size_t depth = 40; depth < 60; ++depth) {
    EXPECT_TRUE(compare_with_parser("select " + std::string(depth, '(') +
                                        "select distinct on (a) f(1) group by (1, cube(1))" + std::string(depth, ')') +
                                        ", g(1)",
                                    FalseCalls::allowed));
  }
  EXPECT_TRUE(compare_with_parser("select " + std::string(70, 'f') + "(1)", FalseCalls::forbidden));
}

// Each text is checked with a call and with a parenthesized constant in place of @.
void expect_only_marked_call(const std::string& text) {
  const size_t at = text.find('@');
  EXPECT_EQ(scanned_calls(std::string(text).replace(at, 1, "f(1)")), NameSet{"f"}) << text;
  EXPECT_EQ(scanned_calls(std::string(text).replace(at, 1, "(1)")), NameSet{}) << text;
}

TEST(CallFinder, ReadsSyntaxOfNewerReleases) {
  for (
      const std::string text :
      {"select json_object('a' value @, 'b': 2 absent on null with unique keys returning vector(3))",
       "select json_object('a': @)",
       "select json_objectagg(k value @) filter (where true), json_arrayagg(a order by (b) returning jsonb)",
       "select json_array(select @), json(a), json_scalar(1), json_serialize(a returning varchar(9))",
       "select json_value(a, '$' passing @ as x returning numeric(3) default (1) on empty)",
       "select json_query(a, '$' with conditional wrapper default @ on error), json_exists(a, '$')",
       "select * from json_table(@, '$' as p columns (a vector(3) path '$', nested path '$' columns (b int))) j (a, b)",
       "select * from t join u on a is json with unique keys, unnest(@) as (a int)",
       "select a at local, any_value(@), uuidv7()",
       "merge into t using u on true when not matched by target then insert (a) values (1) returning merge_action(), @",
       "update t set a = 1 returning with (old as o) @", "select 1_000 + 0x1f + @"}) {
    expect_only_marked_call(text);
    EXPECT_TRUE(may_leave_traces(std::string(text).replace(text.find('@'), 1, "f(1)"))) << text;
  }
}

TEST(CallFinder, FindsCallAfterNumberWithoutSpace) {
  EXPECT_EQ(scanned_calls("select 1from f(1)"), NameSet{"f"});  // valid up to PostgreSQL 14
  EXPECT_TRUE(may_leave_traces("select 1from f(1)"));
}

TEST(CallFinder, ReadsPlpgsqlStatements) {
  for (const std::string text : {"perform @",
                                 "x := @",
                                 "x = @",
                                 "x[@] := 1",
                                 "copy := a is distinct from @",
                                 "if @",
                                 "if not @ then null",
                                 "elsif @",
                                 "if a then return @",
                                 "else perform @",
                                 "return @",
                                 "return next @",
                                 "return query select @",
                                 "return query execute @",
                                 "while @ loop null",
                                 "for i in 1..@ loop null",
                                 "for i in reverse @..abs(1) loop null",
                                 "for i in 1..2 by @ loop null",
                                 "foreach a in array @ loop null",
                                 "for r in select 1 group by a loop raise notice '%', @",
                                 "exit l when @",
                                 "case @ when 1",
                                 "assert @",
                                 "raise exception 'g(1)' using hint = @",
                                 "open c for execute 'g(1)' using @",
                                 "fetch absolute @ from c",
                                 "x vector(3) default @",
                                 "execute a || @"})
    expect_only_marked_call(text);
  for (const char* text : {"call f()", "<<l>> while f() loop null", "f(1)", "select into a f(1)",
                           "select into strict a.b, c f(1)", "select into $1 f(1)", "move f(1) from c"})
    EXPECT_EQ(scanned_calls(text), NameSet{"f"}) << text;
}

TEST(CallFinder, FilterRejectsCommonStatementsWithoutCalls) {
  for (const char* sql :
       {"select count(*), json_agg(a) from t join (select 1) u (a) on (true) where a in (1)",
        R"(INSERT INTO "s"."t" ("a") VALUES ($1))", "insert into s.t (a) values ('f(1)')",
        "select sum(a) filter (where b) over (order by (c)) from t", "select now() at time zone ('UTC')",
        "with a (x) as materialized (select 1) select a::vector(3)",
        "select * from unnest(array[1]) with ordinality u (x, i)", "select 1 group by grouping sets ((a), ())"})
    EXPECT_FALSE(may_leave_traces(sql)) << sql;
}

}  // namespace
}  // namespace pgdba::pool
