#include "pool/recovery/commit_guard.h"

#include <algorithm>
#include <utility>

#include "base/sql_lexer.h"
#include "base/text.h"
#include "pool/connection/internal_requests.h"
#include "wire/pg_build.h"

namespace pgdba::pool {

namespace {

constexpr uint32_t kWritingTraces = trace::function | trace::draws | trace::writes;

}  // namespace

// A statement of the protocol can be a COMMIT; one of PREPARE cannot.
Effect CommitGuard::resolve_execute(std::string_view text, Effect effect) const {
  if (effect.control != Control::execute) return effect;
  sql::Lexer lexer(text);
  lexer.next();
  const bool known = session_.session().objects() != nullptr &&
                     session_.session().objects()->has_statement(lexer.next().name()) &&
                     !session_.has(trace::prepared | trace::deallocates);
  return known ? Effect{Control::none, Access::may_write} : kOpaque;
}

RecoveryMode CommitGuard::session_choice(RecoveryMode configured) const {
  const std::string* value = server_.session_value("pgdba.transaction_recovery", &SessionStart::transaction_recovery);
  if (value == nullptr) return configured;
  if (iequals(*value, "retry")) return RecoveryMode::retry;
  if (iequals(*value, "replay")) return RecoveryMode::replay;
  if (!iequals(*value, "off") && !std::exchange(recovery_->warned_of_mode_, true)) {
    std::string warning;
    wire::append_notice(warning, {.severity = "WARNING",
                                  .sqlstate = "22023",
                                  .message = "invalid value for \"pgdba.transaction_recovery\": recovery is off",
                                  .hint = "Available values: off, retry, replay."});
    client().send(warning);
  }
  return RecoveryMode::off;
}

void CommitGuard::note_initial_state() {
  current_.complex = recovery() != nullptr || recovery_->repeated_reads_ != 0;
  current_.follows_commit = session_.has();
  if (statements_.names().unnamed()) current_.journal.names().keep("", statements_.names().unnamed());
}

bool CommitGuard::can_resolve() const {
  return !server_.starts.empty() && pool().access.transaction_ids;
}

// Reads whose texts are not all in the journal are treated as writes.
bool CommitGuard::needs_id() const {
  if (current_.access != Access::read) return current_.access != Access::none;
  return (!current_.journal.complete() || current_.had_error) && pool().database->route != Route::replica;
}

// NOTIFY assigns an ID only while it commits.
std::string_view CommitGuard::id_query() const {
  return current_.notifies || session_.has(trace::writes) ? kAssignId : kReadId;
}

void CommitGuard::run_hidden(MessageCursor& cursor, std::string_view sql) {
  std::string messages;
  open_portal(server_, messages, sql);
  execute_portal(server_, messages, 0);
  close_portal(server_, messages);
  batch().pass_before(cursor);
  batch().own(messages);
}

// True: the current request waits until all earlier ones have been answered.
bool CommitGuard::waits(MessageCursor& cursor) {
  if (server_.requests.empty()) return false;
  batch().pass_before(cursor);
  if (server_.requests.in_copy()) {  // the server would wait for the client, and the client for the server
    batch().own(std::string_view("f\0\0\0\x17unexpected message\0", 24));
    server_.requests.copy_ended_by_client();
  }
  server_.hold_until_answered();
  current_.waiting = holds_request(true);
  return current_.waiting;
}

bool CommitGuard::stops_at_barrier(MessageCursor& cursor) {
  switch (*cursor.at) {
    case wire::frontend::flush:
    case wire::frontend::copy_data:
    case wire::frontend::copy_done:
    case wire::frontend::copy_fail: return false;
    case wire::frontend::sync: return current_.query_prefixed && !server_.requests.in_copy() && waits(cursor);
    default: return waits(cursor);
  }
}

// The evidence that a lost read wrote nothing does not cover its repetition.
Effect CommitGuard::in_context(Effect effect, bool simple) const {
  const bool repeats = recovery() != nullptr || recovery_->repeated_reads_ != 0;
  if (effect.access == Access::read && (session_.has(kWritingTraces) || (repeats && can_resolve())))
    effect.access = Access::may_write;
  if (pool().database->route == Route::replica) effect.access = std::min(effect.access, Access::read);
  if (current_.in_block) {
    if (effect.control == Control::standalone) effect.control = Control::none;
    return effect;
  }
  // In the extended protocol, nothing can be inserted between a COPY and its Sync.
  if (effect.control == Control::standalone || (effect.copies && !simple)) return kOpaque;
  const bool autocommit_write = simple && effect.control == Control::none && effect.access > Access::read;
  return autocommit_write && !can_resolve() ? kOpaque : effect;
}

Step CommitGuard::statement(MessageCursor& cursor, Effect effect, bool simple) {
  if (effect.commits && current_.savepoints_lost) [[unlikely]] {
    if (waits(cursor)) return Step::incomplete;
    if (server_.transaction.failed()) {
      flush_and_close(cursor, kCommitAfterLoss);
      return Step::lost;
    }
  }
  effect = current_.commit == CommitState::unguarded ? kOpaque : in_context(effect, simple);
  current_.notifies = current_.notifies || effect.notifies;
  const bool only_reads = effect.control == Control::none && effect.access <= Access::read;
  if (!only_reads && current_.commit == CommitState::sent && waits(cursor)) return Step::incomplete;
  current_.complex = current_.complex || !only_reads;
  if (effect.ends_transaction()) return end_block(cursor, effect.control, simple);
  if (effect.control == Control::opaque) {
    if (recovery() != nullptr && !recovery()->allows_commit()) return Step::incomplete;
    current_.commit = CommitState::unguarded;
  }
  if (effect.copies || effect.control == Control::opaque) current_.journal.abandon();
  current_.access = std::max(current_.access, effect.access);
  current_.unanswered = true;
  if (effect.control == Control::none) {
    prepare_statement(cursor, effect, simple);
    return Step::passed;
  }
  // Until the server has answered, it is not known whether later batches run in a block.
  current_.barrier = simple ? Barrier::closed : Barrier::closes_at_sync;
  if (effect.control == Control::begin) current_.in_block = true;
  return Step::passed;
}

// Sends the internal statements that precede an ordinary statement.
void CommitGuard::prepare_statement(MessageCursor& cursor, Effect effect, bool simple) {
  if (simple && !current_.in_block) {
    if (effect.access > Access::read) return open_block(cursor, effect);
    current_.commit = CommitState::sent;
    return;
  }
  const bool assigns = current_.in_block && effect.access == Access::write && current_.id == 0 &&
                       !current_.id_requested && can_resolve();
  if (!assigns || server_.transaction.failed()) return;
  run_hidden(cursor, kAssignId);
  current_.id_requested = true;
  if (!simple) return;
  current_.query_prefixed = true;
  current_.barrier = Barrier::closed;
}

// False: the message that commits has to wait.
bool CommitGuard::release_commit(MessageCursor& cursor) {
  const bool lacks_id = current_.id == 0 && !current_.id_checked && needs_id();
  if (lacks_id && can_resolve()) {
    run_hidden(cursor, id_query());
    current_.id_checked = current_.unanswered = true;
  }
  const bool holds = current_.id_checked && current_.unanswered && settings().rules.id_before_commit;
  if ((holds || recovery() != nullptr) && waits(cursor)) return false;
  if (recovery() != nullptr && !recovery()->allows_commit()) return false;
  current_.commit = lacks_id && !current_.id_checked ? CommitState::unguarded : CommitState::sent;
  return true;
}

Step CommitGuard::end_block(MessageCursor& cursor, Control control, bool simple) {
  const bool before_sync = cursor.have() > cursor.size && cursor.at[cursor.size] == wire::frontend::sync;
  if (!simple && before_sync && recovery() == nullptr && server_.pass == 0) current_.withholds = true;
  if (current_.unanswered && waits(cursor)) return Step::incomplete;
  if (server_.transaction.failed()) control = Control::rollback;
  if (control == Control::rollback) {
    current_.commit = CommitState::sent;
  } else if (!release_commit(cursor)) {
    current_.query_held = simple;
    return Step::incomplete;
  }
  current_.query_held = false;
  current_.ending = control;
  current_.barrier = Barrier::closed;
  return Step::passed;
}

Step CommitGuard::query(MessageCursor& cursor, std::string_view text, bool replaced) {
  if (server_.requests.skipping()) {
    current_.journal.abandon();
    if (!std::exchange(current_.query_held, false)) return Step::passed;
    // The internal statement has failed, and its error is the result of this Query.
    batch().pass_before(cursor);
    insert_sync(server_);
    return Step::taken;
  }
  if (replaced) {  // DEALLOCATE, which commits what precedes it without a Sync
    current_.unanswered = true;
    if (current_.in_block && current_.barrier == Barrier::open) return Step::passed;
    if (current_.in_block || current_.access > Access::read)
      current_.lose_track();
    else
      current_.commit = CommitState::sent;
    return Step::passed;
  }
  const bool mixes_protocols = server_.requests.unsynced() && !current_.query_held;
  if (!cursor.whole() || mixes_protocols) return statement(cursor, kOpaque, true);
  Effect effect = effect_of(text);
  if (effect.control == Control::opaque) effect = effect_of(text, session_.quoting());
  return statement(cursor, resolve_execute(text, effect), true);
}

Step CommitGuard::function_call(MessageCursor& cursor) {
  const Requests& requests = server_.requests;
  if (requests.skipping()) {
    current_.journal.abandon();
    return Step::passed;
  }
  return statement(cursor, requests.unsynced() ? kOpaque : Effect{Control::standalone, Access::may_write}, true);
}

Step CommitGuard::take_execute(MessageCursor& cursor) {
  if (!cursor.whole() && cursor.size <= kCollect) return Step::incomplete;
  if (server_.requests.skipping()) return Step::passed;
  const std::string_view portal = cursor.body().substr(0, cursor.body().find('\0'));
  return statement(cursor, cursor.whole() ? current_.portals.of(portal) : kOpaque, false);
}

Step CommitGuard::take_sync(MessageCursor& cursor) {
  if (server_.requests.in_copy()) return Step::passed;
  current_.complex = true;
  if (!current_.in_block && current_.commit == CommitState::unsent) {
    const bool writes = needs_id();
    if (writes && !current_.id_checked && !current_.batch_failed && recovery() == nullptr && server_.pass == 0)
      current_.withholds = can_resolve();
    if (!server_.requests.skipping() && !release_commit(cursor)) return Step::incomplete;
    if (writes || server_.requests.skipping()) current_.barrier = Barrier::closed;
  }
  if (current_.barrier == Barrier::closes_at_sync) current_.barrier = Barrier::closed;
  current_.unanswered = true;
  current_.parsed_unnamed = false;
  return Step::passed;
}

// An autocommit SELECT is not lexed. If it can write after all, recovery finds no evidence for it.
void CommitGuard::parse_unnamed(std::string_view text, const Statement* kept) {
  current_.parsed_unnamed = true;
  if (kept != nullptr)
    current_.portals.unnamed_statement = kept->complete ? resolve_execute(text, kept->effect) : kOpaque;
  else
    current_.portals.unnamed_statement = !current_.in_block && begins_with_select(text) ? kRead : effect_of(text);
}

void CommitGuard::bind(std::string_view portal, const Statement* statement, bool unnamed) {
  if (server_.requests.skipping()) return;
  Effect effect = kOpaque;
  if (unnamed && current_.parsed_unnamed) {
    effect = current_.portals.unnamed_statement;
  } else if (unnamed && server_.requests.has_batch_end()) {
    effect = kOpaque;  // an error in an earlier batch may still skip the last Parse
  } else if (statement != nullptr && statement->complete) {
    effect = resolve_execute(statement->text(), statement->effect);
  } else if (unnamed && server_.own_unnamed) {
    effect = current_.portals.unnamed_statement;
    if (!current_.in_block) current_.journal.abandon();  // its Parse belongs to an earlier transaction
  }
  current_.portals.bind(portal, effect);
  if (!portal.empty()) current_.complex = true;
}

// With client_connection_check_interval, or with results that it cannot send, PostgreSQL would cancel the statement.
std::string CommitGuard::held_commit(bool being_canceled) const {
  const std::string* interval =
      server_.session_value("client_connection_check_interval", &SessionStart::client_connection_check_interval);
  if (recovery() != nullptr || recovery_->repeated_reads_ != 0 || client().pass != 0 || client().backlog ||
      current_.commit != CommitState::unsent || current_.batch_failed ||
      server_.internal_query != InternalQuery::none || server_.pass != 0 || being_canceled ||
      server_.requests.in_copy() || (interval != nullptr && *interval != "0"))
    return {};
  std::string commit;
  if (current_.block_step != BlockStep::none) {
    if (current_.block_step != BlockStep::end) wire::append_query(commit, "COMMIT");
    return commit;
  }
  wire::Message held;
  if (!current_.waiting || wire::read_message(client().held, held) != wire::Scan::complete) return {};
  const std::string_view text = held.body.substr(0, held.body.find('\0'));
  const bool commits = held.type == wire::frontend::query     ? effect_of(text).control == Control::commit
                       : held.type == wire::frontend::execute ? current_.portals.of(text).control == Control::commit
                                                              : held.type == wire::frontend::sync && !current_.in_block;
  return commits ? client().held.substr(0, held.size()) : std::string();
}

}  // namespace pgdba::pool
