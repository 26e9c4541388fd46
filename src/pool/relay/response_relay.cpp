#include "pool/relay/response_relay.h"

#include <algorithm>
#include <utility>

#include "pool/catalog/function_calls.h"
#include "pool/closer.h"
#include "pool/login/admission.h"
#include "pool/login/server_login.h"
#include "pool/prepared/statement_relay.h"
#include "pool/recovery/commit_guard.h"
#include "pool/recovery/query_block.h"
#include "pool/recovery/recovery.h"
#include "pool/recovery/recovery_driver.h"
#include "pool/relay/batch.h"
#include "pool/relay/canceled_commits.h"
#include "pool/relay/dispatcher.h"
#include "pool/relay/internal_queries.h"
#include "pool/relay/output.h"
#include "pool/servers/assignment.h"
#include "pool/session/session_settings.h"
#include "pool/session/session_tracker.h"
#include "pool/session/startup_resets.h"
#include "wire/pg_frame.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

// Adds the generated responses that are due, except in the middle of a message.
void ResponseRelay::emit_due(Server& server, MessageCursor& cursor) {
  if (server.pass != 0 && settings_.rules.whole_messages) return;
  while (auto request = server.requests.due_fake()) {
    use<Batch>().pass_before(cursor);
    char* own = use<Batch>().own(wire::kHeadSize);
    own[0] = *request == Request::parse ? wire::backend::parse_complete : wire::backend::close_complete;
    wire::store_u32(own + 1, wire::kMinLength);
    if (use<Batch>().full()) use<RelayOutput>().send_batch(*server.client);
  }
}

// The responses before the current one are still sent to the client.
ResponseRelay::Response ResponseRelay::flush_and_close(Server& server, MessageCursor& cursor, std::string_view why) {
  use<Batch>().pass_before(cursor);
  use<RelayOutput>().send_batch(*server.client);
  server.close(why);
  return Response::lost;
}

// From version 18 on, a Query behind an Execute can leave the pipeline's transaction open. A Sync that follows directly
// reports an idle session without committing, and the backend's next command fails.
ResponseRelay::Response ResponseRelay::abandon_block(Server& server, MessageCursor& cursor) {
  constexpr CloseReason kNotCommitted{
      .sqlstate = "0A000", .text = "a simple query between Execute and Sync is not supported by this server: the transaction was rolled back"};
  use<Batch>().pass_before(cursor);
  use<RelayOutput>().send_batch(*server.client);
  server.client->close(server.requests.size() == 1 ? kNotCommitted : kCommitUnknown);
  return Response::lost;
}

[[gnu::always_inline]] inline ResponseRelay::Response ResponseRelay::take_ready(Server& server, MessageCursor& cursor) {
  Client& client = *server.client;
  Requests& requests = server.requests;
  if (server.transaction.status() == 'T' && cursor.body() == "I" && requests.syncs_after_query()) [[unlikely]] return abandon_block(server, cursor);
  if (cursor.size != 6 || !requests.ready()) return flush_and_close(server, cursor, "server sent an unexpected ReadyForQuery");
  server.transaction.ready(cursor.at[5]);
  server.copying = false;
  if (GuardedTransaction& guard = server.guard; guard.active()) {
    if (!guard.complex && requests.empty()) {
      guard.commit = CommitState::ended;
      guard.barrier = Barrier::closed;
      client.session.repeated = false;
    } else {
      use<CommitGuard>().ready(server, cursor);
    }
  }
  if ((server.left.defines || server.left.texts.count != 0 || (server.left.traces.kinds & trace::call) != 0) && cursor.at[5] == 'I')
    use<FunctionCalls>().transaction_ends(server);
  if (server.left.undone && use<SessionSettings>().restore_startup(server)) [[unlikely]] return Response::hidden;
  if (!server.ours.reports.empty()) [[unlikely]] {
    const std::string reports = server.ours.reports.release(server.reported);
    use<Batch>().pass_before(cursor);
    use<Batch>().pass(reports);
    use<RelayOutput>().send_batch(client);
  }
  // The server is released between transactions, except in session mode and for replication.
  const bool assigned_by_transaction = !client.session_mode && !client.replication;
  Stats& stats = server.pool->stats;
  ++stats.queries;
  stats.query_us += static_cast<uint64_t>(now() - client.request_at);
  if (server.transaction.status() == 'I') {
    ++stats.transactions;
    stats.transaction_us += static_cast<uint64_t>(now() - client.transaction_at);
  } else if (client.pool->mode == PoolMode::statement && assigned_by_transaction) {
    use<Batch>().pass_before(cursor);
    use<RelayOutput>().send_batch(client);
    client.close({.text = "transaction blocks not allowed in statement pooling mode"});
    return Response::lost;
  }
  if (requests.empty()) {
    server.transaction.requests_answered();
    server.naming.forgets = server.naming.hidden_rows = server.naming.looks = false;
    server.naming.deallocated.clear();
    server.cancel_again = false;
  }
  if (server.transaction.status() != 'I') {
    client.input_at = now();  // from now on it is idle in its transaction
    return Response::shown;
  }
  if (!assigned_by_transaction || (!requests.empty() && settings_.rules.owes_nothing)) return Response::shown;
  if (server.guard.waiting && !client.held.empty()) [[unlikely]] return Response::shown;  // its pipeline continues on this server
  if (client.session.pins != 0 && use<SessionTracker>().unknown_of(server) == 0) [[unlikely]] {
    if (requests.empty()) server.left.traces = {};  // they describe only the running transaction
    return Response::shown;                         // it keeps its server
  }
  // It expects the rest of a message, or may send more, so no other client can use it.
  if (settings_.rules.owes_nothing && (client.pass != 0 || !requests.certain())) server.close_when_free = true;
  return Response::last;
}

