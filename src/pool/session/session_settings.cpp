#include "pool/session/session_settings.h"

#include <algorithm>
#include <utility>

#include "base/text.h"
#include "pool/session/placeholders.h"
#include "wire/pg_build.h"
#include "wire/pg_frame.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

// In PgBouncer's wording.
void log_changes(const Backend& server, const ParameterSet& from, const ParameterSet& to) {
  const std::vector<std::string>& names = server.context->parameters.names();
  std::string text;
  for (size_t i = 0; i < names.size(); ++i) {
    if (from.values[i] && to.values[i] && from.values[i] != to.values[i])
      text += "SET " + names[i] + "='" + *to.values[i] + "';";
  }
  if (!text.empty()) server.context->host.log(LogLevel::debug, &server, "varcache_apply: " + text);
}

void log_spellings(const Backend& server, const Frontend& client) {
  const std::vector<std::string>& names = server.context->parameters.names();
  for (size_t i = 0; i < names.size(); ++i) {
    const auto &has = server.parameters->values[i], &wanted = client.parameters->values[i];
    if (!has || !wanted || *has == *wanted) continue;
    server.context->host.log(
        LogLevel::debug, &client,
        "varcache_set_canonical: setting " + names[i] + " to its canonical version " + *wanted + " -> " + *has);
  }
}

}  // namespace

void log_login_settings(const Backend& server, Frontend& client, const Parameters& defaults) {
  client.parameters = client.context->parameters.overlay_known(defaults, client.startup);
  log_changes(server, *defaults, *client.parameters);
  log_spellings(server, client);
}

void respell_startup(Frontend& client) {
  ParameterSpace& space = client.context->parameters;
  for (size_t i = 0; i < space.names().size(); ++i) {
    if (client.startup->values[i] && client.parameters->values[i])
      client.startup = space.with(client.startup, i, *client.parameters->values[i]);
  }
}

// The role that indicates a RESET. Where texts are read, only a function can reset it unseen, and it is more likely to
// select the login's default role on purpose. The name was read in the default client encoding.
std::string SessionSettings::role_after_reset() const {
  const SessionStart* start = server_.start.get();
  if (start == nullptr || client().tracking != Tracking::off) return "none";
  return is_plain(start->role) || start->parameters.values[0] == "UTF8" ? start->role : "none";
}

// By a function, or in session mode. PostgreSQL does not show whether an empty custom parameter or the role "none"
// results from RESET or from SET, and a value that the client has removed must not return.
bool SessionSettings::may_be_reset_unseen(std::string_view name) const {
  if (client().tracking == Tracking::off) return true;
  const Traces& seen = state_.traces();
  if ((seen.kinds & trace::function) == 0 || !pool().access.setting_functions) return false;
  if (!is_identity(name)) return name.find('.') == std::string_view::npos;
  const std::string* before = find_setting(server_.parameters->own, name);
  return before != nullptr && *before != "none" && std::ranges::count(seen.settings, name) == 0;
}

// Whether the client has a custom parameter that this server has never accepted, and may therefore reject.
bool SessionSettings::has_untried_placeholder() {
  constexpr size_t kMostRemembered = 1024;
  if (placeholders_.size() > kMostRemembered) placeholders_.clear();
  const auto is_untried = [&](const Setting& setting) {
    return setting.name.find('.') != std::string::npos && !placeholders_.contains(setting.name);
  };
  for (const Setting& setting : server_.parameters->own) {
    if (is_untried(setting)) placeholders_.insert(setting.name);
  }
  return server_.has_served && std::ranges::any_of(client().parameters->own, is_untried);
}

bool SessionSettings::apply(bool in_reset) {
  // The settings that could not be read stay behind on the server that the client leaves.
  const std::string* mark = find_setting(client().parameters->own, kUnlisted);
  const std::string* here = find_setting(server_.parameters->own, kUnlisted);
  if (mark != nullptr && (here == nullptr || *here != *mark))
    client().parameters = space().without(client().parameters, kUnlisted);
  // The client of a routed read returns to the primary, and needs all of its settings there.
  if (pool().database->route == Route::replica && !client().visits_replica)
    client().parameters = space().without(client().parameters, "default_transaction_read_only");
  if (host().logs_debug()) [[unlikely]]
    log_changes(server_, *server_.parameters, *client().parameters);
  if (in_reset) return false;  // its pipeline applies them
  std::string sql = server_.settings_sql(server_.parameters, client().parameters);
  if (sql.empty()) return false;
  if (sql.find("SELECT ") != std::string::npos) sql.insert(0, kReadCommitted);
  // A timeout is retried on another connection, which would have the same default.
  const bool short_default = server_.start && server_.start->short_timeout;
  if (short_default) sql.insert(0, "SET LOCAL statement_timeout=0;");
  if (has_untried_placeholder() || short_default || client().greeting.unproved || session().may_be_signaled() ||
      ParameterSpace::may_fail(*server_.parameters, *client().parameters)) {
    client().want_input(false);
    server_.send_query(InternalQuery::parameters, sql);
    return true;
  }
  preface_.clear();
  wire::append_query(preface_, sql);
  return false;
}

