#include "pool/session/session_settings.h"

#include <algorithm>
#include <utility>

#include "base/text.h"
#include "pool/closer.h"
#include "pool/recovery/recovery_driver.h"
#include "pool/relay/batch.h"
#include "pool/relay/cancel.h"
#include "pool/relay/internal_queries.h"
#include "pool/relay/output.h"
#include "pool/relay/relay_text.h"
#include "pool/relay/response_relay.h"
#include "pool/session/placeholders.h"
#include "pool/session/session_reset.h"
#include "pool/session/startup_resets.h"
#include "wire/pg_build.h"
#include "wire/pg_frame.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

std::string differences(const std::vector<std::string>& names, const ParameterSet& from, const ParameterSet& to) {
  std::string text;
  for (size_t i = 0; i < names.size(); ++i) {
    if (from.values[i] && to.values[i] && from.values[i] != to.values[i])
      text += "SET " + names[i] + "='" + *to.values[i] + "';";
  }
  return text;
}

// The role that indicates a RESET. Where texts are read, only a function can reset it unseen, and it is more likely to
// select the login's default role on purpose. The name was read in the default client encoding.
std::string role_after_reset(const Server& server) {
  const SessionStart* start = server.start.get();
  if (start == nullptr || server.client->session.tracking != Tracking::off) return "none";
  return is_plain(start->role) || start->parameters.values[0] == "UTF8" ? start->role : "none";
}

// By a function, or in session mode. PostgreSQL does not show whether an empty custom parameter or the role "none"
// results from RESET or from SET, and a value that the client has removed must not return.
bool may_be_reset_unseen(const Server& server, std::string_view name) {
  if (server.client->session.tracking == Tracking::off) return true;
  const Traces& seen = server.left.traces;
  if ((seen.kinds & trace::function) == 0 || !server.pool->access.setting_functions) return false;
  if (!is_identity(name)) return name.find('.') == std::string_view::npos;
  const std::string* before = find_setting(server.parameters->own, name);
  return before != nullptr && *before != "none" && std::ranges::count(seen.settings, name) == 0;
}

}  // namespace

// The server gets what its client has SET: in front of the next statement, or, where that might be refused, before it
// is sent. True: it waits.
bool SessionSettings::fit_settings(Server& server, Client& client) {
  // The settings that could not be read stay behind on the server that the client leaves.
  const std::string* mark = find_setting(client.session.parameters->own, kUnlisted);
  const std::string* here = find_setting(server.parameters->own, kUnlisted);
  if (mark != nullptr && (here == nullptr || *here != *mark))
    client.session.parameters = parameters_.without(client.session.parameters, kUnlisted);
  if (server.pool->database->route == Route::replica)
    client.session.parameters = parameters_.without(client.session.parameters, "default_transaction_read_only");
  if (host_.logs_debug()) [[unlikely]]
    log_changes(server, client);
  if (server.reset.due) return false;  // its pipeline applies them
  std::string sql = settings_sql(parameters_, server, server.parameters, client.session.parameters);
  if (sql.empty()) return false;
  if (sql.find("SELECT ") != std::string::npos) sql.insert(0, kReadCommitted);
  // A timeout is retried on another connection, which would have the same default.
  const bool short_default = server.start && server.start->short_timeout;
  if (short_default) sql.insert(0, "SET LOCAL statement_timeout=0;");
  if (has_untried_placeholder(server, *client.session.parameters) || short_default ||
      client.session.greeting.unproved || client.session.signal_holds != 0 ||
      ParameterSpace::may_fail(*server.parameters, *client.session.parameters)) {
    want_input(client, false);
    use<InternalQueries>().start(server, InternalQuery::parameters, sql);
    return true;
  }
  server.ours.preface.clear();
  wire::append_query(server.ours.preface, sql);
  return false;
}

// In PgBouncer's words: what a server is told to SET for its next client, and what it makes of it.
void SessionSettings::log_changes(const Server& server, const Client& client) {
  const std::string text = differences(parameters_.names(), *server.parameters, *client.session.parameters);
  if (!text.empty()) host_.log(LogLevel::debug, &server, "varcache_apply: " + text);
}

