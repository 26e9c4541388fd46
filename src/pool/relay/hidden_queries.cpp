#include "pool/relay/hidden_queries.h"

#include "pool/session/placeholders.h"

namespace pgdba::pool {

size_t HiddenQueries::responses(Server& server, std::string_view in) {
  SessionSettings& settings = server.session.settings;
  size_t done = 0;
  for (wire::Message message; server.hidden_queries != 0; done += message.size()) {
    const wire::Scan scan = wire::read_message(in.substr(done), message);
    if (scan == wire::Scan::incomplete) return done;
    if (scan == wire::Scan::invalid) {
      server.close("server sent an invalid message");
      return in.size();
    }
    if (settings.restores() && message.type == wire::backend::ready_for_query) {
      const Step step = settings.restore_answered();
      if (step != Step::taken) return step == Step::lost ? in.size() : done;
    } else if (use<RecoveryDriver>().ends_server(server, message) ||
               !(server.session.reset.pending() ? read_reset(server, message)
                                                : read(server, message, in.substr(done, message.size())))) {
      return in.size();
    }
  }
  return done;
}

// False: the client is being closed.
bool HiddenQueries::read(Server& server, const wire::Message& message, std::string_view raw) {
  if (server.session.settings.read_hidden(message)) {
    context_.batch.pass(raw);
    server.guard.send_batch();
  }
  if (message.type == wire::backend::notification_response) SessionReports::send_notification(server, raw);
  if (message.type == wire::backend::parameter_status) use<SessionReports>().parameter_status(server, message.body);
  if (message.type != wire::backend::ready_for_query || --server.hidden_queries != 0) return true;
  if (!server.session.settings.preface_answered()) return false;
  use<CancelRequests>().send_late_cancels(server);
  return true;
}

// Its notifications are another client's. False: the server cannot continue.
bool HiddenQueries::read_reset(Server& server, const wire::Message& message) {
  switch (message.type) {
    case wire::backend::error_response: reset_failed(server, message.body); return false;
    case wire::backend::ready_for_query: server.close("server sent an unexpected ReadyForQuery"); return false;
    case wire::backend::parameter_status: use<SessionReports>().parameter_status(server, message.body); return true;
    case wire::backend::command_complete: server.session.reset.command_completed(); return true;
    default: return true;
  }
}

void HiddenQueries::repeat_elsewhere(Server& server, std::string_view why) {
  Client& client = *server.client;
  server.statements.undo_pending();
  client.statements.set_unnamed(server.session.reset.unnamed());
  client.held.insert(0, *server.session.reset.repeatable_requests());
  server.parting.cut_off = std::exchange(client.pass, 0) != 0;
  server.internal_query = InternalQuery::handover;  // none of its client's requests counts as sent
  client.want_input(false);
  server.close(why);
}

void HiddenQueries::reset_failed(Server& server, std::string_view error_body) {
  Client& client = *server.client;
  const wire::ErrorFields error = wire::parse_error_response(error_body).value_or(wire::ErrorFields{});
  const bool interrupted = error.sqlstate.starts_with("57") || error.sqlstate == "26000";
  if (server.session.reset.failed_in_settings() && !interrupted) {
    const std::string notice = drop_rejected_placeholder(client, error.sqlstate, error.message);
    const std::string text = "invalid server parameter: " + std::string(error.message);
    if (notice.empty()) return client.close({.sqlstate = error.sqlstate, .text = text});
    client.send(notice);
  }
  if (error.severity != "ERROR") note_loss(*server.pool);
  if (server.pool->access.reset == ResetMethod::pipeline) server.pool->access.reset = ResetMethod::query;
  const std::string why = std::string(kResetFailed).append(error.message);
  if (server.session.reset.repeatable_requests() != nullptr && !server.guard.progress().canceled)
    return repeat_elsewhere(server, why);
  if (use<RecoveryDriver>().take_over(server, LossCause::superseded, why)) return;
  const std::string text =
      "the server connection could not be reset (" + std::string(error.message) + "): the statement was not executed";
  client.close({.sqlstate = "08006", .text = text});
}

}  // namespace pgdba::pool
