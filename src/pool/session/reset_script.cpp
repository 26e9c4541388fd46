#include "pool/session/reset_script.h"

#include <algorithm>

#include "base/sql_lexer.h"
#include "wire/pg_build.h"

namespace pgdba::pool {

namespace {

// DISCARD ALL without DEALLOCATE ALL. The settings come first, because they can affect the other statements.
std::vector<std::string_view> reset_statements(ResetOptions options) {
  std::vector<std::string_view> all{"RESET ALL", "SET SESSION AUTHORIZATION DEFAULT"};
  if (options.default_role) all.emplace_back("RESET ROLE");
  if (options.avoids_jit) all.emplace_back("SET LOCAL jit_expressions=off");
  all.insert(all.end(), {"CLOSE ALL", "UNLISTEN *", "SELECT pg_catalog.pg_advisory_unlock_all()", "DISCARD TEMP"});
  if (options.sequences) all.emplace_back("DISCARD SEQUENCES");
  if (options.plans) all.emplace_back("DISCARD PLANS");
  return all;
}

}  // namespace

std::string reset_query(ResetOptions options) {
  constexpr std::string_view kNoTimeout = "SET LOCAL statement_timeout=0;";
  std::string sql = std::string(kReadCommitted).append(kNoTimeout);
  for (const std::string_view statement : reset_statements(options))
    sql.append(statement).append(";").append(statement == "RESET ALL" ? kNoTimeout : "");
  return sql;
}

void ResetPipeline::build(const Parameters& from, const Parameters& to, ResetOptions options,
                          std::string_view settings) {
  from_ = from;
  to_ = to;
  options_ = options;
  reusable_ = true;
  messages_.clear();
  statements_ = settings_ = 0;
  append("BEGIN ISOLATION LEVEL READ COMMITTED");
  for (const std::string_view statement : reset_statements(options)) append(statement);
  sql::Lexer lexer(settings);
  for (size_t begin = 0; lexer.remaining() != 0;) {
    if (!lexer.next().is(';')) continue;
    const size_t end = settings.size() - lexer.remaining();
    append(settings.substr(begin, end - 1 - begin));
    ++settings_;
    begin = end;
  }
  append("COMMIT");
}

// Settings can have any number of values, so only the first short ones are prepared.
void ResetPipeline::append(std::string_view sql) {
  constexpr size_t kMostPrepared = 48, kLongestPrepared = 200;
  const auto index = static_cast<size_t>(std::ranges::find(prepared_, sql) - prepared_.begin());
  const bool named = index < kMostPrepared && sql.size() <= kLongestPrepared;
  const std::string name = named ? "PGDBA_reset_" + std::to_string(index) : std::string();
  if (named && index == prepared_.size()) {
    prepared_.emplace_back(sql);
    reusable_ = false;
    wire::append_close(messages_, 'S', name);
    wire::append_parse(messages_, name, sql, {});
  } else if (!named) {
    wire::append_parse(messages_, name, sql, {});
  }
  wire::append_bind(messages_, "", name, {});
  wire::append_execute(messages_, "");
  ++statements_;
}

void ResetPipeline::forget_statements() {
  prepared_.clear();
  reusable_ = false;
}

}  // namespace pgdba::pool
