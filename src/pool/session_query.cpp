#include "pool/session_query.h"

#include <algorithm>
#include <array>
#include <utility>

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

std::string values_list(const std::vector<std::string>& names) {
  std::string list;
  for (const std::string& name : names) list += (list.empty() ? "VALUES(" : ",(") + string_literal(name) + ')';
  return list;
}

std::string definition_matches(std::string_view pattern) {
  return " FROM called,pg_catalog.pg_proc p,pg_catalog.regexp_matches(COALESCE(pg_catalog.pg_get_function_sqlbody("
         "p.oid),p.prosrc) COLLATE pg_catalog.\"C\"," +
         string_literal(pattern) +
         ",'gi') m WHERE p.proname OPERATOR(pg_catalog.=) f AND p.oid OPERATOR(pg_catalog.>=) 16384";
}

// These functions and those that they call.
std::string with_called(const std::vector<std::string>& functions) {
  return "WITH RECURSIVE called(caller,f) AS (SELECT f,f::pg_catalog.name COLLATE pg_catalog.\"C\" FROM (" +
         values_list(functions) + ") v(f) UNION SELECT caller,pg_catalog.lower(m[1])::pg_catalog.name" +
         definition_matches(R"re((\w+)"?\s*\()re") + ')';
}

// What their definitions mention: custom parameters ('g'), setseed() ('r'), LOAD ('d'), and lastval() or currval()
// ('v').
std::string mentions(const std::vector<std::string>& functions) {
  return '(' + with_called(functions) + " SELECT 'g',m[1] COLLATE pg_catalog.\"default\"," + value_of_setting("m[1]") +
         definition_matches(R"re((?:'|\mset\s+(?:session\s+)?"?)([a-z_]\w*(?:\.[a-z_]\w*)+))re") +
         " UNION SELECT CASE WHEN m[1] IS NOT NULL THEN 'r' WHEN m[2] IS NOT NULL THEN 'd' ELSE 'v' END,"
         "caller COLLATE pg_catalog.\"default\",NULL" +
         definition_matches(R"re(\m(?:(setseed)|lastval|currval)\s*\(|(?:^|;|\mbegin)\s*(load)\s+')re") + ')';
}

// Returns no rows.
std::string become_locally(const std::string& user) {
  return "SELECT WHERE CASE WHEN SESSION_USER OPERATOR(pg_catalog.<>) " + string_literal(user) +
         " THEN pg_catalog.set_config('session_authorization'," + string_literal(user) +
         ",true) IS NULL END;SET LOCAL ROLE NONE;";
}

// Languages 12 and 13 are "internal" and "c".
std::string stateless_among(const std::vector<std::string>& functions) {
  return "(SELECT 'f',f,NULL FROM (" + values_list(functions) +
         ") v(f) WHERE (SELECT pg_catalog.bool_and(prolang OPERATOR(pg_catalog.<=) 13 AND provolatile "
         "OPERATOR(pg_catalog.<>) 'v') FROM pg_catalog.pg_proc WHERE proname OPERATOR(pg_catalog.=) "
         "f::pg_catalog.name))";
}

}  // namespace

std::string session_effects_query(const std::vector<std::string>& functions) {
  const std::string command = R"re((?:^|[;'$]|\("|\m(?:begin|then|else|loop))(?:\s|--[^\n]*\n|/\*.*\*/)*)re";
  const auto exists = [](const std::string& pattern) { return "EXISTS(SELECT" + definition_matches(pattern) + ')'; };
  return '(' + with_called(functions) + " SELECT " +
         exists(R"re(advisory_lock|\mtemp(?:orary)?\s+(?:table|view|sequence)|pg_temp|\mwith\s+hold|)re"
                "dblink_connect|setseed|" +
                command + R"re((?:prepare|deallocate|load)\s)re") +
         ',' + exists("advisory_xact_lock") + ',' +
         exists("set_config|" + command + R"re((?:set(?!\s+(?:local|constraints)\M)|reset|(?:un)?listen)\s)re") + ") e";
}

bool FunctionCatalog::are_stateless(const std::vector<std::string>& names, int64_t now) const {
  return !names.empty() && std::ranges::all_of(names, [&](const std::string& name) {
    const auto known = functions_.find(name);
    return known != functions_.end() && known->second.facts.stateless && now < known->second.valid_until;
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

uint32_t FunctionCatalog::irreversible(const std::vector<std::string>& names, int64_t now) const {
  uint32_t kinds = 0;
  for (const std::string& name : names) {
    const auto known = functions_.find(name);
    if (known != functions_.end() && now < known->second.valid_until) kinds |= known->second.facts.irreversible;
  }
  return kinds;
}

bool FunctionCatalog::read_sequences(const std::vector<std::string>& names) const {
  return std::ranges::any_of(names, [&](const std::string& name) {
    const auto known = functions_.find(name);
    return known != functions_.end() && known->second.facts.reads_sequences;
  });
}

void FunctionCatalog::learn(const std::string& name, FunctionFacts facts, int64_t now) {
  if (functions_.size() >= kMostFunctions) functions_.clear();
  functions_[name] = {facts, now + kDefinitionLifetime};
}

void FunctionCatalog::learn_parameter(const std::string& name) {
  if (name.find('.') != std::string::npos && is_plain(name) && parameters_.size() < kMostParameters)
    parameters_.insert(name);
}

std::string SessionQuery::sql() const {
  std::string text;
  const auto add = [&](std::string_view part) { text.append(text.empty() ? "" : " UNION ALL ").append(part); };
  std::string before;
  for (const bool identity : {true, false}) {
    for (const std::string& name : request_.settings) {
      if (is_identity(name) == identity)
        add("SELECT 's'," + string_literal(name) + ',' + value_of_setting(string_literal(name)));
    }
    if (identity && !request_.superuser.empty())
      before = std::exchange(text, {}) + ';' + become_locally(request_.superuser);
  }
  if (!request_.guesses.empty())
    add("SELECT 'g',n," + value_of_setting("n") + " FROM (" + values_list(request_.guesses) + ") v(n)");
  if (!request_.functions.empty() && request_.catalogs) {
    add(mentions(request_.functions));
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
    if (request_.lists_objects && (query.kind == trace::channel || query.kind == trace::prepared))
      add(query.kind == trace::channel ? kAllChannels : kAllPrepared);
    else
      add(query.kind == trace::temporary && !request_.catalogs ? kAnyTemporarySchema : query.sql);
  }
  return before + text;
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
    case 'f': functions[std::string(name)].stateless = true; return;
    case 'v': functions[std::string(name)].reads_sequences = true; return;
    case 'r':
    case 'd': found |= functions[std::string(name)].irreversible |= kind == 'r' ? trace::seed : trace::library; return;
    default: values.push_back({lower(name), std::nullopt, kind == 'g'});
  }
  if ((*row)[2]) values.back().value = decode_hex(*(*row)[2]);
}

}  // namespace pgdba::pool
