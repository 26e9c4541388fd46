#include "pool/session/session_query.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <span>
#include <utility>

#include "base/text.h"
#include "pool/sql/traces.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

// Without jit_expressions nothing is compiled, and few sessions set it.
constexpr std::array<std::pair<std::string_view, std::string_view>, 3> kOverrides{
    {{"statement_timeout", "0"}, {"jit_expressions", "off"}, {"transaction_timeout", "0"}}};

// Each row has a letter for its kind, the name of a setting and its value.
struct ObjectQuery {
  uint32_t kind;
  std::string_view sql;
};
constexpr std::array<ObjectQuery, 5> kObjectQueries{{
    {trace::temporary,
     "(SELECT 't',NULL,NULL FROM pg_catalog.pg_depend WHERE refclassid OPERATOR(pg_catalog.=) 2615 AND "
     "refobjid OPERATOR(pg_catalog.=) pg_catalog.pg_my_temp_schema() LIMIT 1)"},
    {trace::channel, "(SELECT 'n',NULL,NULL FROM pg_catalog.pg_listening_channels() LIMIT 1)"},
    {trace::cursor, "(SELECT 'c',NULL,NULL FROM pg_catalog.pg_cursor() WHERE is_holdable LIMIT 1)"},
    {trace::lock,
     "(SELECT 'l',NULL,NULL FROM pg_catalog.pg_lock_status() WHERE locktype OPERATOR(pg_catalog.=) 'advisory' AND "
     "pid OPERATOR(pg_catalog.=) pg_catalog.pg_backend_pid() LIMIT 1)"},
    {trace::prepared,
     "(SELECT 'p',NULL,NULL FROM pg_catalog.pg_prepared_statement() WHERE NOT pg_catalog.starts_with(name,'PGDBA_') "
     "LIMIT 1)"},
}};
constexpr std::string_view kAllChannels = "(SELECT 'n',c,NULL FROM pg_catalog.pg_listening_channels() c)";
// The rows of internal queries have a size limit.
constexpr std::string_view kAllPrepared =
    "(SELECT 'p',name,CASE WHEN from_sql AND pg_catalog.length(statement) OPERATOR(pg_catalog.<) 16000 THEN statement "
    "END FROM pg_catalog.pg_prepared_statement() WHERE NOT pg_catalog.starts_with(name,'PGDBA_'))";
constexpr std::string_view kAnyTemporarySchema =
    "(SELECT 't',NULL,NULL WHERE pg_catalog.pg_my_temp_schema() OPERATOR(pg_catalog.<>) 0)";

std::string value_of_setting(std::string_view name) {
  return hex_expression("pg_catalog.current_setting(" + std::string(name) + ",true)");
}

// PostgreSQL needs quadratic time and memory for a UNION ALL with one part for each name.
std::string read_by_name(char kind, const std::vector<std::string>& names) {
  std::string list;
  for (const std::string& name : names) list += (list.empty() ? "(" : ",(") + string_literal(name) + ')';
  return fmt::format("SELECT '{}',n,{} FROM (VALUES{}) v(n)", kind, value_of_setting("n"), list);
}

// Returns no rows.
std::string become_locally(const std::string& user) {
  return "SELECT WHERE CASE WHEN SESSION_USER OPERATOR(pg_catalog.<>) " + string_literal(user) +
         " THEN pg_catalog.set_config('session_authorization'," + string_literal(user) +
         ",true) IS NULL END;SET LOCAL ROLE NONE;";
}

// Each setting gives two rows with one column: its value and its default.
std::string override_settings(bool transaction_timeout) {
  std::string sql(kReadCommitted);
  for (const auto& [name, value] : std::span(kOverrides).first(transaction_timeout ? 3 : 2))
    sql += fmt::format("SHOW {0};SET LOCAL {0} TO DEFAULT;SHOW {0};SET LOCAL {0}={1};", name, value);
  return sql;
}

}  // namespace

bool affects_plans(std::string_view name) {
  return name.starts_with("jit_") || name.starts_with("enable_") || name.ends_with("_cost");
}

void CustomParameters::learn(const std::string& name) {
  if (name.find('.') != std::string::npos && is_plain(name) && names_.size() < kMost) names_.insert(name);
}

std::string SessionQuery::sql() const {
  std::string text;
  const auto add = [&](std::string_view part) { text.append(text.empty() ? "" : " UNION ALL ").append(part); };
  std::string before;
  for (const bool identity : {true, false}) {
    std::vector<std::string> names = request_.settings;
    std::erase_if(names, [&](const std::string& name) { return is_identity(name) != identity; });
    if (!names.empty()) add(read_by_name('s', names));
    if (identity && !request_.superuser.empty())
      before = std::exchange(text, {}) + ';' + become_locally(request_.superuser);
  }
  if (!request_.guesses.empty()) add(read_by_name('g', request_.guesses));
  // The list comes last and takes precedence: an extension's setting has a value even if the session has not set it.
  if ((request_.kinds & trace::settings) != 0) {
    add("SELECT 's',name,CASE WHEN source OPERATOR(pg_catalog.=) 'session' THEN " + value_of_setting("name") +
        " END FROM pg_catalog.pg_show_all_settings() WHERE source OPERATOR(pg_catalog.=) 'session' OR name "
        "OPERATOR(pg_catalog.~~) '%.%'");
  }
  for (const ObjectQuery& query : kObjectQueries) {
    if ((request_.kinds & query.kind) == 0) continue;
    if (request_.lists_objects && (query.kind == trace::channel || query.kind == trace::prepared))
      add(query.kind == trace::channel ? kAllChannels : kAllPrepared);
    else
      add(query.kind == trace::temporary && !request_.catalogs ? kAnyTemporarySchema : query.sql);
  }
  return (request_.overrides ? override_settings(request_.transaction_timeout) : "") + before + text;
}

void SessionQuery::read_error(std::string_view sqlstate) {
  failed = true;
  error_state = sqlstate;
}

std::vector<SessionQuery::Overridden> SessionQuery::overridden() const {
  std::vector<Overridden> all;
  for (size_t i = 0; i < kOverrides.size() && 2 * i + 1 < shown_.size(); ++i)
    all.push_back({std::string(kOverrides[i].first), shown_[2 * i], shown_[2 * i + 1]});
  return all;
}

void SessionQuery::read_row(std::string_view body) {
  const auto row = wire::parse_data_row(body);
  if (row && row->size() == 1 && request_.overrides) {
    shown_.emplace_back((*row)[0].value_or(""));
    return;
  }
  if (!row || row->size() != 3 || !(*row)[0] || (*row)[0]->size() != 1) {
    failed = true;
    return;
  }
  const char kind = (*row)[0]->front();
  const std::string_view name = (*row)[1].value_or("");
  switch (kind) {
    case 't': found |= trace::temporary; return;
    case 'n':
      found |= trace::channel;
      channels.emplace_back(name);
      return;
    case 'c': found |= trace::cursor; return;
    case 'l': found |= trace::lock; return;
    case 'p':
      found |= trace::prepared;
      prepared.emplace(name, (*row)[2].value_or(""));
      return;
    default: values.push_back({lower(name), std::nullopt, kind == 'g'});
  }
  if ((*row)[2]) values.back().value = decode_hex(*(*row)[2]);
}

}  // namespace pgdba::pool
