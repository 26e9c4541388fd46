#include "pool/pools/login_query.h"

#include <algorithm>
#include <charconv>
#include <set>
#include <utility>

#include "base/text.h"
#include "base/units.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

enum LoginColumn : uint8_t {
  role_oid,
  role_can_login,
  role_is_superuser,
  role_limit,
  database_is_open,
  database_limit,
  role_can_connect,
  setting_functions,
  default_settings,
  login_columns
};

// set_config(), pg_show_all_settings() and current_setting(), for every role that a client may switch to.
constexpr std::string_view kSettingFunctions =
    "pg_catalog.has_function_privilege('public',2078::pg_catalog.oid,'execute') AND "
    "pg_catalog.has_function_privilege('public',2084::pg_catalog.oid,'execute') AND "
    "pg_catalog.has_function_privilege('public',3294::pg_catalog.oid,'execute')";

// A default role takes effect only for its members, so with one the memberships count too.
constexpr std::string_view kDefaults =
    "pg_catalog.concat(s,CASE WHEN s::pg_catalog.text OPERATOR(pg_catalog.~~*) '%role=%' THEN ARRAY(SELECT g.oid FROM "
    "pg_catalog.pg_roles g WHERE pg_catalog.pg_has_role(r.oid,g.oid,'member') ORDER BY 1) END)";

enum ConnectionsColumn : uint8_t {
  most_slots,
  superuser_slots,
  reserved_slots,
  own_pid,
  backends,
  connections_columns
};
constexpr std::string_view kConnections =
    ";SELECT pg_catalog.current_setting('max_connections',true),"
    "pg_catalog.current_setting('superuser_reserved_connections',true),"
    "pg_catalog.current_setting('reserved_connections',true),pg_catalog.pg_backend_pid(),"
    "pg_catalog.sum(pg_catalog.pg_stat_get_db_numbackends(oid)) FROM pg_catalog.pg_database";

}  // namespace

void KnownDefaults::note(const std::string& fingerprint, int64_t now) {
  if (fingerprint != fingerprint_) since_ = now;
  fingerprint_ = fingerprint;
  read_at_ = now;
}

bool KnownDefaults::confirm(const std::string& fingerprint, int64_t opened_at, int64_t now) {
  // The hosts of one entry can differ permanently.
  constexpr int kMostChanges = 3;
  // Most roles have no defaults, and their first connection is not opened twice.
  if (fingerprint_.empty() && fingerprint.ends_with(' ')) fingerprint_ = fingerprint;
  const bool same = fingerprint == fingerprint_;
  changes_ = same ? 0 : std::min(changes_, kMostChanges) + 1;
  note(fingerprint, now);
  return (same && since_ <= opened_at) || changes_ > kMostChanges;
}

std::string LoginStatement::run(const std::string& select) {
  constexpr uint32_t kFrequent = 16;
  if (runs_ < kFrequent && ++runs_ < kFrequent) return select;
  const bool prepares = !std::exchange(prepared_, true);
  const std::string name = "\"PGDBA_login_" + std::to_string(prepares ? ++generation_ : generation_) + '"';
  return (prepares ? "PREPARE " + name + " AS " + select : "") + "EXECUTE " + name + ';';
}

