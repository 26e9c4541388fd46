// From a server to its client: whose answer is which, and when the server is free again.
#include <algorithm>
#include <utility>

#include "pool/core.h"
#include "pool/server_login.h"
#include "wire/pg_build.h"
#include "wire/pg_frame.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

// Messages that have to be seen as a whole are this short, or they are passed on unseen.
constexpr size_t kMaxSeen = 65536;

// A server that is nobody's may say these; anything else means that we have lost count.
bool unasked(char type) {
  return type == wire::backend::parameter_status || type == wire::backend::notice_response ||
         type == wire::backend::notification_response;
}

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
  if (server.left.undone && session_settings_.restore_startup(server)) [[unlikely]] return Response::hidden;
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
  if (replacement.empty()) return Response::shown;
  pass_before(walk);
  batch_.pass(replacement);
  send_batch(*server.client);  // `replacement` lives no longer
  return Response::hidden;
}

[[gnu::always_inline]] inline Core::Response Core::take_response(Server& server, Walk& walk) {
  Requests& requests = server.requests;
  const char type = *walk.at;
  if (server.ours.insertions) [[unlikely]] {
    const bool of_rows = type == wire::backend::row_description || type == wire::backend::data_row;
    if (of_rows && server.ours.insertions->running()) return Response::hidden;
    if (type == wire::backend::command_complete && walk.whole() && server.ours.insertions->complete(walk.body())) return Response::hidden;
    if (type == wire::backend::ready_for_query) server.ours.insertions.reset();
  }
  switch (type) {
    case wire::backend::parse_complete:
      if (requests.next_parse() != nullptr) StatementRelay::note_parsed(server);
      break;
    case wire::backend::parameter_description:
    case wire::backend::data_row:
    case wire::backend::notice_response:
      if (!requests.hides_next()) return Response::shown;
      if (!walk.whole()) return Response::incomplete;
      if (type == wire::backend::parameter_description) server.naming.parsed_types = walk.body();
      if (type == wire::backend::data_row) statement_relay_.on_parser_settings(server, walk.body());
      return Response::hidden;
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
      server.copying = false;
      break;
    case wire::backend::ready_for_query: return walk.whole() ? take_ready(server, walk) : Response::incomplete;
    case wire::backend::error_response: return take_error(server, walk);
    case wire::backend::parameter_status:
      if (walk.size > kMaxSeen) return give_up(server, walk, "server sent a parameter that is too long");
      if (!walk.whole()) return Response::incomplete;
      on_parameter(server, walk.body());
      return Response::shown;
    case wire::backend::notification_response:
      if (!walk.whole()) return walk.size < kMaxSeen ? Response::incomplete : Response::shown;
      if (!is_own_notification(server, walk.seen())) return Response::shown;
      pass_before(walk);
      send_batch(*server.client);
      send_notification(server, walk.seen());
      return Response::hidden;
    case wire::backend::copy_in_response:
    case wire::backend::copy_both_response: requests.copy_in(); [[fallthrough]];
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
    response = take_response(server, walk);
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
  client.backlog = !host_.send(client, batch_.take());
  batch_.clear();
  if (client.server != nullptr) pace(*client.server, client);
}

// A server that owes nothing: what it says of itself is noted, anything else makes it useless.
size_t Core::idle_responses(Server& server, std::string_view in) {
  size_t done = 0;
  while (in.size() - done >= wire::kHeadSize) {
    const char type = in[done];
    const uint32_t length = wire::load_u32(in.data() + done + 1);
    const size_t size = size_t{length} + 1;
    if (length < wire::kMinLength || size > kMaxSeen || !unasked(type)) {
      std::string why = "idle server got dirty";
      if (type == wire::backend::error_response && in.size() - done >= size) {
        if (auto fields = wire::parse_error_response(in.substr(done + wire::kHeadSize, size - wire::kHeadSize))) {
          // Ended by an administrator, say: its last words.
          const bool planned = fields->sqlstate == "57P01" && server.pool->database->route != Route::fixed && !route(Route::primary).open;
          if (!planned) host_.log(LogLevel::warning, &server, std::string(fields->severity) + ": " + std::string(fields->message));
          why = planned ? "the server was shut down for a change of primary" : "server conn crashed?";
          note_loss(*server.pool);
        }
      }
      close_server(server, why);
      return in.size();
    }
    if (in.size() - done < size) return done;
    if (type == wire::backend::parameter_status) on_parameter(server, in.substr(done + wire::kHeadSize, size - wire::kHeadSize));
    if (type == wire::backend::notification_response && server.client != nullptr) send_notification(server, in.substr(done, size));
    done += size;
  }
  return done;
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
  // A primary that turns out to be read-only is none: it is not lent again.
  if (fields->sqlstate == "25006" && server.pool->database->route == Route::primary) {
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
  if (!body.starts_with('D') && !body.starts_with('R')) return;
  const bool reads_texts = server.client != nullptr && server.client->session.tracking != Tracking::off;
  if (!reads_texts && (body.starts_with("RESET") || body.starts_with("DISCARD ALL"))) server.left.undone = true;
  if (body.starts_with("DISCARD SEQUENCES")) server.ours.discards = false;
  // "DEALLOCATE ALL" and "DISCARD ALL", NUL included.
  static constexpr std::string_view deallocate("DEALLOCATE ALL", 15), discard("DISCARD ALL", 12);
  static constexpr std::string_view one("DEALLOCATE", 11);
  if (body == one && !server.naming.deallocated.empty() && server.client != nullptr) {
    server.client->session.statements->remove(std::exchange(server.naming.deallocated, {}));
    return;
  }
  if (body != deallocate && body != discard) return;
  if (body == discard && server.client == nullptr) server.parameters = parameters_.with_own(server.parameters, {});
  server.statements.clear();
  ClientStatements* names = server.client != nullptr ? server.client->session.statements.get() : nullptr;
  if (names != nullptr) names->clear();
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
    server.client->session.parameters = parameters_.with(server.client->session.parameters, *index, parsed->value);
  }
}

// False: the error has closed the server.
bool Core::chore_survives(Server& server, std::string_view message) {
  const std::string_view body = message.substr(wire::kHeadSize);
  const wire::ErrorFields fields = wire::parse_error_response(body).value_or(wire::ErrorFields{});
  if (server.chore == Chore::session) {
    server.left.query->failed = true;  // it is asked again after the next transaction
    server.left.query->denied = fields.sqlstate.starts_with("42");
    if (fields.severity != "FATAL" || server.client == nullptr) return true;
    send(*server.client, message);
    server.parting.said_goodbye = true;
  } else if (server.chore == Chore::login) {
    server.login_query->read_error(body);
  } else if (server.chore != Chore::position) {
    chore_failed(server, body);
    return false;
  }
  return true;
}

// Answers to our own housekeeping. They are for nobody; an error means that this server is not fit.
size_t Core::chore_responses(Server& server, std::string_view in) {
  size_t done = 0;
  while (in.size() - done >= wire::kHeadSize) {
    if (server.pass != 0) {
      const size_t more = std::min<size_t>(server.pass, in.size() - done);
      server.pass -= static_cast<uint32_t>(more);
      done += more;
      continue;
    }
    const char type = in[done];
    const uint32_t length = wire::load_u32(in.data() + done + 1);
    const size_t size = size_t{length} + 1;
    if (length < wire::kMinLength) {
      close_server(server, "server sent an invalid message");
      return in.size();
    }
    if (in.size() - done < size) {
      if (size <= kMaxSeen) return done;
      if (server.chore == Chore::session) server.left.query->failed = true;  // a value that is not seen is still there
      server.pass = static_cast<uint32_t>(size - (in.size() - done));
      return in.size();
    }
    const std::string_view body = in.substr(done + wire::kHeadSize, size - wire::kHeadSize);
    done += size;
    if (type == wire::backend::parameter_status) on_parameter(server, body);
    if (type == wire::backend::command_complete) on_complete_tag(server, body);
    // It may have come to listen just now.
    if (type == wire::backend::notification_response && server.client != nullptr) send_notification(server, in.substr(done - size, size));
    if (server.chore == Chore::session && type == wire::backend::data_row) server.left.query->read_row(body);
    if (server.chore == Chore::login && type == wire::backend::data_row) server.login_query->read_row(body);
    if (type == wire::backend::data_row && (server.chore == Chore::verify || server.chore == Chore::position)) {
      server.arrival.row.clear();
      if (auto values = wire::parse_data_row(body)) {
        for (const auto& value : *values) server.arrival.row.emplace_back(value ? std::optional<std::string>(*value) : std::nullopt);
      }
    }
    if (type == wire::backend::error_response && !chore_survives(server, in.substr(done - size, size))) return in.size();
    if (type == wire::backend::ready_for_query) {
      server.transaction.ready(size == 6 ? body[0] : 'E');
      if (server.transaction.status() != 'I') {
        close_server(server, "an internal query left a transaction open");
        return in.size();
      }
      // Nothing may follow: what comes next is the answer to what is sent from now on.
      if (done < in.size()) {
        done += idle_responses(server, in.substr(done));
        if (server.dead || done < in.size()) {
          close_server(server, "server sent an unexpected message");
          return in.size();
        }
      }
      chore_done(server);
      return in.size();
    }
  }
  return done;
}

}  // namespace pgdba::pool
