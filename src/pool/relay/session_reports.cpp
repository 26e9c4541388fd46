#include "pool/relay/session_reports.h"

namespace pgdba::pool {

void SessionReports::command_completed(Server& server, std::string_view tag) const {
  ServerSession& session = server.session;
  server.transaction.command_completed();
  if (tag.starts_with('C') || tag.starts_with('A') || tag.starts_with("DO"))
    return session.calls.command_completed(tag);
  if (!tag.starts_with('D') && !tag.starts_with('R')) return;
  const bool discards = tag.starts_with("DISCARD ALL");
  const bool reads_texts = server.client != nullptr && server.client->tracking != Tracking::off;
  if (!reads_texts && (discards || tag.starts_with("RESET"))) session.set_needs_restore(true);
  if (tag.starts_with("DISCARD SEQUENCES")) session.sequences.discard_completed();
  if (!discards && !tag.starts_with("DEALLOCATE")) return;
  session.reset.forget_statements();
  if (!discards && !tag.starts_with("DEALLOCATE ALL")) return server.statements.deallocated_one();
  if (discards && server.client == nullptr) server.parameters = parameters_.with_own(server.parameters, {});
  server.statements.deallocated_all();
  session.tracker.forget_statements();
  server.login_statement.forget();
}

void SessionReports::parameter_status(Server& server, std::string_view body) const {
  const auto parsed = wire::parse_parameter_status(body);
  if (!parsed) return;
  const auto update = [&](auto& values) {
    for (auto& [name, value] : values) {
      if (name == parsed->name) value = parsed->value;
    }
  };
  if (server.internal_query == InternalQuery::verify) update(server.login->welcome);  // a promotion changes them
  update(server.reported);
  const auto index = parameters_.index_of(parsed->name);
  if (!index) return use<Admission>().on_untracked(server, parsed->name, parsed->value);
  server.parameters = parameters_.with(server.parameters, *index, parsed->value);
  const bool of_client = server.hidden_queries == 0 || server.session.settings.restores();
  if (server.client == nullptr || server.internal_query != InternalQuery::none || !of_client) return;
  server.guard.parameter_changes();
  server.client->parameters = parameters_.with(server.client->parameters, *index, parsed->value);
}

bool SessionReports::is_own_notification(const Server& server, std::string_view message) {
  return message.size() >= wire::kHeadSize + 4 && wire::load_u32(message.data() + wire::kHeadSize) == server.key.pid;
}

void SessionReports::send_notification(Server& server, std::string_view message) {
  std::string copy(message);
  if (is_own_notification(server, message))
    wire::store_u32(copy.data() + wire::kHeadSize, static_cast<uint32_t>(server.client->cancel_key >> 32));
  server.client->send(copy);
}

}  // namespace pgdba::pool
