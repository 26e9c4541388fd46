// The part of CommitGuard that follows a server's responses and passes them to the client.
#include <utility>

#include "base/text.h"
#include "pool/closer.h"
#include "pool/recovery/commit_guard.h"
#include "pool/recovery/query_block.h"
#include "pool/recovery/recovery.h"
#include "pool/relay/batch.h"
#include "pool/relay/output.h"
#include "wire/pg_build.h"

namespace pgdba::pool {

bool CommitGuard::read_id(Server& server, std::string_view row) {
  const auto values = wire::parse_data_row(row);
  if (!values || values->size() != 2 || (*values)[0] != "pgdba") return false;
  server.guard.id = static_cast<uint64_t>(parse_int((*values)[1].value_or("")).value_or(0));
  return true;
}

bool CommitGuard::stops_write(Server& server, MessageCursor& cursor) {
  Client& client = *server.client;
  if (client.session.repeated_reads == 0 || server.guard.id == 0) return false;
  use<Batch>().pass_before(cursor);
  use<RelayOutput>().send_batch(client);
  host_.log(LogLevel::warning, &client, "transaction recovery: a repeated read has written, and is rolled back");
  if (client.recovery) client.recovery->distrust_evidence();
  client.close(kCommitUnknown);
  return true;
}

void CommitGuard::completed(Server& server, std::string_view tag) {
  GuardedTransaction& guard = server.guard;
  if (server.requests.hides_next() || (!tag.starts_with("COMMIT") && !tag.starts_with("ROLLBACK"))) return;
  guard.commit = CommitState::ended;
  guard.in_block = false;
}

std::string CommitGuard::failed(Server& server, MessageCursor& cursor) {
  GuardedTransaction& guard = server.guard;
  Client& client = *server.client;
  const wire::ErrorFields fields = wire::parse_error_response(cursor.body()).value_or(wire::ErrorFields{});
  guard.batch_failed = guard.had_error = guard.complex = true;
  guard.withholds = guard.id_requested = false;
  if (!guard.parsed_unnamed || server.requests.skipping()) guard.portals.unnamed_statement = kOpaque;
  if (fields.sqlstate == "57014") guard.interrupted = true;
  if (fields.sqlstate == "42501" && fields.message.find("pg_current_xact_id") != std::string_view::npos &&
      std::exchange(server.pool->access.transaction_ids, false)) {
    host_.log(LogLevel::warning, &client,
              "the commits of this pool cannot be recovered: " + std::string(fields.message));
  }
  if (guard.query_prefixed && server.requests.skipping()) {  // the server skips the Query, which gets this error
    wire::append_sync(guard.deferred);
    server.requests.push(Request::sync);
    use<QueryBlock>().send_deferred(server);
  }
  if (client.recovery) {
    use<Batch>().pass_before(cursor);
    use<RelayOutput>().send_batch(client);
    client.recovery->statement_failed();
  }
  return guard.savepoints_lost && fields.sqlstate == "3B001" ? lost_transaction_error(false) : std::string();
}

void CommitGuard::copy_begins(Server& server) const {
  server.guard.withholds = false;
  if (server.guard.waiting) server.naming.forgets = false;  // the request is presented again, now within the COPY
}

void CommitGuard::ready(Server& server, const MessageCursor& cursor) const {
  GuardedTransaction& guard = server.guard;
  const bool idle = server.transaction.status() == 'I';
  guard.withholds = guard.batch_failed = guard.canceled = false;
  if (idle) {
    guard.parameters_before = nullptr;
    Session& session = server.client->session;
    session.repeated = false;
    const bool more_follow = !server.requests.empty() || !server.client->held.empty();
    session.repeated_reads = more_follow && session.repeated_reads != 0 ? session.repeated_reads - 1 : 0;
  }
  if (!server.requests.empty()) {
    if (idle) next_in_pipeline(server, cursor);
    return;
  }
  guard.query_prefixed = guard.query_held = guard.id_checked = false;
  guard.in_block = !idle;
  guard.ending = Control::none;
  guard.barrier = idle ? Barrier::closed : Barrier::open;
  if (idle) {
    guard.commit = CommitState::ended;
    if (guard.portals.has_named()) guard.portals.clear();
    return;
  }
  if (guard.commit == CommitState::unguarded || guard.commit == CommitState::ended) {  // it may be another block
    guard.id = 0;
    guard.id_requested = false;
    guard.follows_commit = true;
    guard.journal.abandon();
  }
  if (server.transaction.status() == 'T') guard.savepoints_lost = false;
  guard.commit = CommitState::unsent;
  guard.complex = true;
}

// Only reads, or the Syncs that pass a barrier, can follow a transaction that has not ended.
void CommitGuard::next_in_pipeline(Server& server, const MessageCursor& cursor) const {
  GuardedTransaction& guard = server.guard;
  if (guard.commit == CommitState::unguarded) return;
  if (guard.barrier == Barrier::closed) {
    guard.commit = CommitState::ended;
    guard.in_block = false;
    return;
  }
  auto unsent = static_cast<size_t>(cursor.at - cursor.run) + cursor.size;
  for (const Slice& slice : use<Batch>().take()) unsent += slice.size;
  guard.journal.drop_first_batch(unsent);
  for (const Undo& pending : server.requests.pending()) {
    if (pending.show != Show::forward && pending.show != Show::fake) continue;
    if (pending.unnamed) guard.journal.keep_name("", pending.previous);
    if (!pending.client_name.empty())
      guard.journal.keep_name(pending.client_name, pending.request == Request::close ? pending.statement : nullptr);
  }
  if (server.client->session.unnamed) guard.journal.keep_name("", server.client->session.unnamed);
  guard.commit = server.requests.has_batch_end() ? CommitState::sent : CommitState::unsent;
  guard.follows_commit = true;
  guard.had_error = false;
}

void CommitGuard::deliver(Client& client, std::span<const Slice> responses) {
  GuardedTransaction& guard = client.server->guard;
  if (!guard.withholds && guard.withheld.empty()) return forward(client, responses);
  for (const Slice& slice : responses) guard.withheld.append(slice.data, slice.size);
  if (guard.withheld.size() + guard.journal.requests().size() > settings_.transaction_recovery_size)
    guard.withholds = false;
  if (guard.withholds) return;
  std::string all;
  all.swap(guard.withheld);
  const Slice slice{all.data(), all.size()};
  forward(client, {&slice, 1});
}

void CommitGuard::forward(Client& client, std::span<const Slice> responses) {
  GuardedTransaction& guard = client.server->guard;
  // The responses to BEGIN, SET and Parse are not results, so they do not prevent a retry.
  const bool digested = guard.mode == RecoveryMode::replay || guard.access == Access::none;
  for (const Slice& slice : responses) {
    const std::string_view bytes(slice.data, slice.size);
    if (guard.observes_output()) guard.journal.received(bytes, digested, hash_);
    if (!client.recovery) continue;
    if (const std::string_view fresh = client.recovery->filter(bytes, hash_); !fresh.empty()) send(client, fresh);
  }
  if (!client.recovery && !client.dead) client.backlog = !host_.send(client, responses);
}

// A long statement can report its progress with notices or rows.
void CommitGuard::release_slow_output(Server& server) {
  constexpr size_t kServerBuffer = 8192;
  constexpr Micros kLongStatement = 100ms;
  GuardedTransaction& guard = server.guard;
  if (guard.commit != CommitState::unsent || !over(server.client->request_at, now(), kLongStatement)) return;
  if (!guard.has_notice && guard.withheld.size() + server.held.size() < kServerBuffer) return;
  release_output(server);
}

void CommitGuard::release_output(Server& server) {
  server.guard.withholds = false;
  if (server.guard.withheld.empty()) return;
  deliver(*server.client, {});
  pace(server, *server.client);
}

}  // namespace pgdba::pool
