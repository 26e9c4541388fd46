#include "pool/relay/canceled_commits.h"

#include <algorithm>
#include <array>
#include <utility>

#include "wire/pg_frame.h"

namespace pgdba::pool {

namespace {

enum class Acknowledges : uint8_t { no, possibly, undecided };

bool can_commit_on(const Server& server) {
  return server.pool->database->route != Route::replica && !server.client->physical && is_postgresql(*server.pool);
}

bool is_completion(char type) {
  return type == wire::backend::command_complete || type == wire::backend::ready_for_query;
}

std::string_view tag_of(const wire::Message& message) {
  return message.body.substr(0, message.body.find('\0'));
}

// These commands are committed only by the end of their implicit transaction. CALL or VACUUM can commit by themselves.
bool leaves_transaction_open(std::string_view tag) {
  static constexpr std::array<std::string_view, 15> kCommands{"SELECT", "INSERT", "UPDATE", "DELETE",    "MERGE",
                                                              "COPY",   "FETCH",  "MOVE",   "BEGIN",     "START",
                                                              "SET",    "SHOW",   "LOCK",   "SAVEPOINT", "RELEASE"};
  return std::ranges::count(kCommands, tag.substr(0, tag.find(' '))) != 0;
}

// `rest` follows the CommandComplete of such a command. A client may take that message for the commit's.
Acknowledges precedes_commit(std::string_view rest) {
  constexpr std::string_view kBetween = "NSA3";  // asynchronous messages and CloseComplete
  wire::Message next;
  for (size_t at = 0; at < rest.size(); at += next.size()) {
    if (rest[at] != wire::backend::ready_for_query && kBetween.find(rest[at]) == std::string_view::npos)
      return Acknowledges::no;
    const wire::Scan scan = wire::read_message(rest.substr(at), next, kMaxSeen);
    if (scan == wire::Scan::incomplete) break;
    if (scan == wire::Scan::invalid || at > kMaxSeen) return Acknowledges::possibly;
    if (next.type == wire::backend::ready_for_query)
      return next.body == "I" ? Acknowledges::possibly : Acknowledges::no;
  }
  return Acknowledges::undecided;
}

// For the message at the beginning of `in`.
Acknowledges acknowledges_commit(const Server& server, std::string_view in) {
  if (!is_completion(in[0]) || server.requests.empty()) return Acknowledges::no;
  wire::Message message;
  const wire::Scan scan = wire::read_message(in, message, kMaxSeen);
  if (scan != wire::Scan::complete)
    return scan == wire::Scan::incomplete ? Acknowledges::undecided : Acknowledges::possibly;
  if (server.guard.active() && server.guard.progress().commit == CommitState::unsent) return Acknowledges::no;
  if (message.type == wire::backend::ready_for_query)
    return message.body == "I" && !server.overlap.rolled_back ? Acknowledges::possibly : Acknowledges::no;
  const std::string_view tag = tag_of(message);
  if (tag == "COMMIT" || tag == "PREPARE TRANSACTION" || tag.ends_with(" PREPARED")) return Acknowledges::possibly;
  if (tag == "ROLLBACK") return Acknowledges::no;
  if (!leaves_transaction_open(tag) && server.transaction.may_commit()) return Acknowledges::possibly;
  return server.requests.has_batch_end() ? precedes_commit(in.substr(message.size())) : Acknowledges::no;
}

// Returns the length of the first message and of those that follow it before the next completion.
size_t take_run(Server& server, std::string_view in) {
  // The server may be released after its last ReadyForQuery, so the relay must see all that follows.
  const bool last = server.pass == 0 && in[0] == wire::backend::ready_for_query && server.requests.size() <= 1 &&
                    server.requests.certain();
  size_t at = std::min<size_t>(server.pass, in.size());
  for (wire::Message message; at < in.size() && (at == 0 || !is_completion(in[at])); at += message.size()) {
    if (in[at] == wire::backend::error_response) server.overlap.rolled_back = true;
    if (in[at] == wire::backend::portal_suspended) server.overlap.rolled_back = false;
    if (wire::read_message(in.substr(at), message) != wire::Scan::complete) return in.size();
    if (is_completion(message.type)) server.overlap.rolled_back = tag_of(message) == "ROLLBACK";
  }
  return last ? in.size() : at;
}

}  // namespace

void signal_begins(Server& server) {
  if (can_commit_on(server)) server.overlap.until = CancelOverlap::kUnbounded;
}

void signal_ended(Server& server, bool settled) {
  CancelOverlap& overlap = server.overlap;
  if (!overlap.active()) return;
  overlap.permanent = overlap.permanent || !settled;
  if (overlap.permanent && !std::exchange(server.close_when_free, true))
    server.close_reason = "a signal may still reach it";
  const bool more = server.being_canceled || (server.client != nullptr && server.client->session.may_be_signaled());
  if (!overlap.permanent && !more) overlap.until = server.requests.next_number();
}

bool wait_was_canceled(Server& server) {
  if (!can_commit_on(server) || server.requests.empty()) return false;
  CancelOverlap& overlap = server.overlap;
  return std::exchange(overlap.until, std::max(overlap.until, server.requests.next_number())) == 0;
}

size_t CanceledCommits::forward(Server& server, std::string_view in) {
  if (CommitConfirmer::awaits(server)) {
    // Reading continues up to this size, so that the loss of the server is noticed.
    if (in.size() > kMaxSeen) server.want_input(false);
    return 0;
  }
  const Client* client = server.client;
  const size_t confirmed = std::exchange(server.overlap.confirmed, 0);
  for (size_t done = 0;;) {
    std::string_view run = in.substr(done);
    if (server.requests.first_number() >= server.overlap.until) {
      server.overlap = {};
      done += use<ResponseRelay>().forward(server, run);
      if (done == in.size() || !server.overlap.active()) return done;
      continue;  // at a warning
    }
    const Acknowledges acknowledges = server.pass != 0 ? Acknowledges::no : acknowledges_commit(server, run);
    if (acknowledges == Acknowledges::undecided) return done;
    if (acknowledges == Acknowledges::possibly && done >= confirmed) {
      use<CommitConfirmer>().request(server);
      return done;
    }
    run = run.substr(0, take_run(server, run));
    const size_t relayed = use<ResponseRelay>().forward(server, run);
    done += relayed;
    if (done == in.size() || server.closing() || client->closing()) return in.size();
    const bool relays =
        server.client == client && server.internal_query == InternalQuery::none && server.hidden_queries == 0;
    if (relayed < run.size() || !relays) return done;
  }
}

}  // namespace pgdba::pool
