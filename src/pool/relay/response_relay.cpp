// From a server to its client: whose answer is which, and when the server is free again.
#include <algorithm>
#include <utility>

#include "pool/core.h"
#include "pool/login/server_login.h"
#include "wire/pg_build.h"
#include "wire/pg_frame.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

bool is_own_notification(const Server& server, std::string_view message) {
  return message.size() >= wire::kHeadSize + 4 && wire::load_u32(message.data() + wire::kHeadSize) == server.key.pid;
}

}  // namespace

// A listener recognizes its own notifications by the process ID of its login.
void Core::send_notification(Server& server, std::string_view message) {
  std::string copy(message);
  if (is_own_notification(server, message))
    wire::store_u32(copy.data() + wire::kHeadSize, static_cast<uint32_t>(server.client->cancel_key >> 32));
  send(*server.client, copy);
}

void Core::server_input(Server& server, std::string_view bytes) {
  if (server.dead) return;
  if (server.state == ServerState::connecting) return;
  std::string joined;
  if (!server.held.empty()) {
    joined.swap(server.held);
    joined.append(bytes);
    bytes = joined;
  }
  size_t done = 0;
  if (server.state == ServerState::login) {
    done = server_login_input(server, bytes);
  } else if (server.orphan) [[unlikely]] {
    done = orphans_.responses(server, bytes);
  } else if (server.chore != Chore::none) {
    done = chore_responses(server, bytes);
  } else if (server.client != nullptr) {
    if (server.ours.hidden != 0) [[unlikely]] done = session_settings_.hidden_responses(server, bytes);
    if (!server.dead && server.ours.hidden == 0) done += forward_responses(server, {bytes.data() + done, bytes.size() - done});
  } else {
    done = idle_responses(server, bytes);
  }
  if (!server.dead) keep(server, joined, bytes, done);
}

// Answers of ours that are due, but not in the middle of a message.
void Core::emit_due(Server& server, Walk& walk) {
  if (server.pass != 0 && settings_.rules.whole_messages) return;
  while (auto request = server.requests.due_fake()) {
    pass_before(walk);
    char* own = batch_.own(wire::kHeadSize);
    own[0] = *request == Request::parse ? wire::backend::parse_complete : wire::backend::close_complete;
    wire::store_u32(own + 1, wire::kMinLength);
    if (batch_.full()) send_batch(*server.client);
  }
}

// What came before this message still reaches the client.
Core::Response Core::give_up(Server& server, Walk& walk, std::string_view why) {
  pass_before(walk);
  send_batch(*server.client);
  close_server(server, why);
  return Response::lost;
}

[[gnu::always_inline]] inline Core::Response Core::take_ready(Server& server, Walk& walk) {
  Client& client = *server.client;
  Requests& requests = server.requests;
  if (walk.size != 6 || !requests.ready()) return give_up(server, walk, "server sent an unexpected ReadyForQuery");
  server.transaction.ready(walk.at[5]);
  server.copying = false;
  if (GuardedTransaction& guard = server.guard; guard.active()) {
    if (!guard.complex && requests.empty()) {
      guard.commit = CommitState::ended;
      guard.barrier = Barrier::closed;
      client.session.repeated = false;
    } else {
      guard_.ready(server, walk);
    }
  }
  if ((server.left.defines || server.left.texts.count != 0 || (server.left.traces.kinds & trace::call) != 0) && walk.at[5] == 'I')
    calls_.transaction_ends(server);
  if (server.left.undone && session_settings_.restore_startup(server)) [[unlikely]] return Response::hidden;
  if (!server.ours.reports.empty()) [[unlikely]] {
    const std::string reports = server.ours.reports.release(server.reported);
    pass_before(walk);
    batch_.pass(reports);
    send_batch(client);
  }
  // Between transactions the server goes back; in session mode, and with a replication connection, never.
  const bool lent_by_transaction = !client.session_mode && !client.replication;
  Stats& stats = server.pool->stats;
  ++stats.queries;
  stats.query_us += static_cast<uint64_t>(now_ - client.request_at);
  if (server.transaction.status() == 'I') {
    ++stats.transactions;
    stats.transaction_us += static_cast<uint64_t>(now_ - client.transaction_at);
  } else if (client.pool->mode == PoolMode::statement && lent_by_transaction) {
    pass_before(walk);
    send_batch(client);
    close_client(client, {.text = "transaction blocks not allowed in statement pooling mode"});
    return Response::lost;
  }
  if (requests.empty()) {
    server.transaction.requests_answered();
    server.naming.forgets = server.naming.hidden_rows = server.naming.looks = false;
    server.naming.deallocated.clear();
    server.cancel_again = false;
  }
  if (server.transaction.status() != 'I') {
    client.input_at = now_;  // from now on it is idle in its transaction
    return Response::shown;
  }
  if (!lent_by_transaction || (!requests.empty() && settings_.rules.owes_nothing)) return Response::shown;
  if (server.guard.waiting && !client.held.empty()) [[unlikely]] return Response::shown;  // its pipeline continues on this server
  if (client.session.pins != 0 && tracker_.unknown_of(server) == 0) [[unlikely]] {
    if (requests.empty()) server.left.traces = {};  // they describe only the running transaction
    return Response::shown;                         // it keeps its server
  }
  // It waits for the rest of a message, or may have more to say: it is of no use to anybody else.
  if (settings_.rules.owes_nothing && (client.pass != 0 || !requests.certain())) server.close_when_free = true;
  return Response::last;
}