ResponseRelay::Response ResponseRelay::take_error(Server& server, MessageCursor& cursor) {
  if (!cursor.whole() && cursor.size < kMaxSeen) return Response::incomplete;
  server.copying = false;
  const std::string_view body = cursor.body();
  if (StartupResets::restores_after_discard(server)) {
    if (const auto error = wire::parse_error_response(body); error && error->severity == "ERROR") {
      use<Batch>().pass_before(cursor);
      use<RelayOutput>().send_batch(*server.client);
      use<SessionSettings>().close_unrestored(*server.client, std::string(error->message));
      return Response::lost;
    }
  }
  const Requests::Failed failed = server.requests.error();
  use<StatementRelay>().undo(server, failed);
  if (cursor.whole()) on_error(server, body, failed.duplicate || failed.outdated || failed.refused);
  server.naming.looks = false;
  server.naming.parsed = nullptr;
  if (std::exchange(server.ours.discards, false)) server.left.stranger = true;
  if ((server.left.traces.kinds & trace::setting) != 0) server.left.traces.kinds |= trace::listed;
  std::string replacement = cursor.whole() ? StatementRelay::client_error(server, failed, body) : std::string();
  if (replacement.empty() && cursor.whole() && server.ours.insertions) replacement = server.ours.insertions->with_client_position(cursor.seen());
  if (server.guard.active()) {
    if (std::string other = use<CommitGuard>().failed(server, cursor); !other.empty()) replacement = std::move(other);
  }
  return replacement.empty() ? Response::shown : replace(server, cursor, replacement);
}

ResponseRelay::Response ResponseRelay::replace(Server& server, MessageCursor& cursor, std::string_view replacement) {
  use<Batch>().pass_before(cursor);
  use<Batch>().pass(replacement);
  use<RelayOutput>().send_batch(*server.client);  // while `replacement` exists
  return Response::hidden;
}

bool ResponseRelay::ends_server(Server& server, MessageCursor& cursor) {
  if (!server.guard.active() || !cursor.whole() || !use<RecoveryDriver>().announced_loss(server, cursor.body())) return false;
  // A dying backend flushes its partial results together with this message. They would prevent a retry.
  GuardedTransaction& guard = server.guard;
  if (guard.mode == RecoveryMode::retry && !server.client->recovery && guard.journal.can_withhold()) guard.withholds = true;
  use<Batch>().pass_before(cursor);
  use<RelayOutput>().send_batch(*server.client);
  if (use<RecoveryDriver>().ends_server(server, {*cursor.at, cursor.body()})) return true;
  use<CommitGuard>().release_output(server);
  return false;
}

