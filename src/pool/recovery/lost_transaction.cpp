#include "pool/recovery/lost_transaction.h"

#include <algorithm>

#include "base/text.h"
#include "pool/recovery/commit_guard.h"
#include "wire/pg_build.h"

namespace pgdba::pool {

namespace {

constexpr uint32_t kRestorable = trace::channel | trace::prepared;
constexpr uint32_t kNeverRestored = trace::temporary | trace::cursor | trace::lock | trace::irreversible;
constexpr uint32_t kNeverRepeated = trace::unrepeatable | trace::signals;
constexpr uint32_t kSessionChanges = trace::sets | trace::settings | trace::resets | kRestorable;

Outcome outcome_of(const Backend& server, const GuardedTransaction& guard, const std::vector<Request>& outstanding) {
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
  if (guard.access != Access::none && server.pool_base->database->route != Route::replica)
    return Outcome::presumed_read;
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

bool restores_listen(const Backend& server) {
  const std::string* value = server.session_value("pgdba.restore_listen", &SessionStart::restore_listen);
  if (value == nullptr) return server.context->settings.restore_listen;
  return iequals(*value, "on") || iequals(*value, "true") || iequals(*value, "yes") || *value == "1";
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

}  // namespace

FailedTransaction::State CommitGuard::failure_of() const {
  FailedTransaction::State state{.in_block = current_.in_block && current_.ending == Control::none,
                                 .reported = current_.batch_failed || server_.transaction.failed(),
                                 .skipping = current_.batch_failed,
                                 .unread = client().pass,
                                 .portals = current_.portals};
  // The server's unnamed statement may be that of another client.
  if (!current_.parsed_unnamed && !server_.own_unnamed)
    state.portals.unnamed_statement = statements_.names().unnamed() ? statements_.names().unnamed()->effect : Effect{};
  for (const Undo& pending : server_.requests.pending()) {
    const StatementRef* statement = statements_.names().find(pending.client_name);
    if (statement != nullptr) state.parsed[pending.client_name] = (*statement)->effect;
  }
  return state;
}

// False: the session has state that cannot be created again.
bool CommitGuard::describe_session(LostTransaction& lost) const {
  const Traces& traces =
      server_.internal_query == InternalQuery::session ? session_.tracker.checked_traces() : session_.traces();
  const uint32_t kinds = traces.kinds;
  if ((session_.session().pins() & ~kRestorable) != 0 || (kinds & kNeverRestored) != 0) return false;
  if ((kinds & kNeverRepeated) != 0 && current_.commit != CommitState::ended) return false;
  if (((session_.session().pins() | kinds) & trace::channel) != 0 && !restores_listen(server_)) return false;
  lost.subject.calls = references_to(traces.functions, server_.has_utf8_session());
  if (traces.functions.size() >= Traces::kMostFunctions || lost.subject.calls.size() != traces.functions.size())
    return false;
  if (session_.session().pins() != 0) {
    const size_t parser = space().parser_settings(*lost.parameters)->hash;
    const auto commands = session_.session().objects() != nullptr
                              ? session_.session().objects()->commands(session_.session().pins(), parser)
                              : std::nullopt;
    if (!commands) return false;
    wire::append_query(lost.restore_requests, *commands);
  }
  lost.follows_commit = current_.follows_commit;
  lost.commit_changes_session =
      (kinds & kSessionChanges) != 0 || (session_.session().pins() != 0 && (kinds & trace::releases) != 0);
  // PREPARE, DEALLOCATE and DISCARD ALL are not transactional.
  lost.rollback_changes_session =
      (kinds & trace::prepared) != 0 ||
      ((kinds & trace::deallocates) != 0 && (session_.session().pins() | (kinds & trace::resets)) != 0);
  const bool only_session_commands =
      current_.access == Access::none && current_.journal.complete() && !current_.had_error;
  if (lost.commit_changes_session && current_.commit == CommitState::ended && !server_.requests.unsynced() &&
      only_session_commands && !current_.follows_commit) {
    lost.restore_requests += current_.journal.requests();
    lost.commit_changes_session = false;
  }
  return true;
}

std::optional<LostTransaction> CommitGuard::describe_loss() const {
  if (server_.pass != 0 && server_.internal_query == InternalQuery::none)
    return std::nullopt;  // the client has half a message
  LostTransaction lost;
  lost.outstanding =
      current_.block_step != BlockStep::none ? std::vector{Request::query} : server_.requests.of_client();
  lost.outcome = outcome_of(server_, current_, lost.outstanding);
  const bool may_complete = lost.outcome != Outcome::not_committed && current_.barrier == Barrier::closed;
  if (client().pass != 0 && (may_complete || lost.outcome == Outcome::completed)) return std::nullopt;
  lost.parameters = current_.parameters_before ? current_.parameters_before : client().parameters;
  if (lost.outcome == Outcome::unknown || !describe_session(lost)) return std::nullopt;
  lost.id = current_.id;
  lost.start = current_start(server_.starts);
  lost.backend_pid = server_.key.pid;
  lost.running = !server_.requests.empty();
  lost.interrupted = current_.interrupted;
  lost.repeated = recovery_->repeated_;
  lost.saw_results = current_.mode == RecoveryMode::replay && current_.journal.responses().size() != 0;
  lost.ending = current_.ending;
  // The client's parameters include the changes that would have been reported with the next ReadyForQuery.
  lost.withheld = current_.withheld + ParameterReports(session_.settings.reports()).release(server_.reported);
  for (size_t i = 0; i < space().names().size(); ++i) {
    const std::optional<std::string>& value = lost.parameters->values[i];
    if (value && value != client().parameters->values[i])
      wire::append_parameter_status(lost.withheld, space().names()[i], *value);
  }
  lost.completion = completion_of(current_, lost.outstanding);
  lost.failure = failure_of();
  lost.names_if_completed = statements_.names().copy();
  lost.names_before = current_.journal.names_before(lost.names_if_completed);
  lost.ignores_errors = recovery_->ignores_errors_;
  lost.subject.catalog = session_.catalog.attached();
  lost.subject.began_at = current_.began_at;
  lost.subject.follows_unread_ddl = current_.follows_unread_ddl;
  lost.subject.server = server_.traits;
  lost.subject.standard_strings = space().parser_settings(*lost.parameters)->values[1] != "off";
  const bool changes_parser = session_.has(trace::parsing);
  const sql::Quoting quoting =
      changes_parser ? sql::Quoting::unknown : space().parser_settings(*lost.parameters)->quoting;
  const auto statements_of = [&](std::string_view requests) {
    return source_of(requests, lost.names_before, quoting, server_.has_utf8_session());
  };
  if (lost.outcome == Outcome::presumed_read && current_.journal.complete())
    lost.subject.statements = statements_of(requests_in_doubt(current_));
  // Like the login checks, this needs the catalogs of real PostgreSQL.
  if (lost.outcome != Outcome::completed && current_.access != Access::none && settings().check_logins) {
    lost.subject.repeatable = statements_of(current_.journal.requests());
    if (!current_.journal.complete()) lost.subject.repeatable->behavior.dynamic = true;
  }
  return lost;
}

}  // namespace pgdba::pool
