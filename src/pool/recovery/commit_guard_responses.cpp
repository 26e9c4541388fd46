// The part of CommitGuard that follows a server's responses and passes them to the client.
#include <utility>

#include "base/text.h"
#include "pool/connection/internal_requests.h"
#include "pool/recovery/commit_guard.h"
#include "wire/pg_build.h"

namespace pgdba::pool {

bool CommitGuard::read_id(std::string_view row) {
  const auto values = wire::parse_data_row(row);
  if (!values || values->size() != 2 || (*values)[0] != "pgdba") return false;
  current_.id = static_cast<uint64_t>(parse_int((*values)[1].value_or("")).value_or(0));
  return true;
}

bool CommitGuard::stops_write(MessageCursor& cursor) {
  if (recovery_->repeated_reads_ == 0 || current_.id == 0) return false;
  send_before(cursor);
  host().log(LogLevel::warning, &client(), "transaction recovery: a repeated read has written, and is rolled back");
  if (recovery() != nullptr) recovery()->distrust_evidence();
  client().close(kCommitUnknown);
  return true;
}

void CommitGuard::completed(std::string_view tag) {
  if (server_.requests.hides_next() || (!tag.starts_with("COMMIT") && !tag.starts_with("ROLLBACK"))) return;
  current_.commit = CommitState::ended;
  current_.in_block = false;
}

std::string CommitGuard::failed(MessageCursor& cursor) {
  const wire::ErrorFields fields = wire::parse_error_response(cursor.body()).value_or(wire::ErrorFields{});
  current_.batch_failed = current_.had_error = current_.complex = true;
  current_.withholds = current_.id_requested = false;
  if (!current_.parsed_unnamed || server_.requests.skipping()) current_.portals.unnamed_statement = kOpaque;
  if (fields.sqlstate == "57014") current_.interrupted = true;
  if (fields.sqlstate == "42501" && fields.message.find("pg_current_xact_id") != std::string_view::npos &&
      std::exchange(pool().access.transaction_ids, false)) {
    host().log(LogLevel::warning, &client(),
               "the commits of this pool cannot be recovered: " + std::string(fields.message));
  }
  if (current_.query_prefixed && server_.requests.skipping()) {  // the server skips the Query, which gets this error
    wire::append_sync(current_.deferred);
    server_.requests.push(Request::sync);
    send_deferred();
  }
  if (recovery() != nullptr) {
    send_before(cursor);
    recovery()->statement_failed();
  }
  return current_.savepoints_lost && fields.sqlstate == "3B001" ? lost_transaction_error(false) : std::string();
}

void CommitGuard::copy_begins() {
  current_.withholds = false;
  if (current_.waiting) server_.hold_until_answered(false);  // the request is presented again, now within the COPY
}

void CommitGuard::take_ready(const MessageCursor& cursor) {
  const bool idle = server_.transaction.status() == 'I';
  current_.withholds = current_.batch_failed = current_.canceled = false;
  if (idle) {
    current_.parameters_before = nullptr;
    recovery_->transaction_ended(!server_.requests.empty() || !client().held.empty());
  }
  if (!server_.requests.empty()) {
    if (idle) next_in_pipeline(cursor);
    return;
  }
  current_.query_prefixed = current_.query_held = current_.id_checked = false;
  current_.in_block = !idle;
  current_.ending = Control::none;
  current_.barrier = idle ? Barrier::closed : Barrier::open;
  if (idle) {
    current_.commit = CommitState::ended;
    if (current_.portals.has_named()) current_.portals.clear();
    return;
  }
  if (current_.commit == CommitState::unguarded || current_.commit == CommitState::ended) {  // it may be another block
    current_.id = 0;
    current_.id_requested = false;
    current_.follows_commit = true;
    current_.journal.abandon();
  }
  if (server_.transaction.status() == 'T') current_.savepoints_lost = false;
  current_.commit = CommitState::unsent;
  current_.complex = true;
}

// Only reads, or the Syncs that pass a barrier, can follow a transaction that has not ended.
void CommitGuard::next_in_pipeline(const MessageCursor& cursor) {
  if (current_.commit == CommitState::unguarded) return;
  if (current_.barrier == Barrier::closed) {
    current_.commit = CommitState::ended;
    current_.in_block = false;
    return;
  }
  auto unsent = static_cast<size_t>(cursor.at - cursor.run) + cursor.size;
  for (const Slice& slice : batch().take()) unsent += slice.size;
  current_.journal.drop_first_batch(unsent);
  for (const Undo& pending : server_.requests.pending()) {
    if (pending.show != Show::forward && pending.show != Show::fake) continue;
    if (pending.unnamed) current_.journal.names().keep("", pending.previous);
    if (!pending.client_name.empty())
      current_.journal.names().keep(pending.client_name,
                                    pending.request == Request::close ? pending.statement : nullptr);
  }
  if (statements_.names().unnamed()) current_.journal.names().keep("", statements_.names().unnamed());
  current_.commit = server_.requests.has_batch_end() ? CommitState::sent : CommitState::unsent;
  current_.follows_commit = true;
  current_.had_error = false;
}

void CommitGuard::deliver(std::span<const Slice> responses) {
  if (!current_.withholds && current_.withheld.empty()) return forward(responses);
  for (const Slice& slice : responses) current_.withheld.append(slice.data, slice.size);
  if (current_.withheld.size() + current_.journal.requests().size() > settings().transaction_recovery_size)
    current_.withholds = false;
  if (current_.withholds) return;
  std::string all;
  all.swap(current_.withheld);
  const Slice slice{all.data(), all.size()};
  forward({&slice, 1});
}

void CommitGuard::forward(std::span<const Slice> responses) {
  // The responses to BEGIN, SET and Parse are not results, so they do not prevent a retry.
  const bool digested = current_.mode == RecoveryMode::replay || current_.access == Access::none;
  for (const Slice& slice : responses) {
    const std::string_view bytes(slice.data, slice.size);
    if (current_.observes_output()) current_.journal.received(bytes, digested, server_.context->digest);
    if (recovery() == nullptr) continue;
    if (const std::string_view fresh = recovery()->filter(bytes, server_.context->digest); !fresh.empty())
      client().send(fresh);
  }
  if (recovery() == nullptr) client().send(responses);
}

// A long statement can report its progress with notices or rows.
void CommitGuard::release_slow_output(TimePoint request_at) {
  constexpr size_t kServerBuffer = 8192;
  constexpr Micros kLongStatement = 100ms;
  if (current_.withheld.empty() || current_.commit != CommitState::unsent || !over(request_at, now(), kLongStatement))
    return;
  if (!current_.has_notice && current_.withheld.size() + server_.held.size() < kServerBuffer) return;
  release_output();
}

void CommitGuard::release_output() {
  current_.withholds = false;
  if (current_.withheld.empty()) return;
  deliver({});
  server_.pace(client());
}

void CommitGuard::withhold_last_output() {
  if (current_.mode == RecoveryMode::retry && recovery() == nullptr && current_.journal.can_withhold())
    current_.withholds = true;
}

void CommitGuard::send_generated() {
  if (server_.pass != 0 && settings().rules.whole_messages) return;  // they follow that message
  Batch& answers = server_.context->answers;
  while (server_.requests.fake_is_due()) {
    while (server_.requests.fake_is_due() && !answers.full()) append_fake(answers, *server_.requests.due_fake());
    session_.reset.request_answered();
    send_responses(answers);
    // A client whose requests need no server is slowed down only by its own backlog.
    if (client().backlog) client().want_input(false);
  }
}

bool CommitGuard::holds_request(bool flush_again) {
  server_.request_responses(flush_again);
  send_generated();
  return server_.stall();
}

void CommitGuard::flush_and_close(const MessageCursor& cursor, const CloseReason& reason) {
  batch().pass(cursor.run, cursor.at);
  server_.flush();
  send_generated();
  client().close(reason);
}

}  // namespace pgdba::pool