[[gnu::always_inline]] inline ResponseRelay::Response ResponseRelay::take_response(Server& server, MessageCursor& cursor) {
  Requests& requests = server.requests;
  const char type = *cursor.at;
  if (server.ours.insertions && !requests.hides_next()) [[unlikely]] {
    const bool of_rows = type == wire::backend::row_description || type == wire::backend::data_row;
    if (of_rows && server.ours.insertions->running()) return Response::hidden;
    if (type == wire::backend::command_complete && cursor.whole() && server.ours.insertions->complete(cursor.body())) return Response::hidden;
    if (type == wire::backend::ready_for_query) server.ours.insertions.reset();
  }
  if (server.guard.block_step != BlockStep::none) [[unlikely]] {
    const Step step = use<QueryBlock>().response(server, cursor);
    if (step != Step::passed) return step == Step::taken ? Response::hidden : step == Step::lost ? Response::lost : Response::incomplete;
  }
  switch (type) {
    case wire::backend::parse_complete:
      if (requests.next_parse() != nullptr) StatementRelay::note_parsed(server);
      break;
    case wire::backend::notice_response:
      if (ends_server(server, cursor)) return Response::lost;
      if (!cursor.whole() && cursor.size < kMaxSeen) return Response::incomplete;
      if (raised_in(cursor.body(), kStandbyWait) && CanceledCommits::wait_was_canceled(server)) return Response::incomplete;
      server.guard.has_notice = true;
      if (server.ours.insertions && !requests.hides_next() && cursor.whole())
        return replace(server, cursor, server.ours.insertions->with_client_position(cursor.seen()));
      [[fallthrough]];
    case wire::backend::parameter_description:
    case wire::backend::data_row:
      if (!requests.hides_next()) return Response::shown;
      if (!cursor.whole()) return Response::incomplete;
      if (type == wire::backend::parameter_description) server.naming.parsed_types = cursor.body();
      if (type == wire::backend::data_row && !CommitGuard::read_id(server, cursor.body())) use<StatementRelay>().on_parser_settings(server, cursor.body());
      return use<CommitGuard>().stops_write(server, cursor) ? Response::lost : Response::hidden;
    case wire::backend::no_data:
    case wire::backend::row_description:
      if (!requests.hides_next()) break;
      if (!cursor.whole()) return Response::incomplete;
      use<StatementRelay>().on_described(server, cursor.seen());  // the pooler's own Describe
      break;
    case wire::backend::bind_complete:
    case wire::backend::close_complete:
    case wire::backend::empty_query_response:
    case wire::backend::function_call_response:
    case wire::backend::portal_suspended: break;
    case wire::backend::command_complete:
      if (!cursor.whole() && cursor.size < kMaxSeen) return Response::incomplete;
      on_complete_tag(server, cursor.body());
      if (server.guard.ending != Control::none) CommitGuard::completed(server, cursor.body());
      server.copying = false;
      break;
    case wire::backend::ready_for_query: return cursor.whole() ? take_ready(server, cursor) : Response::incomplete;
    case wire::backend::error_response: return ends_server(server, cursor) ? Response::lost : take_error(server, cursor);
    case wire::backend::parameter_status:
      if (cursor.size > kMaxSeen) return flush_and_close(server, cursor, "server sent a parameter that is too long");
      if (!cursor.whole()) return Response::incomplete;
      if (server.left.undone || server.guard.block_step != BlockStep::none) server.ours.reports.hold(cursor.body(), server.reported);
      on_parameter(server, cursor.body());
      return server.left.undone || server.guard.block_step != BlockStep::none ? Response::hidden : Response::shown;
    case wire::backend::notification_response:
      if (!cursor.whole()) return cursor.size < kMaxSeen ? Response::incomplete : Response::shown;
      // Notifications are not part of a transaction's results, and arrive only between transactions.
      if (!is_own_notification(server, cursor.seen()) && !server.guard.active()) return Response::shown;
      use<Batch>().pass_before(cursor);
      use<RelayOutput>().send_batch(*server.client);
      use<CommitGuard>().release_output(server);
      use<RelayOutput>().send_notification(server, cursor.seen());
      return Response::hidden;
    case wire::backend::copy_in_response:
    case wire::backend::copy_both_response:
      requests.copy_in();
      use<CommitGuard>().copy_begins(server);
      [[fallthrough]];
    case wire::backend::copy_out_response: server.copying = true; return Response::shown;
    default: return Response::shown;  // COPY's data and end
  }
  return requests.answer(type) ? Response::shown : Response::hidden;
}