std::string LoginQuery::sql(LoginStatement* statement) const {
  const std::string user = string_literal(user_) + "::pg_catalog.name";
  if (access_ == CatalogAccess::none) return "SELECT 1,true,false,-1,true,-1,true,false,NULL;";
  if (access_ == CatalogAccess::functions) {
    return "SELECT 1,true,false,-1,true,-1,pg_catalog.has_database_privilege(" + user +
           ",pg_catalog.current_database()::pg_catalog.text,'connect')," + std::string(kSettingFunctions) + ",NULL;";
  }
  const std::string select =
      "SELECT r.oid,r.rolcanlogin,r.rolsuper,r.rolconnlimit,d.datallowconn,d.datconnlimit,"
      "pg_catalog.has_database_privilege(r.oid,d.oid,'connect')," +
      std::string(kSettingFunctions) + ',' + hex_expression(std::string(kDefaults)) +
      " FROM pg_catalog.pg_database d LEFT JOIN pg_catalog.pg_roles r ON r.rolname OPERATOR(pg_catalog.=) " + user +
      " LEFT JOIN pg_catalog.pg_db_role_setting s ON s.setrole OPERATOR(pg_catalog.=) ANY(ARRAY[0,r.oid]) AND "
      "s.setdatabase OPERATOR(pg_catalog.=) ANY(ARRAY[0,d.oid]) "
      "WHERE d.datname OPERATOR(pg_catalog.=) pg_catalog.current_database();";
  return "SET LOCAL statement_timeout=0;SET LOCAL jit=off;"
         "SET LOCAL idle_in_transaction_session_timeout TO DEFAULT;SHOW idle_in_transaction_session_timeout;" +
         (statement != nullptr ? statement->run(select) : select);
}

std::string LoginQuery::start_sql() const {
  std::string text = "SHOW role;";
  for (const std::string_view name : kParserSettings) text.append("SHOW ").append(name).append(";");
  if (access_ == CatalogAccess::none) return text;
  // These come last, because they fail without the privilege to call the functions.
  text +=
      "SELECT pg_catalog.current_setting('pgdba.transaction_recovery',true),pg_catalog.current_setting("
      "'pgdba.restore_listen',true),pg_catalog.current_setting('client_connection_check_interval',true);"
      "SELECT pg_catalog.current_setting('pgdba.route_reads',true),"
      "pg_catalog.current_setting('pgdba.max_staleness',true),pg_catalog.current_setting('synchronous_commit',true),"
      "pg_catalog.current_setting('default_transaction_isolation',true)";
  return access_ == CatalogAccess::tables ? text.append(kConnections) : text;
}

// read_row() tells the statements apart by their numbers of columns.
std::string LoginQuery::text_search_config_sql() const {
  if (access_ != CatalogAccess::tables) return {};
  return "SELECT NULL," + hex_expression("pg_catalog.current_setting('default_text_search_config',true)") + ';';
}

void LoginQuery::read_row(std::string_view body) {
  const auto row = wire::parse_data_row(body);
  if (!row) return;
  if (row->size() == 1 && !rows_.empty()) shown_.emplace_back((*row)[0].value_or(""));
  if (row->size() == 1 && rows_.empty() && access_ == CatalogAccess::tables) idle_timeout = (*row)[0].value_or("");
  if (row->size() == 2) text_search_config = decode_hex((*row)[1].value_or(""));
  if (row->size() == 3) {
    for (const wire::Value& value : *row) defaults_.emplace_back(value.value_or(""));
  }
  if (row->size() == 4) {
    const auto text = [&](size_t column) { return std::string((*row)[column].value_or("")); };
    reads_ = {text(0), text(1), text(2), text(3)};
  }
  if (row->size() == connections_columns) {
    for (const wire::Value& value : *row) connections_.push_back(parse_int(value.value_or("")).value_or(0));
  }
  if (row->size() != login_columns) return;
  rows_.emplace_back();
  for (const wire::Value& value : *row) rows_.back().emplace_back(value.value_or(""));
}

void LoginQuery::read_error(std::string_view body) {
  const auto fields = wire::parse_error_response(body);
  error_state = fields && !fields->sqlstate.empty() ? fields->sqlstate : "08P01";
  error_message = fields ? fields->message : "malformed error message";
}

std::optional<LoginRefusal> LoginQuery::refusal() const {
  const std::vector<std::string>& row = rows_.front();
  const std::string role = "role \"" + user_ + '"', database = "database \"" + database_ + '"';
  const bool limited = row[role_is_superuser] != "t";
  if (row[role_oid].empty()) return LoginRefusal{"28000", role + " does not exist"};
  if (row[role_can_login] == "f") return LoginRefusal{"28000", role + " is not permitted to log in"};
  if (limited && row[role_limit] == "0") return LoginRefusal{"53300", "too many connections for " + role};
  if (row[database_is_open] == "f") return LoginRefusal{"55000", database + " is not currently accepting connections"};
  if (row[role_can_connect] == "f") return LoginRefusal{"42501", "permission denied for " + database};
  if (limited && row[database_limit] == "0") return LoginRefusal{"53300", "too many connections for " + database};
  return std::nullopt;
}

