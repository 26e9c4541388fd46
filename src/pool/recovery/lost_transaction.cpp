#include "pool/recovery/lost_transaction.h"

#include <algorithm>

#include "base/text.h"
#include "pool/catalog/function_calls.h"
#include "pool/recovery/primary_starts.h"
#include "pool/relay/relay_text.h"
#include "wire/pg_build.h"

namespace pgdba::pool {

namespace {

constexpr uint32_t kRestorable = trace::channel | trace::prepared;
constexpr uint32_t kNeverRestored = trace::temporary | trace::cursor | trace::lock | trace::irreversible;
constexpr uint32_t kNeverRepeated = trace::unrepeatable | trace::signals;
constexpr uint32_t kSessionChanges = trace::sets | trace::settings | trace::resets | kRestorable;

Outcome outcome_of(const Server& server, const std::vector<Request>& outstanding) {
  const GuardedTransaction& guard = server.guard;
  switch (guard.commit) {
    case CommitState::unguarded: return Outcome::unknown;
    case CommitState::ended: return Outcome::completed;
    case CommitState::unsent:
      return !guard.in_block && server.requests.clean() ? Outcome::completed : Outcome::not_committed;
    case CommitState::sent: break;
  }
  const auto batches = std::ranges::count_if(outstanding, [](Request each) { return ends_batch(each); });
  if (guard.batch_failed && (batches <= 1 || guard.barrier == Barrier::closed)) return Outcome::not_committed;
  if (guard.ending == Control::rollback) return Outcome::completed;
  if (guard.id != 0) return Outcome::commit_sent;
  if (guard.id_checked) return Outcome::no_effect;
  if (guard.access != Access::none && server.pool->database->route != Route::replica) return Outcome::presumed_read;
  return guard.ending == Control::commit ? Outcome::no_effect : Outcome::not_committed;
}

// The guard has sent the end of the transaction only when nothing else was outstanding.
std::string completion_of(const GuardedTransaction& guard, const std::vector<Request>& outstanding) {
  std::string responses = guard.block_step != BlockStep::none ? guard.last_tag : std::string();
  const bool owes_tag = guard.ending != Control::none && guard.commit != CommitState::ended;
  for (const Request request : outstanding) {
    if (request == Request::parse) wire::append_parse_complete(responses);
    if (request == Request::bind) wire::append_bind_complete(responses);
    if (request == Request::close) wire::append_close_complete(responses);
    if (request == Request::describe) wire::append_no_data(responses);
    if (owes_tag && (request == Request::execute || request == Request::query))
      wire::append_command_complete(responses, guard.ending == Control::commit ? "COMMIT" : "ROLLBACK");
    if (ends_batch(request)) wire::append_ready_for_query(responses, 'I');
  }
  return responses;
}

bool restores_listen(const Server& server, const Settings& settings) {
  const std::string* value = session_value(server, "pgdba.restore_listen", &SessionStart::restore_listen);
  if (value == nullptr) return settings.restore_listen;
  return iequals(*value, "on") || iequals(*value, "true") || iequals(*value, "yes") || *value == "1";
}

// False: the session has state that cannot be created again.
bool describe_session(const Server& server, const ParameterSpace& space, const Settings& settings,
                      LostTransaction& lost) {
  const Session& session = server.client->session;
  const GuardedTransaction& guard = server.guard;
  const Traces& traces = server.internal_query == InternalQuery::session ? server.left.asked : server.left.traces;
  const uint32_t kinds = traces.kinds;
  if ((session.pins & ~kRestorable) != 0 || (kinds & kNeverRestored) != 0) return false;
  if ((kinds & kNeverRepeated) != 0 && guard.commit != CommitState::ended) return false;
  if (((session.pins | kinds) & trace::channel) != 0 && !restores_listen(server, settings)) return false;
  lost.subject.calls = references_to(traces.functions, has_utf8_session(server));
  if (traces.functions.size() >= Traces::kMostFunctions || lost.subject.calls.size() != traces.functions.size())
    return false;
  if (session.pins != 0) {
    const size_t parser = space.parser_settings(*lost.parameters)->hash;
    const auto commands = session.objects ? session.objects->commands(session.pins, parser) : std::nullopt;
    if (!commands) return false;
    wire::append_query(lost.restore_requests, *commands);
  }
  lost.follows_commit = guard.follows_commit;
  lost.commit_changes_session = (kinds & kSessionChanges) != 0 || (session.pins != 0 && (kinds & trace::releases) != 0);
  // PREPARE, DEALLOCATE and DISCARD ALL are not transactional.
  lost.rollback_changes_session = (kinds & trace::prepared) != 0 ||
                                  ((kinds & trace::deallocates) != 0 && (session.pins | (kinds & trace::resets)) != 0);
  const bool only_session_commands = guard.access == Access::none && guard.journal.complete() && !guard.had_error;
  if (lost.commit_changes_session && guard.commit == CommitState::ended && !server.requests.unsynced() &&
      only_session_commands && !guard.follows_commit) {
    lost.restore_requests += guard.journal.requests();
    lost.commit_changes_session = false;
  }
  return true;
}

// The transaction that follows the last batch of a pipeline is not in doubt, and may be about to write.
std::string_view requests_in_doubt(const GuardedTransaction& guard) {
  const std::string_view all = guard.journal.requests();
  if (guard.ending != Control::none) return all;
  size_t end = 0;
  wire::Message message;
  for (size_t at = 0; wire::read_message(all.substr(at), message) == wire::Scan::complete; at += message.size()) {
    if (ends_batch(message.type)) end = at + message.size();
  }
  return all.substr(0, end);
}

FailedTransaction::State failure_of(const Server& server) {
  const GuardedTransaction& guard = server.guard;
  const Session& session = server.client->session;
  FailedTransaction::State state{.in_block = guard.in_block && guard.ending == Control::none,
                                 .reported = guard.batch_failed || server.transaction.failed(),
                                 .skipping = guard.batch_failed,
                                 .unread = server.client->pass,
                                 .portals = guard.portals};
  // The server's unnamed statement may be that of another client.
  if (!guard.parsed_unnamed && !server.naming.own_unnamed)
    state.portals.unnamed_statement = session.unnamed ? session.unnamed->effect : Effect{};
  for (const Undo& pending : server.requests.pending()) {
    const StatementRef* statement = session.statements ? session.statements->find(pending.client_name) : nullptr;
    if (statement != nullptr) state.parsed[pending.client_name] = (*statement)->effect;
  }
  return state;
}

}  // namespace

StatementNames names_of(const Session& session) {
  return {session.statements ? *session.statements : ClientStatements(), session.unnamed};
}

std::optional<LostTransaction> describe_loss(const Server& server, const ParameterSpace& space,
                                             const Settings& settings) {
  const GuardedTransaction& guard = server.guard;
  const Session& session = server.client->session;
  if (server.pass != 0 && server.internal_query == InternalQuery::none)
    return std::nullopt;  // the client has half a message
  LostTransaction lost;
  lost.outstanding = guard.block_step != BlockStep::none ? std::vector{Request::query} : server.requests.of_client();
  lost.outcome = outcome_of(server, lost.outstanding);
  const bool may_complete = lost.outcome != Outcome::not_committed && guard.barrier == Barrier::closed;
  if (server.client->pass != 0 && (may_complete || lost.outcome == Outcome::completed)) return std::nullopt;
  lost.parameters = guard.parameters_before ? guard.parameters_before : session.parameters;
  if (lost.outcome == Outcome::unknown || !describe_session(server, space, settings, lost)) return std::nullopt;
  lost.id = guard.id;
  lost.term = server.term;
  lost.start = current_start(server.starts);
  lost.member = server.member;
  lost.backend_pid = server.key.pid;
  lost.running = !server.requests.empty();
  lost.interrupted = guard.interrupted;
  lost.repeated = session.repeated;
  lost.saw_results = guard.mode == RecoveryMode::replay && guard.journal.responses().size() != 0;
  lost.ending = guard.ending;
  // session.parameters includes the changes that would have been reported with the next ReadyForQuery.
  lost.withheld = guard.withheld + ParameterReports(server.ours.reports).release(server.reported);
  for (size_t i = 0; i < space.names().size(); ++i) {
    const std::optional<std::string>& value = lost.parameters->values[i];
    if (value && value != session.parameters->values[i])
      wire::append_parameter_status(lost.withheld, space.names()[i], *value);
  }
  lost.completion = completion_of(guard, lost.outstanding);
  lost.failure = failure_of(server);
  lost.names_if_completed = names_of(session);
  lost.names_before = guard.journal.names_before(lost.names_if_completed);
  lost.ignores_errors = session.ignores_errors;
  lost.subject.catalog = server.catalog;
  lost.subject.began_at = guard.began_at;
  lost.subject.server = server.traits;
  lost.subject.standard_strings = space.parser_settings(*lost.parameters)->values[1] != "off";
  const bool changes_parser = (server.left.traces.kinds & trace::parsing) != 0;
  const sql::Quoting quoting =
      changes_parser ? sql::Quoting::unknown : space.parser_settings(*lost.parameters)->quoting;
  const auto statements_of = [&](std::string_view requests) {
    return source_of(requests, lost.names_before, quoting, has_utf8_session(server));
  };
  if (lost.outcome == Outcome::presumed_read && guard.journal.complete())
    lost.subject.statements = statements_of(requests_in_doubt(guard));
  // Like the login checks, this needs the catalogs of real PostgreSQL.
  if (lost.outcome != Outcome::completed && guard.access != Access::none && settings.check_logins) {
    lost.subject.repeatable = statements_of(guard.journal.requests());
    if (!guard.journal.complete()) lost.subject.repeatable->behavior.dynamic = true;
  }
  return lost;
}

}  // namespace pgdba::pool