size_t ResponseRelay::forward(Server& server, std::string_view in) {
  Client& client = *server.client;
  MessageCursor cursor{in.data(), in.data(), in.data() + in.size(), 0};
  if (server.pass != 0) {
    const size_t more = std::min<size_t>(server.pass, in.size());
    server.pass -= static_cast<uint32_t>(more);
    cursor.at += more;
    emit_due(server, cursor);
  }
  Response response = Response::shown;
  while (response != Response::last && cursor.have() >= wire::kHeadSize) {
    const uint32_t length = wire::load_u32(cursor.at + 1);
    if (length < wire::kMinLength || !wire::is_backend_type(*cursor.at)) {
      flush_and_close(server, cursor, "server sent an invalid message");
      return in.size();
    }
    cursor.size = size_t{length} + 1;
    if (*cursor.at == wire::backend::data_row && cursor.whole() && !server.naming.hidden_rows) {  // the most frequent message
      cursor.at += cursor.size;
      continue;
    }
    // A client that has received part of a message cannot be sent an error.
    const bool collects = !cursor.whole() && server.guard.active() && cursor.size <= std::max(settings_.transaction_recovery_size, kMaxSeen);
    response = collects ? Response::incomplete : take_response(server, cursor);
    if (response == Response::lost) return in.size();
    if (response == Response::hidden && !cursor.whole()) response = Response::incomplete;
    if (response == Response::incomplete) break;
    if (response == Response::hidden) {
      use<Batch>().pass_before(cursor);
      cursor.run = cursor.at += cursor.size;
      if (use<Batch>().full()) use<RelayOutput>().send_batch(client);
      if (server.ours.restoring) break;  // the rest is read with the response to that query
    } else {
      const size_t taken = cursor.seen().size();
      server.pass = static_cast<uint32_t>(cursor.size - taken);
      cursor.at += taken;
    }
    if (server.requests.fake_is_due()) emit_due(server, cursor);
  }
  use<Batch>().pass(cursor.run, cursor.at);
  use<RelayOutput>().send_batch(client);
  const auto done = static_cast<size_t>(cursor.at - in.data());
  if (response == Response::last) return done + end_transaction(server, {cursor.at, cursor.have()});
  if (response != Response::incomplete && server.naming.stalled && !names_in_doubt(server)) {
    server.naming.stalled = false;
    client.resume();
  }
  return done;
}

// The client has its last response. Returns how much of the input after it has been consumed.
size_t ResponseRelay::end_transaction(Server& server, std::string_view rest) {
  Client& client = *server.client;
  if ((client.session.pins | use<SessionTracker>().unknown_of(server)) != 0) [[unlikely]] {
    if (client.pass != 0 || !server.requests.certain()) {  // the server cannot be queried
      client.close({.sqlstate = "08006", .text = "the state of this session could not be determined"});
      return rest.size();
    }
    use<SessionTracker>().session_stays(server);
    return rest.empty() ? 0 : use<InternalQueries>().responses(server, rest);
  }
  const bool woken = server.naming.stalled && !names_in_doubt(server);
  // Further messages are for no client.
  use<Assignment>().unlink(server);
  const size_t done = rest.empty() ? 0 : use<InternalQueries>().idle_responses(server, rest);
  if (done < rest.size()) server.close_when_free = true;  // part of an unsolicited message
  use<Assignment>().release(server);
  if (woken && !client.held.empty()) client.resume();
  return rest.size();
}