Core::Response Core::take_error(Server& server, Walk& walk) {
  if (!walk.whole() && walk.size < kMaxSeen) return Response::incomplete;
  server.copying = false;
  const std::string_view body = walk.body();
  const Requests::Failed failed = server.requests.error();
  statement_relay_.undo(server, failed);
  if (walk.whole()) on_error(server, body, failed.duplicate || failed.outdated || failed.refused);
  server.naming.looks = false;
  server.naming.parsed = nullptr;
  if (std::exchange(server.ours.discards, false)) server.left.stranger = true;
  if ((server.left.traces.kinds & trace::setting) != 0) server.left.traces.kinds |= trace::listed;
  std::string replacement = walk.whole() ? StatementRelay::client_error(server, failed, body) : std::string();
  if (replacement.empty() && walk.whole() && server.ours.insertions) replacement = server.ours.insertions->with_client_position(walk.seen());
  if (server.guard.active()) {
    if (std::string other = guard_.failed(server, walk); !other.empty()) replacement = std::move(other);
  }
  if (replacement.empty()) return Response::shown;
  pass_before(walk);
  batch_.pass(replacement);
  send_batch(*server.client);  // `replacement` lives no longer
  return Response::hidden;
}

// For an error or a notice. True: the server has been closed, and its client is being recovered.
bool Core::ends_server(Server& server, Walk& walk) {
  if (!server.guard.active() || !walk.whole() || !recoveries_.announced_loss(server, walk.body())) return false;
  // A dying backend flushes its partial results together with this message. They would prevent a retry.
  GuardedTransaction& guard = server.guard;
  if (guard.mode == RecoveryMode::retry && !server.client->recovery && guard.journal.can_withhold()) guard.withholds = true;
  pass_before(walk);
  send_batch(*server.client);
  if (ends_server(server, {*walk.at, walk.body()})) return true;
  guard_.release_output(server);
  return false;
}

