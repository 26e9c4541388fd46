#include "pool/session/startup_resets.h"

#include <algorithm>
#include <charconv>

#include "base/text.h"
#include "pool/connection/internal_requests.h"
#include "pool/connection/text_search_config.h"
#include "pool/sql/client_encoding.h"
#include "wire/pg_build.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

bool is_reset_by(const Reset& reset, std::string_view name) {
  if (ends_with_transaction(name)) return false;
  if (reset.name == "all") return reset.discards || !is_identity(name);
  return reset.name == name || (reset.name == "session_authorization" && name == "role");
}

// Sets them with the privileges of the login, as PostgreSQL does, and returns to the current user and role.
std::string privileged_statement(const std::vector<Setting>& settings, const std::string& user) {
  std::string names = "'session_authorization','role',", values = string_literal(user) + ",'none',";
  for (const Setting& setting : settings) {
    names += string_literal(setting.name) + ',';
    values += string_literal(setting.value) + ',';
  }
  const std::string call =
      "pg_catalog.set_config(n,v,n OPERATOR(pg_catalog.=) ANY('{session_authorization,role}')) IS NULL";
  return "SELECT " + with_text_search_config(call, settings) + " FROM ROWS FROM (pg_catalog.unnest(ARRAY[" + names +
         "'session_authorization','role']),pg_catalog.unnest(ARRAY[" + values +
         "pg_catalog.current_setting('session_authorization'),pg_catalog.current_setting('role')])) s(n,v) "
         "WHERE (n OPERATOR(pg_catalog.<>) 'session_authorization' OR v OPERATOR(pg_catalog.<>) SESSION_USER)";
}

// A reload can change standard_conforming_strings without notice. PostgreSQL converts the full-width backslash of
// SHIFT_JIS_2004 to an ASCII one, and in such encodings the tag of a dollar quote can contain punctuation.
bool has_doubtful_quoting(std::string_view text, bool unsafe_encoding) {
  sql::Lexer lexer(text);
  while (!lexer.next().is_end()) continue;
  const auto contains = [&](std::string_view part) { return text.find(part) != std::string_view::npos; };
  const bool ascii = std::ranges::none_of(text, [](char c) { return static_cast<unsigned char>(c) >= 0x80; });
  return lexer.ambiguous() || (unsafe_encoding && !ascii && (contains("\x81\x5f") || contains("$")));
}

void append_hidden(Backend& server, std::string& messages, const std::vector<std::string>& statements) {
  for (const std::string& sql : statements) {
    open_portal(server, messages, sql);
    execute_portal(server, messages, 0);
  }
  close_portal(server, messages);
}

}  // namespace

bool Insertions::complete(std::string_view tag) {
  if (running_ != 0) {
    --running_;
    return true;
  }
  if (!tag.starts_with("SET") && !tag.starts_with("RESET")) return false;
  const auto next = std::ranges::find(all_, ++completed_, &Insertion::ordinal);
  if (next != all_.end()) running_ = next->statements;
  return false;
}

std::string Insertions::with_client_position(std::string_view error_message) const {
  std::string message(error_message);
  const size_t field = message.find(std::string_view("\0P", 2), wire::kHeadSize);
  if (field == std::string::npos) return message;
  const char* digits = message.data() + field + 2;
  size_t position = 0;
  const char* end = std::from_chars(digits, message.data() + message.size(), position).ptr;
  for (const Insertion& each : all_) {
    if (position > each.position) position -= std::min(each.length, position - each.position);
  }
  message.replace(field + 2, static_cast<size_t>(end - digits), std::to_string(position));
  wire::store_u32(message.data() + 1, static_cast<uint32_t>(message.size() - 1));
  return message;
}

bool StartupResets::may_have_other_role() const {
  const Traces& seen = state_.traces();
  return (seen.kinds & (trace::path | trace::settings | trace::function)) != 0 ||
         (server_.start && server_.start->role != "none") ||
         std::ranges::any_of(server_.parameters->own, is_identity, &Setting::name);
}

bool StartupResets::may_quote_all() const {
  constexpr std::string_view kName = "quote_all_identifiers";
  return (server_.start && server_.start->quotes_all) || find_setting(server_.parameters->own, kName) != nullptr ||
         std::ranges::count(state_.traces().settings, kName) != 0;
}