// Draws conclusions about the server from an error.
void ResponseRelay::on_error(Server& server, std::string_view body, bool expected) {
  auto fields = wire::parse_error_response(body);
  if (!fields) return;
  server.transaction.error();
  if (fields->severity == "FATAL" || fields->severity == "PANIC") {
    server.parting.said_goodbye = true;
    note_loss(*server.pool);  // its client may retry before the connection has closed
  }
  if (fields->sqlstate == "25P03") server.pool->idle_timeout.clear();  // a reload has changed it
  // A primary that refuses writes has been demoted, and is not assigned again.
  if (fields->sqlstate == "25006" && expects_primary(*server.pool)) {
    server.close_when_free = true;
    server.close_reason = "server refuses to write";
    host_.suspect_leader();
  }
  // An SQL command has created or removed one of the pooler's statement names.
  if ((fields->sqlstate == "26000" || fields->sqlstate == "42P05") && !expected &&
      fields->message.find("PGDBA_") != std::string_view::npos) {
    server.close_when_free = true;
    server.close_reason = "prepared statements have been changed";
  }
}

void ResponseRelay::on_complete_tag(Server& server, std::string_view body) {
  server.transaction.command_completed();
  if (body.starts_with('C') || body.starts_with('A') || body.starts_with("DO")) return use<FunctionCalls>().command_completed(server, body);
  if (!body.starts_with('D') && !body.starts_with('R')) return;
  const bool reads_texts = server.client != nullptr && server.client->session.tracking != Tracking::off;
  if (!reads_texts && (body.starts_with("RESET") || body.starts_with("DISCARD ALL"))) server.left.undone = true;
  if (body.starts_with("DEALLOCATE") || body.starts_with("DISCARD ALL")) server.reset.pipeline.forget_statements();
  if (body.starts_with("DISCARD SEQUENCES")) server.ours.discards = false;
  // "DEALLOCATE ALL" and "DISCARD ALL", NUL included.
  static constexpr std::string_view deallocate("DEALLOCATE ALL", 15), discard("DISCARD ALL", 12);
  static constexpr std::string_view one("DEALLOCATE", 11);
  if (body == one && !server.naming.deallocated.empty() && server.client != nullptr) {
    CommitGuard::name_changes(*server.client, server.naming.deallocated);
    server.client->session.statements->remove(std::exchange(server.naming.deallocated, {}));
    return;
  }
  if (body != deallocate && body != discard) return;
  if (body == discard && server.client == nullptr) server.parameters = parameters_.with_own(server.parameters, {});
  server.statements.clear();
  server.left.prepared_checks.clear();
  server.left.login_statement.forget();
  ClientStatements* names = server.client != nullptr ? server.client->session.statements.get() : nullptr;
  if (names != nullptr) {
    names->for_each_name([&](std::string_view name) { CommitGuard::name_changes(*server.client, name); });
    names->clear();
  }
  // Outstanding requests take effect after this command.
  for (const Undo& entry : server.requests.pending()) {
    if (!entry.statement || entry.unnamed || entry.handover || entry.show == Show::duplicate) continue;
    const bool parse = entry.request == Request::parse;
    if (parse && entry.show != Show::fake) server.statements.add(entry.statement->id);
    if (!parse && entry.show == Show::hide) server.statements.remove(entry.statement->id);
    if (names == nullptr || entry.client_name.empty()) continue;
    if (parse) names->set(entry.client_name, entry.statement);
    else names->remove(entry.client_name);
  }
}

void ResponseRelay::on_parameter(Server& server, std::string_view body) {
  auto parsed = wire::parse_parameter_status(body);
  if (!parsed) return;
  if (server.internal_query == InternalQuery::verify) {  // its promotion has changed the values of the login
    for (auto& [name, value] : server.login->welcome) {
      if (name == parsed->name) value = parsed->value;
    }
  }
  for (auto& [name, value] : server.reported) {
    if (name == parsed->name) value = parsed->value;
  }
  auto index = parameters_.index_of(parsed->name);
  if (!index) return use<Admission>().on_untracked(server, parsed->name, parsed->value);
  server.parameters = parameters_.with(server.parameters, *index, parsed->value);
  if (server.client != nullptr && server.internal_query == InternalQuery::none && (server.ours.hidden == 0 || server.ours.restoring)) {
    if (server.guard.active() && !server.guard.parameters_before) {
      server.guard.parameters_before = server.client->session.parameters;
      server.guard.complex = true;
    }
    server.client->session.parameters = parameters_.with(server.client->session.parameters, *index, parsed->value);
  }
}

}  // namespace pgdba::pool