std::string LoginQuery::fingerprint() const {
  std::set<std::string_view> settings;
  for (const std::vector<std::string>& row : rows_) settings.insert(row[default_settings]);
  std::string text = rows_.front()[role_oid] + rows_.front()[role_is_superuser];
  for (const std::string_view each : settings) text.append(" ").append(each);
  return text;
}

bool LoginQuery::may_call_setting_functions() const {
  return rows_.front()[setting_functions] == "t";
}

bool LoginQuery::has_default(std::string_view name) const {
  return std::ranges::any_of(rows_, [&](const auto& row) {
    return decode_hex(row[default_settings]).find(std::string(name) + '=') != std::string::npos;
  });
}

bool LoginQuery::has_planner_default() const {
  return has_default("_cost") || std::ranges::any_of(rows_, [](const auto& row) {
           return decode_hex(row[default_settings]).find("enable_") != std::string::npos;
         });
}

bool LoginQuery::has_serializable_default() const {
  return std::ranges::any_of(rows_, [](const auto& row) {
    return lower(decode_hex(row[default_settings])).find("isolation=serializable") != std::string::npos;
  });
}

// Each row is a record with an array of settings, in which values are spelled as in ALTER ROLE.
bool LoginQuery::has_short_default_timeout() const {
  const auto is_short_timeout = [](std::string_view setting) {
    constexpr std::string_view kName = "statement_timeout=";
    if (!setting.starts_with(kName)) return false;
    const auto timeout = parse_duration(setting.substr(kName.size()), 1ms);
    return !timeout || (*timeout > 0ms && *timeout < 100ms);
  };
  return std::ranges::any_of(rows_, [&](const auto& row) {
    std::string settings = decode_hex(row[default_settings]);
    std::ranges::replace_if(settings, [](char c) { return c == '{' || c == '}' || c == '"'; }, ',');
    return std::ranges::any_of(split(settings, ','), is_short_timeout);
  });
}

uint32_t LoginQuery::role() const {
  const std::string& digits = rows_.front()[role_oid];
  uint32_t oid = 0;
  if (access_ == CatalogAccess::tables) std::from_chars(digits.data(), digits.data() + digits.size(), oid);
  return oid;
}

std::optional<ServerCapacity> LoginQuery::capacity(uint32_t pid) const {
  const std::vector<int64_t>& row = connections_;
  if (row.size() != connections_columns || row[own_pid] != pid || row[most_slots] <= 0) return std::nullopt;
  return ServerCapacity{static_cast<int>(row[most_slots] - row[superuser_slots] - row[reserved_slots]),
                        static_cast<int>(row[backends])};
}

void LoginQuery::read_start(SessionStart& start) const {
  start.fingerprint = fingerprint();
  start.superuser = rows_.front()[role_is_superuser] == "t";
  start.short_timeout = has_short_default_timeout();
  start.reads = reads_;
  if (reads_.isolation.empty() && has_default("pgdba.max_staleness")) start.reads.max_staleness = "0";
  if (defaults_.size() == 3) {
    start.transaction_recovery = defaults_[0];
    start.restore_listen = defaults_[1];
    start.client_connection_check_interval = defaults_[2];
  } else if (has_default("pgdba.transaction_recovery")) {
    start.transaction_recovery = "off";  // its value cannot be read
  }
  if (shown_.size() != 1 + kParserSettings.size()) return;
  start.role = shown_[0];
  for (size_t i = 0; i < kParserSettings.size(); ++i)
    start.parser.push_back({std::string(kParserSettings[i]), shown_[i + 1]});
}

}  // namespace pgdba::pool