// DISCARD ALL commits at once. In a transaction of their own, the statements survive a later error in the pipeline, and
// an error among them makes the client's next statements fail.
void StartupResets::append_after_discard(std::string& messages, std::vector<std::string> statements) {
  statements.insert(statements.begin(), "BEGIN ISOLATION LEVEL READ COMMITTED");
  statements.emplace_back("COMMIT");
  const Requests& requests = server_.requests;
  std::erase_if(after_discard_, [&](RequestRange each) { return each.end <= requests.first_number(); });
  const uint64_t begin = requests.next_number();
  append_hidden(server_, messages, statements);
  after_discard_.push_back({begin, requests.next_number()});
}

std::string StartupResets::take_privileged(std::vector<Setting>& startup) const {
  if (!pool().access.setting_functions || !may_have_other_role()) return {};
  const auto rest = std::ranges::stable_partition(startup, [](const Setting& each) {
    return never_refused(each.name) || is_identity(each.name) || each.name.find('.') != std::string::npos;
  });
  const std::vector<Setting> privileged(rest.begin(), rest.end());
  startup.erase(rest.begin(), rest.end());
  if (privileged.empty()) return {};
  return privileged_statement(privileged, pool().user) +
         " AND (n OPERATOR(pg_catalog.=) ANY('{session_authorization,role}') OR n OPERATOR(pg_catalog.=) ANY("
         "SELECT pg_catalog.lower(name COLLATE pg_catalog.\"C\") FROM pg_catalog.pg_show_all_settings() "
         "WHERE source OPERATOR(pg_catalog.<>) 'session'));";
}

// The user and the role come last, in that order.
std::vector<Setting> StartupResets::affected(const Reset& reset) const {
  std::vector<Setting> settings;
  if (!client().startup) return settings;
  const ParameterSet& startup = *client().startup;
  const bool knows_defaults = server_.start && pool().database->connect_query.empty();
  for (size_t i = 0; i < startup.values.size(); ++i) {
    if (!startup.values[i] || !server_.parameters->values[i]) continue;
    if (knows_defaults && server_.start->parameters.values[i] == startup.values[i]) continue;
    settings.push_back({lower(space().names()[i]), *startup.values[i]});
  }
  settings.insert(settings.end(), startup.own.rbegin(), startup.own.rend());
  const bool reads_only = pool().database->route == Route::replica;
  std::erase_if(settings, [&](const Setting& each) {
    return !is_reset_by(reset, each.name) || (reads_only && each.name == "default_transaction_read_only");
  });
  std::ranges::stable_partition(settings, [](const Setting& each) { return !is_identity(each.name); });
  return settings;
}

std::vector<std::string> StartupResets::statements_after(const Reset& reset) const {
  const bool functions = pool().access.setting_functions;
  // Only RESET ALL and DISCARD ALL reset a parameter that the current role may not set.
  const bool may_lack_privileges = functions && reset.name == "all" && may_have_other_role();
  // Switching quote_all_identifiers would hide an earlier RESET of it from the restore after the query.
  const bool may_switch_quoting = functions && may_quote_all() && (reset.name == "all" || !state_.needs_restore());
  std::vector<std::string> statements;
  std::vector<Setting> privileged;
  for (Setting& setting : affected(reset)) {
    const bool own = find_setting(client().startup->own, setting.name) != nullptr;
    if (own && !reset.local) state_.add(trace::listed);
    if (own && may_lack_privileges && !never_refused(setting.name) && !is_identity(setting.name))
      privileged.push_back(std::move(setting));
    else if (may_switch_quoting && setting.name == kTextSearchConfig)
      statements.push_back("SELECT " + set_text_search_config(setting.value, reset.local));
    else
      statements.push_back(set_statement(setting, reset.local, functions, may_quote_all()));
  }
  if (!privileged.empty()) statements.push_back(privileged_statement(privileged, pool().user));
  return statements;
}

bool StartupResets::refuses(std::string_view text, const Traces& traces) const {
  const auto may_affect = [&](const std::string& name) { return !affected({.name = name, .discards = true}).empty(); };
  const bool unsafe_encoding = state_.quoting() == sql::Quoting::unknown && client().parameters->values[0] != "UTF8";
  const auto is_in_doubt = [&](const Reset& reset) {
    return !affected(reset).empty() && has_doubtful_quoting(text.substr(0, reset.end), unsafe_encoding);
  };
  if (traces.ambiguous ? std::ranges::none_of(traces.reset_names, may_affect)
                       : std::ranges::none_of(traces.resets, is_in_doubt))
    return false;
  server_.refusal = {
      .severity = "ERROR",
      .sqlstate = "0A000",
      .message = "this query may reset a startup parameter, and the pooler cannot tell where its quoted text ends",
      .hint = "Send RESET or SET TO DEFAULT as a query of its own, and pass text with backslashes as a parameter."};
  return true;
}

