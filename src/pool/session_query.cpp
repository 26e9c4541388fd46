#include "pool/session_query.h"

#include <algorithm>
#include <array>

#include "base/text.h"
#include "pool/traces.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

constexpr int64_t kDefinitionLifetime = 5'000'000;
constexpr size_t kMostFunctions = 4096, kMostParameters = 256;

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
constexpr std::string_view kAnyTemporarySchema =
    "(SELECT 't',NULL,NULL WHERE pg_catalog.pg_my_temp_schema() OPERATOR(pg_catalog.<>) 0)";

std::string value_of_setting(std::string_view name) {
  return hex_expression("pg_catalog.current_setting(" + std::string(name) + ",true)");
}

std::string values_list(const std::vector<std::string>& names) {
  std::string list;
  for (const std::string& name : names) list += (list.empty() ? "VALUES(" : ",(") + string_literal(name) + ')';
  return list;
}

// The custom parameters that these functions, and the functions that they call, mention.
std::string mentioned_parameters(const std::vector<std::string>& functions) {
  const std::string source =
      " FROM called,pg_catalog.pg_proc p,pg_catalog.regexp_matches(COALESCE(pg_catalog.pg_get_function_sqlbody(p.oid),"
      "p.prosrc) COLLATE pg_catalog.\"C\",";
  const std::string matches =
      ",'gi') m WHERE p.proname OPERATOR(pg_catalog.=) f AND p.oid OPERATOR(pg_catalog.>=) 16384";
  return "(WITH RECURSIVE called(f) AS (SELECT f::pg_catalog.name COLLATE pg_catalog.\"C\" FROM (" +
         values_list(functions) + ") v(f) UNION SELECT pg_catalog.lower(m[1])::pg_catalog.name" + source +
         R"re(E'(\\w+)"?\\s*\\(')re" + matches + ") SELECT DISTINCT 'g',m[1] COLLATE pg_catalog.\"default\"," +
         value_of_setting("m[1]") + source +
         R"re(E'(?:''|\\mset\\s+(?:session\\s+)?"?)([a-z_]\\w*(?:\\.[a-z_]\\w*)+)')re" + matches + ')';
}

// Languages 12 and 13 are "internal" and "c".
std::string stateless_among(const std::vector<std::string>& functions) {
  return "(SELECT 'f',f,NULL FROM (" + values_list(functions) +
         ") v(f) WHERE (SELECT pg_catalog.bool_and(prolang OPERATOR(pg_catalog.<=) 13 AND provolatile "
         "OPERATOR(pg_catalog.<>) 'v') FROM pg_catalog.pg_proc WHERE proname OPERATOR(pg_catalog.=) "
         "f::pg_catalog.name))";
}

}  // namespace

bool FunctionCatalog::are_stateless(const std::vector<std::string>& names, int64_t now) const {
  return !names.empty() && std::ranges::all_of(names, [&](const std::string& name) {
    const auto known = functions_.find(name);
    return known != functions_.end() && known->second.stateless && now < known->second.valid_until;
  });
}

std::vector<std::string> FunctionCatalog::unknown(const std::vector<std::string>& names, int64_t now) const {
  std::vector<std::string> missing;
  for (const std::string& name : names) {
    const auto known = functions_.find(name);
    if (is_plain(name) && (known == functions_.end() || now >= known->second.valid_until)) missing.push_back(name);
  }
  return missing;
}

void FunctionCatalog::learn(const std::string& name, bool stateless, int64_t now) {
  if (functions_.size() >= kMostFunctions) functions_.clear();
  functions_[name] = {stateless, now + kDefinitionLifetime};
}

void FunctionCatalog::learn_parameter(const std::string& name) {
  if (name.find('.') != std::string::npos && is_plain(name) && parameters_.size() < kMostParameters)
    parameters_.insert(name);
}

std::string SessionQuery::sql() const {
  std::string text;
  const auto add = [&](std::string_view part) { text.append(text.empty() ? "" : " UNION ALL ").append(part); };
  for (const std::string& name : request_.settings)
    add("SELECT 's'," + string_literal(name) + ',' + value_of_setting(string_literal(name)));
  if (!request_.guesses.empty())
    add("SELECT 'g',n," + value_of_setting("n") + " FROM (" + values_list(request_.guesses) + ") v(n)");
  if (!request_.functions.empty() && request_.catalogs) {
    add(mentioned_parameters(request_.functions));
    add(stateless_among(request_.functions));
  }
  // The list comes last and takes precedence: an extension's setting has a value even if the session has not set it.
  if ((request_.kinds & trace::settings) != 0) {
    add("SELECT 's',name,CASE WHEN source OPERATOR(pg_catalog.=) 'session' THEN " + value_of_setting("name") +
        " END FROM pg_catalog.pg_show_all_settings() WHERE source OPERATOR(pg_catalog.=) 'session' OR name "
        "OPERATOR(pg_catalog.~~) '%.%'");
  }
  for (const ObjectQuery& query : kObjectQueries) {
    if ((request_.kinds & query.kind) == 0) continue;
    add(query.kind == trace::temporary && !request_.catalogs ? kAnyTemporarySchema : query.sql);
  }
  return text;
}

void SessionQuery::read_row(std::string_view body) {
  const auto row = wire::parse_data_row(body);
  if (!row || row->size() != 3 || !(*row)[0] || (*row)[0]->size() != 1) {
    failed = true;
    return;
  }
  const char kind = (*row)[0]->front();
  const std::string_view name = (*row)[1].value_or("");
  switch (kind) {
    case 't': found |= trace::temporary; return;
    case 'n': found |= trace::channel; return;
    case 'c': found |= trace::cursor; return;
    case 'l': found |= trace::lock; return;
    case 'p': found |= trace::prepared; return;
    case 'f': stateless_functions.emplace(name); return;
    default: values.push_back({lower(name), std::nullopt, kind == 'g'});
  }
  if ((*row)[2]) values.back().value = decode_hex(*(*row)[2]);
}

}  // namespace pgdba::pool
