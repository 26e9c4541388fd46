#include "pool/connection/parameters.h"

#include <algorithm>
#include <fmt/format.h>
#include <utility>

#include "base/text.h"
#include "pool/connection/text_search_config.h"

namespace pgdba::pool {

namespace {

constexpr size_t kFew = 64;

constexpr std::string_view kUser = "session_authorization", kRole = "role", kTimeout = "statement_timeout";

constexpr size_t kAlwaysTracked = 5;

bool has_identity(const std::vector<Setting>& own) { return find_setting(own, kUser) != nullptr || find_setting(own, kRole) != nullptr; }

// A literal that is right whatever standard_conforming_strings says.
void append_literal(std::string& sql, std::string_view value) {
  sql += "E'";
  for (const char c : value) {
    if (c == '\'' || c == '\\') sql += c;
    // As PostgreSQL does with application_name. In some encodings the second byte of a character may be a backslash.
    sql += c >= ' ' && c <= '~' ? c : '?';
  }
  sql += '\'';
}

// "app"."tenant" for app.tenant.
std::string quoted_name(std::string_view name) {
  std::string quoted = "\"";
  for (const char c : name) {
    if (c == '.') {
      quoted += "\".\"";
      continue;
    }
    if (c == '"') quoted += c;
    quoted += c;
  }
  return quoted + '"';
}

bool is_list(std::string_view name) {
  return iequals(name, "search_path") || iequals(name, "temp_tablespaces") || (name.find('.') == name.npos && lower(name).ends_with("_libraries"));
}

// The elements of a list, for SET, which takes one literal as one element.
std::string list_elements(std::string_view list) {
  std::string sql, element;
  bool quoted = false;
  for (size_t at = 0; at <= list.size(); ++at) {
    const char c = at < list.size() ? list[at] : ',';
    if (c == ',' && (!quoted || at == list.size())) sql += (sql.empty() ? "" : ",") + string_literal(std::exchange(element, {}));
    else if (c == '"' && quoted && list.substr(at, 2) == "\"\"") element += list[at++];
    else if (c == '"') quoted = !quoted;
    else if (quoted) element += c;
    else if (!is_space(c)) element += lower({&c, 1});
  }
  return sql;
}

// SET separates the elements with a comma and a space, and quotes those that need it.
bool is_spelled_as_by_set(std::string_view list) {
  const size_t comma = list.find(", ");
  const std::string_view first = list.substr(0, comma);
  const bool plain = !first.empty() && first[0] > '9' && first.find_first_not_of("abcdefghijklmnopqrstuvwxyz_0123456789") == first.npos;
  return (plain || first == "\"$user\"") && (comma == list.npos || is_spelled_as_by_set(list.substr(comma + 2)));
}

// Lists are set by set_config() where possible, which keeps their spelling. Its result is not returned, because the client
// encoding may be unable to represent it.
void append_setting(std::string& sql, const Setting& setting, bool functions) {
  if (functions && setting.name == kTextSearchConfig) {
    sql += "SELECT " + set_text_search_config(setting.value, false) + ';';
    return;
  }
  if (is_plain(setting.name) && (!is_list(setting.name) || !functions)) {
    sql += "SET " + quoted_name(setting.name) + "=" + (is_list(setting.name) ? list_elements(setting.value) : string_literal(setting.value)) + ';';
    return;
  }
  sql += "SELECT pg_catalog.set_config(" + string_literal(setting.name) + ',' + string_literal(setting.value) + ",false) IS NULL;";
}

// A list that the server has reported, in the client encoding.
void append_reported_list(std::string& sql, const Setting& setting, std::string_view encoding, bool functions) {
  if (is_plain(setting.value) || !functions) return append_setting(sql, setting, functions);
  sql += "SELECT pg_catalog.set_config(" + string_literal(setting.name) + ",pg_catalog.convert_from(pg_catalog.decode('";
  for (const char c : setting.value) sql += fmt::format("{:02x}", static_cast<unsigned char>(c));
  sql += "','hex')," + string_literal(encoding) + "),false) IS NULL;";
}

// The session's user and role go back before anything is changed, and are set behind it: who may not change a setting may
// have become somebody who may.
void append_own(std::string& sql, const std::vector<Setting>& from, const std::vector<Setting>& to, bool functions) {
  for (const Setting& old : from) {
    if (old.name == kUnlisted) continue;
    const std::string* wanted = find_setting(to, old.name);
    if (wanted == nullptr && !is_identity(old.name)) sql += "RESET " + quoted_name(old.name) + ';';
  }
  for (const Setting& setting : to) {
    if (setting.name == kUnlisted) continue;
    const std::string* known = find_setting(from, setting.name);
    if (is_identity(setting.name) || (known != nullptr && *known == setting.value)) continue;
    append_setting(sql, setting, functions);
    // set_text_search_config() can have marked it as the session's own.
    if (setting.name == kTextSearchConfig && find_setting(to, "quote_all_identifiers") == nullptr) sql += "RESET quote_all_identifiers;";
  }
}

bool same_identity(const std::vector<Setting>& from, const std::vector<Setting>& to) {
  for (const std::string_view name : {kUser, kRole}) {
    const std::string* a = find_setting(from, name);
    const std::string* b = find_setting(to, name);
    if ((a == nullptr) != (b == nullptr) || (a != nullptr && *a != *b)) return false;
  }
  return true;
}

// Everything is reset, and set again: somebody else may have left what nobody can name, or what it takes rights to RESET by name.
// RESET ALL takes none.
bool begins_anew(const std::vector<Setting>& from, const std::vector<Setting>& to) {
  return std::any_of(from.begin(), from.end(), [&](const Setting& left) {
    const std::string* ours = find_setting(to, left.name);
    if (left.name == kUnlisted) return ours == nullptr || *ours != left.value;
    return ours == nullptr && !is_identity(left.name) && (!never_refused(left.name) || !is_plain(left.name));
  });
}

bool sets_what_may_be_refused(const std::vector<Setting>& from, const std::vector<Setting>& to) {
  const bool anew = begins_anew(from, to);
  return std::any_of(to.begin(), to.end(), [&](const Setting& setting) {
    const std::string* known = find_setting(from, setting.name);
    return !is_identity(setting.name) && (anew || known == nullptr || *known != setting.value) && !never_refused(setting.name);
  });
}

}  // namespace

bool has_short_timeout(const std::vector<Setting>& own, std::string_view name) {
  const std::string* limit = find_setting(own, name);
  constexpr size_t kTwoDigits = 2;
  const size_t digits = limit == nullptr ? std::string::npos : limit->find_first_not_of("0123456789");
  if (limit == nullptr || *limit == "0") return false;
  return digits == std::string::npos ? limit->size() <= kTwoDigits : digits <= kTwoDigits && limit->ends_with("ms");
}

std::string string_literal(std::string_view value) {
  std::string sql = "E'";
  for (const char c : value) {
    if (c == '\'' || c == '\\') sql += c;
    if (c >= ' ' && c <= '~') sql += c;
    else sql += fmt::format("\\x{:02x}", static_cast<unsigned char>(c));
  }
  return sql + '\'';
}

std::string hex_expression(const std::string& text_expression) {
  return "pg_catalog.encode(pg_catalog.convert_to(" + text_expression + ",'SQL_ASCII'),'hex')";
}

std::string decode_hex(std::string_view digits) {
  const auto value = [](char c) { return c <= '9' ? c - '0' : c - 'a' + 10; };
  std::string text;
  for (size_t at = 0; at + 1 < digits.size(); at += 2) text += static_cast<char>(value(digits[at]) << 4 | value(digits[at + 1]));
  return text;
}

void ParserSettings::make_key() {
  key.clear();
  for (const auto& value : values) key += value ? '=' + *value + '\0' : std::string(1, '\0');
  hash = std::hash<std::string>{}(key) | 1;
  // In these encodings, the second byte of a character can be a backslash.
  static constexpr std::string_view unsafe[] = {"", "BIG5", "GB18030", "GBK", "JOHAB", "SHIFT_JIS_2004", "SJIS", "UHC"};
  const bool standard = values[1] == "on" && std::ranges::find(unsafe, values[0].value_or("")) == std::end(unsafe);
  quoting = standard ? sql::Quoting::standard : sql::Quoting::unknown;
}

const std::shared_ptr<const ParserSettings>& ParameterSpace::parser_settings(const ParameterSet& set) const {
  if (set.parser) return set.parser;
  auto made = std::make_shared<ParserSettings>();
  for (size_t i = 0; i < kParserSettings.size(); ++i) {
    if (const auto index = index_of(kParserSettings[i]); index && set.values[*index]) made->values[i] = set.values[*index];
    else if (const std::string* own = find_setting(set.own, kParserSettings[i])) made->values[i] = *own;
  }
  made->make_key();
  return set.parser = std::move(made);
}

std::string set_statement(const Setting& setting, bool local, bool functions, bool quotes_all) {
  const bool list = is_list(setting.name);
  if (functions && (!is_plain(setting.name) || (list && (quotes_all || !is_spelled_as_by_set(setting.value)))))
    return fmt::format("SELECT pg_catalog.set_config({},{},{}) IS NULL", string_literal(setting.name), string_literal(setting.value), local);
  return (local ? "SET LOCAL " : "SET ") + quoted_name(setting.name) + '=' + (list ? list_elements(setting.value) : string_literal(setting.value));
}

bool ends_with_transaction(std::string_view name) {
  return name == "transaction_isolation" || name == "transaction_read_only" || name == "transaction_deferrable";
}

bool never_refused(std::string_view name) {
  static constexpr std::string_view names[] = {
      "search_path", "statement_timeout", "lock_timeout", "idle_in_transaction_session_timeout", "idle_session_timeout",
      "transaction_timeout", "client_min_messages", "intervalstyle", "extra_float_digits", "bytea_output", "row_security",
      "synchronous_commit", "work_mem", "maintenance_work_mem", "jit", "xmloption", "default_transaction_isolation",
      "default_transaction_read_only", "default_transaction_deferrable", "standard_conforming_strings", "plan_cache_mode",
      "constraint_exclusion", "random_page_cost", "seq_page_cost", "effective_cache_size", "check_function_bodies"};
  // A name with a dot is an application's own, but for those of extensions that keep some for superusers.
  static constexpr std::string_view extensions[] = {"pg_", "auto_explain.", "pgaudit.", "plpgsql.", "plperl.", "pltcl.", "postgis."};
  if (name.find('.') != std::string_view::npos) {
    return std::none_of(std::begin(extensions), std::end(extensions), [&](std::string_view prefix) { return name.starts_with(prefix); });
  }
  return name == kUnlisted || std::find(std::begin(names), std::end(names), name) != std::end(names) || name.starts_with("enable_");
}

const std::string* find_setting(const std::vector<Setting>& own, std::string_view name) {
  for (const Setting& setting : own) {
    if (setting.name == name) return &setting.value;
  }
  return nullptr;
}

ParameterSpace::ParameterSpace(const std::vector<std::string>& more)
    : names_{"client_encoding", "DateStyle", "TimeZone", "standard_conforming_strings", "application_name"} {
  for (const std::string& name : more) {
    if (!index_of(name)) names_.push_back(name);
  }
  empty_ = intern({std::vector<std::optional<std::string>>(names_.size()), {}});
}

std::optional<size_t> ParameterSpace::index_of(std::string_view name) const {
  for (size_t i = 0; i < names_.size(); ++i) {
    if (iequals(names_[i], name)) return i;
  }
  return std::nullopt;
}

const std::string* ParameterSpace::value_of(const ParameterSet& set, std::string_view name) const {
  if (const auto index = index_of(name); index && set.values[*index]) return &*set.values[*index];
  for (const Setting& setting : set.own) {
    if (iequals(setting.name, name)) return &setting.value;
  }
  return nullptr;
}

Parameters ParameterSpace::intern(ParameterSet set) {
  // Before the table grows: a stranger's startup packets may say anything, and what they leave must not pile up until the next tick.
  if (sets_.size() >= sets_.bucket_count()) {
    sweep();
    sets_.reserve(std::max(kFew, 2 * sets_.size()));
  }
  set.parser = nullptr;  // that of the set from which it was copied
  // The key spells out each value with its length, so that no two sets share one.
  std::string key;
  for (const auto& value : set.values) key += value ? std::to_string(value->size()) + ':' + *value : std::string("-");
  for (const Setting& each : set.own) {
    for (const std::string* part : {&each.name, &each.value}) key += '=' + std::to_string(part->size()) + ':' + *part;
  }
  auto [found, added] = sets_.try_emplace(std::move(key));
  if (added) found->second = std::make_shared<const ParameterSet>(std::move(set));
  return found->second;
}

Parameters ParameterSpace::with(const Parameters& base, size_t index, std::string_view value) {
  if (base->values[index] == value) return base;
  ParameterSet changed = *base;
  changed.values[index] = std::string(value);
  return intern(std::move(changed));
}

Parameters ParameterSpace::with_own(const Parameters& base, std::vector<Setting> own) {
  std::stable_sort(own.begin(), own.end(), [](const Setting& a, const Setting& b) { return a.name < b.name; });
  ParameterSet changed = *base;
  changed.own.clear();
  for (Setting& setting : own) {
    if (!changed.own.empty() && changed.own.back().name == setting.name) changed.own.back().value = std::move(setting.value);
    else changed.own.push_back(std::move(setting));
  }
  return changed.own == base->own ? base : intern(std::move(changed));
}

Parameters ParameterSpace::without(const Parameters& base, std::string_view own_name) {
  if (find_setting(base->own, own_name) == nullptr) return base;
  ParameterSet changed = *base;
  std::erase_if(changed.own, [&](const Setting& setting) { return setting.name == own_name; });
  return intern(std::move(changed));
}

Parameters ParameterSpace::overlay(const Parameters& base, const Parameters& over) {
  if (base == over || over == empty_) return base;
  ParameterSet changed = *base;
  for (size_t i = 0; i < names_.size(); ++i) {
    if (over->values[i]) changed.values[i] = over->values[i];
  }
  return intern(std::move(changed));
}

Parameters ParameterSpace::overlay_known(const Parameters& base, const Parameters& over) {
  if (base == over || over == empty_) return base;
  ParameterSet changed = *base;
  for (size_t i = 0; i < names_.size(); ++i) {
    if (base->values[i] && over->values[i]) changed.values[i] = over->values[i];
  }
  std::vector<Setting> own = base->own;
  own.insert(own.end(), over->own.begin(), over->own.end());
  return with_own(intern(std::move(changed)), std::move(own));
}

Parameters ParameterSpace::in_doubt(const Parameters& base) {
  if (base->own.empty()) return base;
  ParameterSet changed = *base;
  for (Setting& setting : changed.own) setting.value.assign(1, '\0');  // no client has this value
  return intern(std::move(changed));
}

Parameters ParameterSpace::unreported_as_own(const Parameters& server, const Parameters& requested) {
  Parameters all = requested;
  for (size_t i = kAlwaysTracked; i < names_.size(); ++i) {
    if (server->values[i] || !requested->values[i]) continue;
    std::vector<Setting> own = all->own;
    own.push_back({lower(names_[i]), *requested->values[i]});
    all = with_own(all, std::move(own));
  }
  return all;
}

std::string ParameterSpace::set_query(const Parameters& from, const Parameters& to, bool functions, bool default_role) const {
  std::string sql;
  // A role that stays is left for a moment where it might lack the right to what has to be set.
  const bool same = same_identity(from->own, to->own) && !(has_identity(from->own) && sets_what_may_be_refused(from->own, to->own));
  if (!same && has_identity(from->own)) sql += "SET SESSION AUTHORIZATION DEFAULT;RESET ROLE;";
  const bool leaves_default_role = default_role && sets_what_may_be_refused(from->own, to->own);
  if (leaves_default_role) sql += "SET ROLE NONE;";
  const bool anew = begins_anew(from->own, to->own);
  if (anew) sql += "RESET ALL;";
  for (size_t i = 0; i < names_.size(); ++i) {
    // A parameter that this server never reported is one that it does not have.
    if (!to->values[i] || !from->values[i] || (to->values[i] == from->values[i] && !anew)) continue;
    if (is_list(names_[i])) {
      append_reported_list(sql, {names_[i], *to->values[i]}, to->values[0].value_or("UTF8"), functions);
      continue;
    }
    sql += "SET " + names_[i] + "=";  // one of the configured ones
    append_literal(sql, *to->values[i]);
    sql += ';';
  }
  // A short statement_timeout comes last, because it would apply to the other statements.
  const std::string* timeout = has_short_timeout(to->own) ? find_setting(to->own, kTimeout) : nullptr;
  const std::string* known = anew ? nullptr : find_setting(from->own, kTimeout);
  std::vector<Setting> before = anew ? std::vector<Setting>() : from->own;
  if (timeout != nullptr) before.insert(before.begin(), {std::string(kTimeout), *timeout});
  append_own(sql, before, to->own, functions);
  if (leaves_default_role) sql += "RESET ROLE;";
  for (const std::string_view name : {kUser, kRole}) {
    const std::string* value = same ? nullptr : find_setting(to->own, name);
    if (value != nullptr) append_setting(sql, {std::string(name), *value}, functions);
  }
  if (timeout != nullptr && (known == nullptr || *known != *timeout)) append_setting(sql, {std::string(kTimeout), *timeout}, functions);
  return sql;
}

std::string ParameterSpace::restore_query(const ParameterSet& requested, const ParameterSet& now, bool functions,
                                          std::string_view initial_role) const {
  std::string rows;
  const auto add = [&](std::string_view name, std::string_view value) {
    if (!functions) return append_setting(rows, {std::string(name), std::string(value)}, false);
    rows += (rows.empty() ? "(" : ",(") + string_literal(name) + ',' + string_literal(value);
    rows += name == kRole ? ',' + string_literal(initial_role) + ')' : name.find('.') != name.npos ? ",'')" : ",NULL)";  // what is left of one that is not listed
  };
  for (size_t i = 0; i < names_.size(); ++i) {
    if (requested.values[i] && now.values[i] && requested.values[i] != now.values[i]) add(lower(names_[i]), *requested.values[i]);
  }
  for (const Setting& setting : requested.own) add(setting.name, setting.value);
  if (rows.empty() || !functions) return rows;
  return "SELECT " + with_text_search_config("pg_catalog.set_config(n,v,false) IS NULL", requested.own) + " FROM (VALUES " + rows +
         ") w(n,v,unset) LEFT JOIN pg_catalog.pg_show_all_settings() ON pg_catalog.lower(name COLLATE pg_catalog.\"C\") OPERATOR(pg_catalog.=) n "
         "WHERE COALESCE(source OPERATOR(pg_catalog.<>) 'session',"
         "unset IS NOT NULL AND pg_catalog.current_setting(n,true) OPERATOR(pg_catalog.=) unset)";
}

bool ParameterSpace::may_fail(const ParameterSet& from, const ParameterSet& to) {
  if (has_short_timeout(from.own)) return true;
  // PostgreSQL 19 rejects these values, which a client may have set before a major upgrade.
  constexpr size_t kEncoding = 0, kStandardStrings = 3;
  const auto changes = [&](size_t index) { return to.values[index] && to.values[index] != from.values[index]; };
  if (changes(kEncoding) && to.values[kEncoding] == "MULE_INTERNAL") return true;
  if (changes(kStandardStrings) && to.values[kStandardStrings] != "on") return true;
  return (!same_identity(from.own, to.own) && has_identity(to.own)) || sets_what_may_be_refused(from.own, to.own);
}

void ParameterSpace::sweep() {
  std::erase_if(sets_, [](const auto& entry) { return entry.second.use_count() == 1; });
}

}  // namespace pgdba::pool