void SessionSettings::log_spellings(const Server& server, const Client& client) {
  for (size_t i = 0; i < parameters_.names().size(); ++i) {
    const auto& has = server.parameters->values[i];
    const auto& wanted = client.session.parameters->values[i];
    if (!has || !wanted || *has == *wanted) continue;
    host_.log(LogLevel::debug, &client,
              "varcache_set_canonical: setting " + parameters_.names()[i] + " to its canonical version " + *wanted +
                  " -> " + *has);
  }
}

void SessionSettings::settings_fit(Server& server) {
  Client& client = *server.client;
  if (host_.logs_debug()) [[unlikely]]
    log_spellings(server, client);
  server.parameters = parameters_.with_own(server.parameters, client.session.parameters->own);
  client.session.parameters = parameters_.overlay(client.session.parameters, server.parameters);
  if (std::exchange(client.session.greeting.unproved, false) && client.session.startup) respell_startup(client);
}

void SessionSettings::log_login_settings(const Server& server, Client& client) {
  client.session.parameters = parameters_.overlay_known(server.pool->welcome.defaults, client.session.startup);
  const std::string text = differences(parameters_.names(), *server.pool->welcome.defaults, *client.session.parameters);
  if (!text.empty()) host_.log(LogLevel::debug, &server, "varcache_apply: " + text);
  log_spellings(server, client);
}

// In the server's spelling, so that a comparison tells whether a RESET has changed them.
void SessionSettings::respell_startup(Client& client) {
  Parameters& requested = client.session.startup;
  for (size_t i = 0; i < parameters_.names().size(); ++i) {
    if (requested->values[i] && client.session.parameters->values[i])
      requested = parameters_.with(requested, i, *client.session.parameters->values[i]);
  }
}

// On a connection of its own RESET goes back to what the startup packet said, which this server has never seen. True:
// that is set again, and the client's ReadyForQuery waits for it, so that it knows its encoding and time zone before it
// goes on.
bool SessionSettings::restore_startup(Server& server) {
  const Client& client = *server.client;
  if (server.transaction.status() == 'E' || !server.requests.clean() || client.pass != 0) return false;
  // Our query would take the transaction's snapshot. Where no text tells what was reset, it waits for the transaction's
  // end.
  if (server.left.traces.reset_names.empty() && server.transaction.status() != 'I') return false;
  server.left.undone = server.transaction.status() != 'I' && (server.left.traces.kinds & trace::function) != 0;
  const std::vector<std::string> names = std::exchange(server.left.traces.reset_names, {});
  if (!client.session.startup) return false;
  const auto named = [&](std::string_view name) {
    return std::ranges::any_of(names, [&](const std::string& each) {
      return each == "all" || iequals(each, name) || (each == "session_authorization" && name == "role");
    });
  };
  ParameterSet requested = *client.session.startup;
  std::erase_if(requested.own, [&](const Setting& setting) {
    return !named(setting.name) && !may_be_reset_unseen(server, setting.name);
  });
  for (size_t i = 0; i < parameters_.names().size(); ++i) {
    // The client may have chosen the server's default, which then looks like the result of a RESET.
    const Parameters& before = client.session.before_call;
    const bool unchanged = before && before->values[i] == client.session.parameters->values[i];
    const std::string& name = parameters_.names()[i];
    if (!named(name) && (unchanged || !may_be_reset_unseen(server, name))) requested.values[i].reset();
  }
  const bool functions = server.pool->access.setting_functions;
  std::string prefix = StartupResets::take_privileged(server, requested.own);
  const std::string sql =
      parameters_.restore_query(requested, *client.session.parameters, functions, role_after_reset(server));
  if (prefix.empty() && sql.empty()) return false;
  if (server.transaction.status() == 'I' &&
      (server.left.hinders_queries || std::ranges::any_of(server.parameters->own, affects_plans, &Setting::name)))
    prefix.insert(0, "SET LOCAL jit_expressions=off;");
  if (server.transaction.status() == 'I') prefix.insert(0, kReadCommitted);
  send_restore(server, prefix + sql);
  server.requests.push(Request::query);
  server.naming.own_unnamed = false;
  server.ours.restoring =
      std::make_unique<RestoreAttempts>(std::move(prefix), std::move(requested), functions, role_after_reset(server));
  ++server.ours.hidden;
  return true;
}