// PostgreSQL reports changed parameters only before ReadyForQuery, so an empty Query keeps them from the client.
void SessionSettings::follow_reset() {
  if (server_.parameters == client().parameters) return;
  wire::append_query(preface_, "");
  batch().pass(preface_);
  ++server_.hidden_queries;
}

bool SessionSettings::drops_parameter(const wire::ErrorFields& error) {
  const std::string notice = drop_rejected_placeholder(client(), error.sqlstate, error.message);
  if (notice.empty()) return false;
  client().send(notice);
  refusal_ = error.message;
  return true;
}

bool SessionSettings::query_answered() {
  if (!std::exchange(refusal_, {}).empty()) return false;
  applied();
  return true;
}

// An error within the client's transaction aborts it, including the RESET.
bool SessionSettings::read_hidden(const wire::Message& message) {
  if (restoring_ && message.type == wire::backend::parameter_status) hold_report(message.body);
  if (restoring_ && message.type == wire::backend::data_row) restoring_->read_row(message.body);
  if (message.type != wire::backend::error_response) return false;
  if (!restoring_) {
    const auto fields = wire::parse_error_response(message.body);
    refusal_ = fields ? fields->message : "malformed error message";
  } else if (server_.transaction.status() == 'I') {
    restoring_->read_error(message.body);
  }
  return restoring_ && server_.transaction.status() != 'I';
}

void SessionSettings::applied() {
  if (host().logs_debug()) [[unlikely]]
    log_spellings(server_, client());
  server_.parameters = space().with_own(server_.parameters, client().parameters->own);
  client().parameters = space().overlay(client().parameters, server_.parameters);
  if (std::exchange(client().greeting.unproved, false) && client().startup) respell_startup(client());
}

// On a connection of its own RESET goes back to what the startup packet said, which this server has never seen. True:
// that is set again, and the client's ReadyForQuery waits for it, so that it knows its encoding and time zone before it
// goes on.
bool SessionSettings::restore_startup() {
  if (server_.transaction.status() == 'E' || !server_.requests.clean() || client().pass != 0) return false;
  // Our query would take the transaction's snapshot. Where no text tells what was reset, it waits for the transaction's
  // end.
  if (state_.traces().reset_names.empty() && server_.transaction.status() != 'I') return false;
  state_.set_needs_restore(server_.transaction.status() != 'I' && state_.has(trace::function));
  const std::vector<std::string> names = state_.take_reset_names();
  if (!client().startup) return false;
  const auto named = [&](std::string_view name) {
    return std::ranges::any_of(names, [&](const std::string& each) {
      return each == "all" || iequals(each, name) || (each == "session_authorization" && name == "role");
    });
  };
  ParameterSet requested = *client().startup;
  std::erase_if(requested.own,
                [&](const Setting& setting) { return !named(setting.name) && !may_be_reset_unseen(setting.name); });
  for (size_t i = 0; i < space().names().size(); ++i) {
    // The client may have chosen the server's default, which then looks like the result of a RESET.
    const Parameters& before = state_.before_call();
    const bool unchanged = before && before->values[i] == client().parameters->values[i];
    const std::string& name = space().names()[i];
    if (!named(name) && (unchanged || !may_be_reset_unseen(name))) requested.values[i].reset();
  }
  const bool functions = pool().access.setting_functions;
  std::string prefix = resets_.take_privileged(requested.own);
  const std::string sql = space().restore_query(requested, *client().parameters, functions, role_after_reset());
  if (prefix.empty() && sql.empty()) return false;
  if (server_.transaction.status() == 'I' &&
      (server_.hinders_queries || std::ranges::any_of(server_.parameters->own, affects_plans, &Setting::name)))
    prefix.insert(0, "SET LOCAL jit_expressions=off;");
  if (server_.transaction.status() == 'I') prefix.insert(0, kReadCommitted);
  send_restore(prefix + sql);
  server_.requests.push(Request::query);
  server_.own_unnamed = false;
  restoring_ =
      std::make_unique<RestoreAttempts>(std::move(prefix), std::move(requested), functions, role_after_reset());
  ++server_.hidden_queries;
  return true;
}

void SessionSettings::send_restore(std::string_view sql) {
  std::string message;
  wire::append_query(message, sql);
  server_.send(message);
}

Step SessionSettings::restore_answered() {
  RestoreAttempts& attempts = *restoring_;
  if (const std::string sql = attempts.next_query(space(), *client().parameters); !sql.empty()) {
    send_restore(sql);
    return Step::taken;
  }
  if (const std::optional<std::string> error = attempts.error()) {
    close_unrestored(*error);
    return Step::lost;
  }
  restoring_.reset();
  --server_.hidden_queries;
  return Step::passed;
}

bool SessionSettings::preface_answered() {
  if (!refusal_.empty()) {
    // Its statement is on its way, and may have been carried out without its settings.
    close_unrestored(std::exchange(refusal_, {}));
    return false;
  }
  if (!preface_.empty()) applied();
  preface_.clear();
  return true;
}

void SessionSettings::close_unrestored(const std::string& reason) {
  const std::string text = "the settings of this session could not be restored (" + reason +
                           "): whether the statement was carried out is not known";
  client().close({.sqlstate = "08007", .text = text});
}

}  // namespace pgdba::pool
