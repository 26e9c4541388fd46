#include "pool/relay/response_relay.h"

#include <algorithm>
#include <utility>

#include "pool/connection/internal_requests.h"
#include "pool/relay/canceled_commits.h"
#include "wire/pg_frame.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

// Adds the generated responses that are due, except in the middle of a message.
void ResponseRelay::emit_due(Server& server, MessageCursor& cursor) {
  if (server.pass != 0 && settings_.rules.whole_messages) return;
  while (auto request = server.requests.due_fake()) {
    context_.batch.pass_before(cursor);
    append_fake(context_.batch, *request);
    if (context_.batch.full()) server.guard.send_batch();
  }
}

// The responses before the current one are still sent to the client.
ResponseRelay::Response ResponseRelay::flush_and_close(Server& server, MessageCursor& cursor, std::string_view why) {
  server.guard.send_before(cursor);
  server.close(why);
  return Response::lost;
}

// From version 18 on, a Query behind an Execute can leave the pipeline's transaction open. A Sync that follows directly
// reports an idle session without committing, and the backend's next command fails.
ResponseRelay::Response ResponseRelay::abandon_block(Server& server, MessageCursor& cursor) {
  constexpr CloseReason kNotCommitted{
      .sqlstate = "0A000", .text = "a simple query between Execute and Sync is not supported by this server: the transaction was rolled back"};
  server.guard.send_before(cursor);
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
  if (server.guard.active()) server.guard.ready(cursor);
  ServerSession& session = server.session;
  if (session.calls.follows_transaction() && cursor.at[5] == 'I') session.calls.transaction_ends();
  if (session.needs_restore() && session.settings.restore_startup()) [[unlikely]] return Response::hidden;
  if (!session.settings.reports().empty()) [[unlikely]] {
    const std::string reports = session.settings.release_reports();
    context_.batch.pass_before(cursor);
    context_.batch.pass(reports);
    server.guard.send_batch();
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
    server.guard.send_before(cursor);
    client.close({.text = "transaction blocks not allowed in statement pooling mode"});
    return Response::lost;
  }
  if (requests.empty()) {
    server.transaction.requests_answered();
    server.end_hold();
    server.hidden_rows = false;
    server.statements.requests_answered();
    server.cancel_again = false;
    if (server.reads_changes && server.transaction.status() == 'I') [[unlikely]] server.end_reading_changes();
  }
  if (client.read.load && server.transaction.status() == 'I') client.read.load.reset();
  if (server.transaction.status() != 'I') {
    client.input_at = now();  // from now on it is idle in its transaction
    return Response::shown;
  }
  if (!assigned_by_transaction || (!requests.empty() && settings_.rules.owes_nothing)) return Response::shown;
  if (server.guard.progress().waiting && !client.held.empty()) [[unlikely]] return Response::shown;  // its pipeline continues on this server
  if (client.session.pins() != 0 && server.session.tracker.unknown() == 0) [[unlikely]] {
    if (requests.empty()) server.session.take_traces();  // they describe only the running transaction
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
  if (server.session.resets.restores_after_discard()) {
    if (const auto error = wire::parse_error_response(body); error && error->severity == "ERROR") {
      server.guard.send_before(cursor);
      server.session.settings.close_unrestored(std::string(error->message));
      return Response::lost;
    }
  }
  const Requests::Failed failed = server.requests.error();
  server.statements.undo(failed);
  if (cursor.whole()) on_error(server, body, failed.duplicate || failed.outdated || failed.refused);
  server.described();
  server.statements.request_failed();
  server.session.sequences.request_failed();
  if (server.session.has(trace::setting)) server.session.add(trace::listed);
  std::string replacement = cursor.whole() ? server.statements.client_error(failed, body) : std::string();
  if (replacement.empty() && cursor.whole() && server.session.resets.insertions() != nullptr) replacement = server.session.resets.insertions()->with_client_position(cursor.seen());
  if (server.guard.active()) {
    if (std::string other = server.guard.failed(cursor); !other.empty()) replacement = std::move(other);
  }
  return replacement.empty() ? Response::shown : replace(server, cursor, replacement);
}

ResponseRelay::Response ResponseRelay::replace(Server& server, MessageCursor& cursor, std::string_view replacement) {
  context_.batch.pass_before(cursor);
  context_.batch.pass(replacement);
  server.guard.send_batch();  // while `replacement` exists
  return Response::hidden;
}

// For an error or a notice. True: the server is being closed, and its client is being recovered.
bool ResponseRelay::ends_server(Server& server, MessageCursor& cursor) {
  if (!server.guard.active() || !cursor.whole() || !use<RecoveryDriver>().announced_loss(server, cursor.body())) return false;
  server.guard.withhold_last_output();
  server.guard.send_before(cursor);
  if (use<RecoveryDriver>().ends_server(server, {*cursor.at, cursor.body()})) return true;
  server.guard.release_output();
  return false;
}

// Response::shown: it is relayed as usual.
ResponseRelay::Response ResponseRelay::take_block_response(Server& server, MessageCursor& cursor) {
  const bool is_report = *cursor.at == wire::backend::error_response || *cursor.at == wire::backend::notice_response;
  if (is_report && ends_server(server, cursor)) return Response::lost;
  bool completes_command = false;
  const Step step = server.guard.block_response(cursor, completes_command);
  if (completes_command) use<SessionReports>().command_completed(server, cursor.body());
  return step == Step::passed ? Response::shown : step == Step::taken ? Response::hidden : step == Step::lost ? Response::lost : Response::incomplete;
}

[[gnu::always_inline]] inline ResponseRelay::Response ResponseRelay::take_response(Server& server, MessageCursor& cursor) {
  Requests& requests = server.requests;
  const char type = *cursor.at;
  if (server.session.resets.insertions() != nullptr && !requests.hides_next() && server.session.resets.hides(cursor)) [[unlikely]] return Response::hidden;
  if (server.guard.runs_block()) [[unlikely]] {
    if (const Response response = take_block_response(server, cursor); response != Response::shown) return response;
  }
  switch (type) {
    case wire::backend::parse_complete:
      if (requests.next_parse() != nullptr) server.statements.note_parsed();
      break;
    case wire::backend::notice_response:
      if (ends_server(server, cursor)) return Response::lost;
      if (!cursor.whole() && cursor.size < kMaxSeen) return Response::incomplete;
      if (raised_in(cursor.body(), kStandbyWait) && wait_was_canceled(server)) return Response::incomplete;
      server.guard.notice();
      if (server.session.resets.insertions() != nullptr && !requests.hides_next() && cursor.whole())
        return replace(server, cursor, server.session.resets.insertions()->with_client_position(cursor.seen()));
      [[fallthrough]];
    case wire::backend::parameter_description:
    case wire::backend::data_row:
      if (!requests.hides_next()) return Response::shown;
      if (!cursor.whole()) return Response::incomplete;
      if (type == wire::backend::parameter_description) server.statements.on_parameter_types(cursor.body());
      if (type == wire::backend::data_row && !server.guard.read_id(cursor.body())) server.statements.on_parser_settings(cursor.body());
      return server.guard.stops_write(cursor) ? Response::lost : Response::hidden;
    case wire::backend::no_data:
    case wire::backend::row_description:
      if (!requests.hides_next()) break;
      if (!cursor.whole()) return Response::incomplete;
      server.statements.on_described(cursor.seen());  // the pooler's own Describe
      break;
    case wire::backend::bind_complete:
    case wire::backend::close_complete:
    case wire::backend::empty_query_response:
    case wire::backend::function_call_response:
    case wire::backend::portal_suspended: break;
    case wire::backend::command_complete:
      if (!cursor.whole() && cursor.size < kMaxSeen) return Response::incomplete;
      use<SessionReports>().command_completed(server, cursor.body());
      if (server.guard.progress().ending != Control::none) server.guard.completed(cursor.body());
      server.copying = false;
      break;
    case wire::backend::ready_for_query: return cursor.whole() ? take_ready(server, cursor) : Response::incomplete;
    case wire::backend::error_response: return ends_server(server, cursor) ? Response::lost : take_error(server, cursor);
    case wire::backend::parameter_status:
      if (cursor.size > kMaxSeen) return flush_and_close(server, cursor, "server sent a parameter that is too long");
      if (!cursor.whole()) return Response::incomplete;
      if (server.session.needs_restore() || server.guard.runs_block()) server.session.settings.hold_report(cursor.body());
      use<SessionReports>().parameter_status(server, cursor.body());
      return server.session.needs_restore() || server.guard.runs_block() ? Response::hidden : Response::shown;
    case wire::backend::notification_response:
      if (!cursor.whole()) return cursor.size < kMaxSeen ? Response::incomplete : Response::shown;
      // Notifications are not part of a transaction's results, and arrive only between transactions.
      if (!SessionReports::is_own_notification(server, cursor.seen()) && !server.guard.active()) return Response::shown;
      server.guard.send_before(cursor);
      server.guard.release_output();
      SessionReports::send_notification(server, cursor.seen());
      return Response::hidden;
    case wire::backend::copy_in_response:
    case wire::backend::copy_both_response:
      requests.copy_in();
      server.guard.copy_begins();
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
    if (*cursor.at == wire::backend::data_row && cursor.whole() && !server.hidden_rows) {  // the most frequent message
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
      context_.batch.pass_before(cursor);
      cursor.run = cursor.at += cursor.size;
      if (context_.batch.full()) server.guard.send_batch();
      if (server.session.settings.restores()) break;  // the rest is read with the response to that query
    } else {
      const size_t taken = cursor.seen().size();
      server.pass = static_cast<uint32_t>(cursor.size - taken);
      cursor.at += taken;
    }
    if (server.requests.fake_is_due()) emit_due(server, cursor);
  }
  context_.batch.pass(cursor.run, cursor.at);
  server.guard.send_batch();
  const auto done = static_cast<size_t>(cursor.at - in.data());
  if (response == Response::last) return done + end_transaction(server, {cursor.at, cursor.have()});
  if (response != Response::incomplete && server.ends_stall()) client.resume();
  return done;
}

// The client has its last response. Returns how much of the input after it has been consumed.
size_t ResponseRelay::end_transaction(Server& server, std::string_view rest) {
  Client& client = *server.client;
  if ((client.session.pins() | server.session.tracker.unknown()) != 0) [[unlikely]] {
    if (client.pass != 0 || !server.requests.certain()) {  // the server cannot be queried
      client.close({.sqlstate = "08006", .text = "the state of this session could not be determined"});
      return rest.size();
    }
    server.session.tracker.check_if_needed(server.guard.active());
    return rest.empty() ? 0 : use<InternalQueries>().responses(server, rest);
  }
  const bool woken = server.ends_stall();
  // Further messages are for no client.
  use<Assignment>().take_from_client(server);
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
    server.close_later("server refuses to write");
    host_.suspect_leader();
  }
  // An SQL command has created or removed one of the pooler's statement names.
  if ((fields->sqlstate == "26000" || fields->sqlstate == "42P05") && !expected &&
      fields->message.find("PGDBA_") != std::string_view::npos) {
    server.close_later("prepared statements have been changed");
  }
}

}  // namespace pgdba::pool