void SessionSettings::send_restore(Server& server, std::string_view sql) {
  std::string message;
  wire::append_query(message, sql);
  send(server, message);
}

void SessionSettings::read_restore_response(Server& server, const wire::Message& message, std::string_view raw) {
  if (message.type == wire::backend::parameter_status) server.ours.reports.hold(message.body, server.reported);
  if (message.type == wire::backend::data_row) server.ours.restoring->read_row(message.body);
  if (message.type != wire::backend::error_response) return;
  if (server.transaction.status() == 'I') return server.ours.restoring->read_error(message.body);
  // The error aborts the client's transaction, including the RESET.
  use<Batch>().pass(raw);
  use<RelayOutput>().send_batch(*server.client);
}

// False: another query has been sent, or the client has been disconnected.
bool SessionSettings::restore_answered(Server& server) {
  Client& client = *server.client;
  RestoreAttempts& attempts = *server.ours.restoring;
  if (const std::string sql = attempts.next_query(parameters_, *client.session.parameters); !sql.empty()) {
    send_restore(server, sql);
    return false;
  }
  if (const std::optional<std::string> error = attempts.error()) {
    close_unrestored(client, *error);
    return false;
  }
  server.ours.restoring.reset();
  --server.ours.hidden;
  return true;
}

// Answers to our own Queries in front of the client's; what follows them is the client's.
size_t SessionSettings::hidden_responses(Server& server, std::string_view in) {
  size_t done = 0;
  wire::Message message;
  while (server.ours.hidden != 0) {
    const wire::Scan scan = wire::read_message(in.substr(done), message);
    if (scan == wire::Scan::incomplete) return done;
    if (scan == wire::Scan::invalid) {
      server.close("server sent an invalid message");
      return in.size();
    }
    if (server.ours.restoring && message.type == wire::backend::ready_for_query) {
      if (restore_answered(server)) return done;
      if (server.client->dead) return in.size();
      done += message.size();
      continue;
    }
    if (use<RecoveryDriver>().ends_server(server, message)) return in.size();
    if (server.reset.pipeline.pending()) {  // its notifications are another client's
      done += message.size();
      if (message.type == wire::backend::parameter_status) use<ResponseRelay>().on_parameter(server, message.body);
      if (!use<SessionReset>().read_response(server, message)) return in.size();
      continue;
    }
    if (server.ours.restoring) read_restore_response(server, message, in.substr(done, message.size()));
    if (message.type == wire::backend::notification_response)
      use<RelayOutput>().send_notification(server, in.substr(done, message.size()));
    done += message.size();
    if (message.type == wire::backend::parameter_status) use<ResponseRelay>().on_parameter(server, message.body);
    if (message.type == wire::backend::error_response && !server.ours.restoring) {
      const auto fields = wire::parse_error_response(message.body);
      server.ours.refusal = fields ? fields->message : "malformed error message";
    }
    if (message.type == wire::backend::ready_for_query && --server.ours.hidden == 0 && !preface_answered(server))
      return in.size();
  }
  return done;
}

// False: the client has gone, and its server.
bool SessionSettings::preface_answered(Server& server) {
  Client& client = *server.client;
  if (!server.ours.refusal.empty()) {
    // Its statement is on its way, and may have been carried out without its settings.
    close_unrestored(client, std::exchange(server.ours.refusal, {}));
    return false;
  }
  if (!server.ours.preface.empty()) settings_fit(server);
  server.ours.preface.clear();
  use<CancelRequests>().send_late_cancels(server);
  return true;
}

void SessionSettings::close_unrestored(Client& client, const std::string& reason) {
  const std::string text = "the settings of this session could not be restored (" + reason +
                           "): whether the statement was carried out is not known";
  client.close({.sqlstate = "08007", .text = text});
}

}  // namespace pgdba::pool