[[gnu::always_inline]] inline Core::Response Core::take_response(Server& server, Walk& walk) {
  Requests& requests = server.requests;
  const char type = *walk.at;
  if (server.ours.insertions && !requests.hides_next()) [[unlikely]] {
    const bool of_rows = type == wire::backend::row_description || type == wire::backend::data_row;
    if (of_rows && server.ours.insertions->running()) return Response::hidden;
    if (type == wire::backend::command_complete && walk.whole() && server.ours.insertions->complete(walk.body())) return Response::hidden;
    if (type == wire::backend::ready_for_query) server.ours.insertions.reset();
  }
  if (server.guard.block_step != BlockStep::none) [[unlikely]] {
    const Step step = query_block_.response(server, walk);
    if (step != Step::passed) return step == Step::taken ? Response::hidden : step == Step::lost ? Response::lost : Response::incomplete;
  }
  switch (type) {
    case wire::backend::parse_complete:
      if (requests.next_parse() != nullptr) StatementRelay::note_parsed(server);
      break;
    case wire::backend::notice_response:
      if (ends_server(server, walk)) return Response::lost;
      server.guard.has_notice = true;
      [[fallthrough]];
    case wire::backend::parameter_description:
    case wire::backend::data_row:
      if (!requests.hides_next()) return Response::shown;
      if (!walk.whole()) return Response::incomplete;
      if (type == wire::backend::parameter_description) server.naming.parsed_types = walk.body();
      if (type == wire::backend::data_row && !CommitGuard::read_id(server, walk.body())) statement_relay_.on_parser_settings(server, walk.body());
      return guard_.stops_write(server, walk) ? Response::lost : Response::hidden;
    case wire::backend::no_data:
    case wire::backend::row_description:
      if (!requests.hides_next()) break;
      if (!walk.whole()) return Response::incomplete;
      statement_relay_.on_described(server, walk.seen());  // we have asked
      break;
    case wire::backend::bind_complete:
    case wire::backend::close_complete:
    case wire::backend::empty_query_response:
    case wire::backend::function_call_response:
    case wire::backend::portal_suspended: break;
    case wire::backend::command_complete:
      if (!walk.whole() && walk.size < kMaxSeen) return Response::incomplete;
      on_complete_tag(server, walk.body());
      if (server.guard.ending != Control::none) CommitGuard::completed(server, walk.body());
      server.copying = false;
      break;
    case wire::backend::ready_for_query: return walk.whole() ? take_ready(server, walk) : Response::incomplete;
    case wire::backend::error_response: return ends_server(server, walk) ? Response::lost : take_error(server, walk);
    case wire::backend::parameter_status:
      if (walk.size > kMaxSeen) return give_up(server, walk, "server sent a parameter that is too long");
      if (!walk.whole()) return Response::incomplete;
      if (server.left.undone || server.guard.block_step != BlockStep::none) server.ours.reports.hold(walk.body(), server.reported);
      on_parameter(server, walk.body());
      return server.left.undone || server.guard.block_step != BlockStep::none ? Response::hidden : Response::shown;
    case wire::backend::notification_response:
      if (!walk.whole()) return walk.size < kMaxSeen ? Response::incomplete : Response::shown;
      // Notifications are not part of a transaction's results, and arrive only between transactions.
      if (!is_own_notification(server, walk.seen()) && !server.guard.active()) return Response::shown;
      pass_before(walk);
      send_batch(*server.client);
      guard_.release_output(server);
      send_notification(server, walk.seen());
      return Response::hidden;
    case wire::backend::copy_in_response:
    case wire::backend::copy_both_response:
      requests.copy_in();
      guard_.copy_begins(server);
      [[fallthrough]];
    case wire::backend::copy_out_response: server.copying = true; return Response::shown;
    default: return Response::shown;  // COPY's data and end
  }
  return requests.answer(type) ? Response::shown : Response::hidden;
}

// How much of `in` has been dealt with.
size_t Core::forward_responses(Server& server, std::string_view in) {
  Client& client = *server.client;
  Walk walk{in.data(), in.data(), in.data() + in.size(), 0};
  if (server.pass != 0) {
    const size_t more = std::min<size_t>(server.pass, in.size());
    server.pass -= static_cast<uint32_t>(more);
    walk.at += more;
    emit_due(server, walk);
  }
  Response response = Response::shown;
  while (response != Response::last && walk.have() >= wire::kHeadSize) {
    const uint32_t length = wire::load_u32(walk.at + 1);
    if (length < wire::kMinLength || !wire::is_backend_type(*walk.at)) {
      give_up(server, walk, "server sent an invalid message");
      return in.size();
    }
    walk.size = size_t{length} + 1;
    if (*walk.at == wire::backend::data_row && walk.whole() && !server.naming.hidden_rows) {  // most of all messages: it only passes through
      walk.at += walk.size;
      continue;
    }
    // A client that has half a message cannot be told anything.
    const bool collects = !walk.whole() && server.guard.active() && walk.size <= std::max(settings_.transaction_recovery_size, kMaxSeen);
    response = collects ? Response::incomplete : take_response(server, walk);
    if (response == Response::lost) return in.size();
    if (response == Response::hidden && !walk.whole()) response = Response::incomplete;
    if (response == Response::incomplete) break;
    if (response == Response::hidden) {
      pass_before(walk);
      walk.run = walk.at += walk.size;
      if (batch_.full()) send_batch(client);
      if (server.ours.restoring) break;  // the rest is read with its answer
    } else {
      const size_t taken = walk.seen().size();
      server.pass = static_cast<uint32_t>(walk.size - taken);
      walk.at += taken;
    }
    if (server.requests.fake_is_due()) emit_due(server, walk);
  }
  batch_.pass(walk.run, walk.at);
  send_batch(client);
  const auto done = static_cast<size_t>(walk.at - in.data());
  if (response == Response::last) return done + end_transaction(server, {walk.at, walk.have()});
  if (response != Response::incomplete && server.naming.stalled && !names_in_doubt(server)) {
    server.naming.stalled = false;
    resume(client);
  }
  return server.dead ? in.size() : done;
}