// The Query is then the first request, so no error can make the server skip it, and the transaction status is known.
bool StartupResets::needs_empty_pipeline(const Traces& traces) const {
  return std::ranges::any_of(traces.resets, [&](const Reset& reset) { return !affected(reset).empty(); });
}

bool StartupResets::hides(const MessageCursor& cursor) {
  const char type = *cursor.at;
  if (type == wire::backend::row_description || type == wire::backend::data_row) return insertions_->running();
  if (type == wire::backend::ready_for_query) insertions_.reset();
  return type == wire::backend::command_complete && cursor.whole() && insertions_->complete(cursor.body());
}

bool StartupResets::send_query(std::string_view text, const std::vector<Reset>& resets) {
  if (server_.requests.skipping()) return false;
  Insertions insertions;
  std::string sql;
  size_t copied = 0, position = 0;
  for (const Reset& reset : resets) {
    // The first fails, and the second only warns.
    if ((reset.discards && !reset.alone) || (reset.local && reset.alone && server_.transaction.status() == 'I'))
      continue;
    const std::vector<std::string> statements = statements_after(reset);
    if (statements.empty()) continue;
    if (reset.discards) {
      send_discard(text, statements);
      return true;
    }
    const std::string_view part = text.substr(copied, reset.end - copied);
    copied = reset.end;
    position += character_count(part, client().parameters->values[0].value_or(""));
    const size_t before = sql.append(part).size();
    for (const std::string& statement : statements) sql.append(";").append(statement);
    insertions.add({reset.ordinal, statements.size(), position, sql.size() - before});
  }
  if (sql.empty()) return false;
  std::string message;
  wire::append_query(message, sql.append(text.substr(copied)));
  server_.requests.push(Request::query);
  insertions_ = std::make_unique<Insertions>(std::move(insertions));
  server_.hidden_rows = true;
  insert_messages(server_, message);
  return true;
}

// DISCARD ALL cannot share a Query with other statements, but it can begin a pipeline.
void StartupResets::send_discard(std::string_view text, const std::vector<std::string>& statements) {
  std::string messages;
  wire::append_parse(messages, "", text, {});
  server_.requests.push({Request::parse, Show::hide, {}, {}});
  wire::append_bind(messages, "", "", {});
  server_.requests.push_hidden(Request::bind);
  wire::append_execute(messages, "");
  server_.requests.push(Request::execute);
  append_after_discard(messages, statements);
  wire::append_sync(messages);
  server_.requests.push(Request::sync);
  server_.own_unnamed = false;
  insert_messages(server_, messages);
}

void StartupResets::bind(std::string_view portal, const Traces* traces) {
  portals_.erase(std::string(portal));
  if (traces == nullptr || traces->resets.empty() || server_.requests.skipping()) return;
  std::vector<std::string> statements = statements_after(traces->resets.front());
  if (statements.empty()) return;
  portals_.emplace(portal, PortalReset{std::move(statements), traces->resets.front().discards});
}

bool StartupResets::restores_after_discard() const {
  const uint64_t running = server_.requests.first_number();
  return std::ranges::any_of(after_discard_,
                             [&](RequestRange each) { return each.begin <= running && running < each.end; });
}

Step StartupResets::execute(MessageCursor& cursor) {
  if (!cursor.whole() && cursor.size <= kCollect) return Step::incomplete;
  server_.requests.push(Request::execute);
  server_.transaction.execute(cursor.seen());
  const auto portal = portals_.find(cursor.body().substr(0, cursor.body().find('\0')));
  if (portal == portals_.end() || !cursor.whole()) return Step::passed;
  batch().pass_before(cursor);
  std::string messages(cursor.seen());
  if (portal->second.discards)
    append_after_discard(messages, portal->second.statements);
  else
    append_hidden(server_, messages, portal->second.statements);
  insert_messages(server_, messages);
  return Step::taken;
}

}  // namespace pgdba::pool