// The client has its last answer. Gives how much of what came behind it has been dealt with.
size_t Core::end_transaction(Server& server, std::string_view rest) {
  Client& client = *server.client;
  if ((client.session.pins | tracker_.unknown_of(server)) != 0) [[unlikely]] {
    if (client.pass != 0 || !server.requests.certain()) {  // nothing can be asked there any more
      close_client(client, {.sqlstate = "08006", .text = "the state of this session could not be determined"});
      return rest.size();
    }
    tracker_.session_stays(server);
    return server.dead || rest.empty() ? rest.size() : chore_responses(server, rest);
  }
  const bool woken = server.naming.stalled && !names_in_doubt(server);
  // Whatever follows is said to nobody.
  unlink(server);
  const size_t done = rest.empty() ? 0 : idle_responses(server, rest);
  if (server.dead) return rest.size();
  if (done < rest.size()) server.close_when_free = true;  // half a message, which nobody asked for
  release(server);
  if (woken && !client.dead && !client.held.empty()) client_input(client, {});
  return rest.size();
}

void Core::send_batch(Client& client) {
  if (batch_.empty()) return;
  size_t bytes = 0;
  for (const Slice& slice : batch_.take()) bytes += slice.size;
  client.pool->stats.sent += bytes;
  send_responses(client, batch_);
}

void Core::send_responses(Client& client, Batch& responses) {
  if (client.server != nullptr && (client.recovery || client.server->guard.observes_output())) guard_.deliver(client, responses.take());
  else client.backlog = !host_.send(client, responses.take());
  responses.clear();
  if (client.server != nullptr) pace(*client.server, client);
}

// What an error tells of the server itself.
void Core::on_error(Server& server, std::string_view body, bool expected) {
  auto fields = wire::parse_error_response(body);
  if (!fields) return;
  server.transaction.error();
  if (fields->severity == "FATAL" || fields->severity == "PANIC") {
    server.parting.said_goodbye = true;
    note_loss(*server.pool);  // its client may be back before the connection's end is here
  }
  if (fields->sqlstate == "25P03") server.pool->idle_timeout.clear();  // a reload has changed it
  // A primary that turns out to be read-only is none: it is not lent again.
  if (fields->sqlstate == "25006" && expects_primary(*server.pool)) {
    server.close_when_free = true;
    server.close_reason = "server refuses to write";
    host_.suspect_leader();
  }
  // One of our names is there, or is not, against what we know: somebody has used SQL on it.
  if ((fields->sqlstate == "26000" || fields->sqlstate == "42P05") && !expected &&
      fields->message.find("PGDBA_") != std::string_view::npos) {
    server.close_when_free = true;
    server.close_reason = "prepared statements have been changed";
  }
}

void Core::on_complete_tag(Server& server, std::string_view body) {
  server.transaction.command_completed();
  if (body.starts_with('C') || body.starts_with('A') || body.starts_with("DO")) return calls_.command_completed(server, body);
  if (!body.starts_with('D') && !body.starts_with('R')) return;
  const bool reads_texts = server.client != nullptr && server.client->session.tracking != Tracking::off;
  if (!reads_texts && (body.starts_with("RESET") || body.starts_with("DISCARD ALL"))) server.left.undone = true;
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
  ClientStatements* names = server.client != nullptr ? server.client->session.statements.get() : nullptr;
  if (names != nullptr) {
    names->for_each_name([&](std::string_view name) { CommitGuard::name_changes(*server.client, name); });
    names->clear();
  }
  // What is under way behind it holds.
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

void Core::on_parameter(Server& server, std::string_view body) {
  auto parsed = wire::parse_parameter_status(body);
  if (!parsed) return;
  if (server.chore == Chore::verify) {  // its promotion has changed what it said at login
    for (auto& [name, value] : server.login->welcome) {
      if (name == parsed->name) value = parsed->value;
    }
  }
  for (auto& [name, value] : server.reported) {
    if (name == parsed->name) value = parsed->value;
  }
  auto index = parameters_.index_of(parsed->name);
  if (!index) return on_untracked(server, parsed->name, parsed->value);
  server.parameters = parameters_.with(server.parameters, *index, parsed->value);
  if (server.client != nullptr && server.chore == Chore::none && (server.ours.hidden == 0 || server.ours.restoring)) {
    if (server.guard.active() && !server.guard.parameters_before) {
      server.guard.parameters_before = server.client->session.parameters;
      server.guard.complex = true;
    }
    server.client->session.parameters = parameters_.with(server.client->session.parameters, *index, parsed->value);
  }
}

}  // namespace pgdba::pool
