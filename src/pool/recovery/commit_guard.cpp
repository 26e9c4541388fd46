#include "pool/recovery/commit_guard.h"

#include <algorithm>
#include <utility>

#include "base/sql_lexer.h"
#include "base/text.h"
#include "pool/closer.h"
#include "pool/recovery/query_block.h"
#include "pool/recovery/recovery.h"
#include "pool/relay/batch.h"
#include "pool/relay/internal_requests.h"
#include "pool/relay/relay_text.h"
#include "pool/relay/request_relay.h"
#include "wire/pg_build.h"

namespace pgdba::pool {

namespace {

constexpr uint32_t kWritingTraces = trace::function | trace::draws | trace::writes;

// A statement of the protocol can be a COMMIT; one of PREPARE cannot.
Effect resolve_execute(const Client& client, std::string_view text, Effect effect) {
  if (effect.control != Control::execute) return effect;
  sql::Lexer lexer(text);
  lexer.next();
  const bool known = client.session.objects && client.session.objects->has_statement(lexer.next().name()) &&
                     (client.server->left.traces.kinds & (trace::prepared | trace::deallocates)) == 0;
  return known ? Effect{Control::none, Access::may_write} : kOpaque;
}

}  // namespace

RecoveryMode CommitGuard::session_choice(Client& client, RecoveryMode configured) const {
  const std::string* value =
      session_value(*client.server, "pgdba.transaction_recovery", &SessionStart::transaction_recovery);
  if (value == nullptr) return configured;
  if (iequals(*value, "retry")) return RecoveryMode::retry;
  if (iequals(*value, "replay")) return RecoveryMode::replay;
  if (!iequals(*value, "off") && !std::exchange(client.session.warned_of_mode, true)) {
    std::string warning;
    wire::append_notice(warning, {.severity = "WARNING",
                                  .sqlstate = "22023",
                                  .message = "invalid value for \"pgdba.transaction_recovery\": recovery is off",
                                  .hint = "Available values: off, retry, replay."});
    send(client, warning);
  }
  return RecoveryMode::off;
}

void CommitGuard::note_initial_state(Client& client) {
  GuardedTransaction& guard = client.server->guard;
  guard.complex = client.recovery != nullptr || client.session.repeated_reads != 0;
  guard.follows_commit = client.server->left.traces.kinds != 0;
  if (client.session.unnamed) guard.journal.keep_name("", client.session.unnamed);
}

void CommitGuard::name_changes(Client& client, std::string_view name) {
  if (!client.server->guard.active()) return;
  const StatementRef* previous = client.session.statements->find(name);
  client.server->guard.journal.keep_name(name, previous != nullptr ? *previous : nullptr);
}

bool CommitGuard::can_resolve(const Server& server) {
  return !server.starts.empty() && server.pool->access.transaction_ids;
}

// Reads whose texts are not all in the journal are treated as writes.
bool CommitGuard::needs_id(const Server& server) {
  const GuardedTransaction& guard = server.guard;
  if (guard.access != Access::read) return guard.access != Access::none;
  return (!guard.journal.complete() || guard.had_error) && server.pool->database->route != Route::replica;
}

// NOTIFY assigns an ID only while it commits.
std::string_view CommitGuard::id_query(const Server& server) {
  return server.guard.notifies || (server.left.traces.kinds & trace::writes) != 0 ? kAssignId : kReadId;
}

void CommitGuard::run_hidden(Server& server, MessageCursor& cursor, std::string_view sql) {
  std::string messages;
  InternalRequests::open_portal(server, messages, sql);
  InternalRequests::execute_portal(server, messages, 0);
  InternalRequests::close_portal(server, messages);
  use<Batch>().pass_before(cursor);
  use<Batch>().own(messages);
}

// True: the current request waits until all earlier ones have been answered.
bool CommitGuard::waits(Client& client, MessageCursor& cursor) {
  Server& server = *client.server;
  if (server.requests.empty()) return false;
  use<Batch>().pass_before(cursor);
  if (server.requests.in_copy()) {  // the server would wait for the client, and the client for the server
    use<Batch>().own(std::string_view("f\0\0\0\x17unexpected message\0", 24));
    server.requests.copy_ended_by_client();
  }
  // The Flush of an earlier wait does not cover the requests that were sent since.
  if (server.requests.needs_flush()) use<InternalRequests>().append_flush();
  server.naming.forgets = server.naming.stalled = true;
  server.guard.waiting = use<RequestRelay>().waits_for_names(client);
  return server.guard.waiting;
}

bool CommitGuard::stops_at_barrier(Client& client, MessageCursor& cursor) {
  const Server& server = *client.server;
  switch (*cursor.at) {
    case wire::frontend::flush:
    case wire::frontend::copy_data:
    case wire::frontend::copy_done:
    case wire::frontend::copy_fail: return false;
    case wire::frontend::sync:
      return server.guard.query_prefixed && !server.requests.in_copy() && waits(client, cursor);
    default: return waits(client, cursor);
  }
}

// The evidence that a lost read wrote nothing does not cover its repetition.
Effect CommitGuard::in_context(const Client& client, Effect effect, bool simple) {
  const Server& server = *client.server;
  const bool repeats = client.recovery || client.session.repeated_reads != 0;
  if (effect.access == Access::read &&
      ((server.left.traces.kinds & kWritingTraces) != 0 || (repeats && can_resolve(server))))
    effect.access = Access::may_write;
  if (server.pool->database->route == Route::replica) effect.access = std::min(effect.access, Access::read);
  if (server.guard.in_block) {
    if (effect.control == Control::standalone) effect.control = Control::none;
    return effect;
  }
  // In the extended protocol, nothing can be inserted between a COPY and its Sync.
  if (effect.control == Control::standalone || (effect.copies && !simple)) return kOpaque;
  const bool autocommit_write = simple && effect.control == Control::none && effect.access > Access::read;
  return autocommit_write && !can_resolve(server) ? kOpaque : effect;
}

Step CommitGuard::statement(Client& client, MessageCursor& cursor, Effect effect, bool simple) {
  Server& server = *client.server;
  GuardedTransaction& guard = server.guard;
  if (effect.commits && guard.savepoints_lost) [[unlikely]] {
    if (waits(client, cursor)) return Step::incomplete;
    if (server.transaction.failed()) {
      use<RequestRelay>().flush_and_close(client, cursor, kCommitAfterLoss);
      return Step::lost;
    }
  }
  effect = guard.commit == CommitState::unguarded ? kOpaque : in_context(client, effect, simple);
  guard.notifies = guard.notifies || effect.notifies;
  const bool only_reads = effect.control == Control::none && effect.access <= Access::read;
  if (!only_reads && guard.commit == CommitState::sent && waits(client, cursor)) return Step::incomplete;
  guard.complex = guard.complex || !only_reads;
  if (effect.ends_transaction()) return end_block(client, cursor, effect.control, simple);
  if (effect.control == Control::opaque) {
    if (client.recovery && !client.recovery->allows_commit()) return Step::incomplete;
    guard.commit = CommitState::unguarded;
  }
  if (effect.copies || effect.control == Control::opaque) guard.journal.abandon();
  guard.access = std::max(guard.access, effect.access);
  guard.unanswered = true;
  if (effect.control == Control::none) {
    prepare_statement(client, cursor, effect, simple);
    return Step::passed;
  }
  // Until the server has answered, it is not known whether later batches run in a block.
  guard.barrier = simple ? Barrier::closed : Barrier::closes_at_sync;
  if (effect.control == Control::begin) guard.in_block = true;
  return Step::passed;
}

// Sends the internal statements that precede an ordinary statement.
void CommitGuard::prepare_statement(Client& client, MessageCursor& cursor, Effect effect, bool simple) {
  Server& server = *client.server;
  GuardedTransaction& guard = server.guard;
  if (simple && !guard.in_block) {
    if (effect.access > Access::read) return use<QueryBlock>().open(client, cursor, effect);
    guard.commit = CommitState::sent;
    return;
  }
  const bool assigns =
      guard.in_block && effect.access == Access::write && guard.id == 0 && !guard.id_requested && can_resolve(server);
  if (!assigns || server.transaction.failed()) return;
  run_hidden(server, cursor, kAssignId);
  guard.id_requested = true;
  if (!simple) return;
  guard.query_prefixed = true;
  guard.barrier = Barrier::closed;
}

// False: the message that commits has to wait.
bool CommitGuard::release_commit(Client& client, MessageCursor& cursor) {
  Server& server = *client.server;
  GuardedTransaction& guard = server.guard;
  const bool lacks_id = guard.id == 0 && !guard.id_checked && needs_id(server);
  if (lacks_id && can_resolve(server)) {
    run_hidden(server, cursor, id_query(server));
    guard.id_checked = guard.unanswered = true;
  }
  const bool holds = guard.id_checked && guard.unanswered && settings_.rules.id_before_commit;
  if ((holds || client.recovery) && waits(client, cursor)) return false;
  if (client.recovery && !client.recovery->allows_commit()) return false;
  guard.commit = lacks_id && !guard.id_checked ? CommitState::unguarded : CommitState::sent;
  return true;
}

Step CommitGuard::end_block(Client& client, MessageCursor& cursor, Control control, bool simple) {
  Server& server = *client.server;
  GuardedTransaction& guard = server.guard;
  const bool before_sync = cursor.have() > cursor.size && cursor.at[cursor.size] == wire::frontend::sync;
  if (!simple && before_sync && !client.recovery && server.pass == 0) guard.withholds = true;
  if (guard.unanswered && waits(client, cursor)) return Step::incomplete;
  if (server.transaction.failed()) control = Control::rollback;
  if (control == Control::rollback) {
    guard.commit = CommitState::sent;
  } else if (!release_commit(client, cursor)) {
    guard.query_held = simple;
    return Step::incomplete;
  }
  guard.query_held = false;
  guard.ending = control;
  guard.barrier = Barrier::closed;
  return Step::passed;
}

Step CommitGuard::query(Client& client, MessageCursor& cursor, std::string_view text, bool replaced) {
  Server& server = *client.server;
  GuardedTransaction& guard = server.guard;
  if (server.requests.skipping()) {
    guard.journal.abandon();
    if (!std::exchange(guard.query_held, false)) return Step::passed;
    // The internal statement has failed, and its error is the result of this Query.
    use<Batch>().pass_before(cursor);
    use<InternalRequests>().append_sync(server);
    return Step::taken;
  }
  if (replaced) {  // DEALLOCATE, which commits what precedes it without a Sync
    guard.unanswered = true;
    if (guard.in_block && guard.barrier == Barrier::open) return Step::passed;
    if (guard.in_block || guard.access > Access::read)
      guard.lose_track();
    else
      guard.commit = CommitState::sent;
    return Step::passed;
  }
  const bool mixes_protocols = server.requests.unsynced() && !guard.query_held;
  if (!cursor.whole() || mixes_protocols) return statement(client, cursor, kOpaque, true);
  Effect effect = effect_of(text);
  if (effect.control == Control::opaque) effect = effect_of(text, quoting_of(parameters_, server));
  return statement(client, cursor, resolve_execute(client, text, effect), true);
}

Step CommitGuard::function_call(Client& client, MessageCursor& cursor) {
  const Requests& requests = client.server->requests;
  if (requests.skipping()) {
    client.server->guard.journal.abandon();
    return Step::passed;
  }
  return statement(client, cursor, requests.unsynced() ? kOpaque : Effect{Control::standalone, Access::may_write},
                   true);
}

Step CommitGuard::execute(Client& client, MessageCursor& cursor) {
  Server& server = *client.server;
  if (!cursor.whole() && cursor.size <= kCollect) return Step::incomplete;
  if (server.requests.skipping()) return Step::passed;
  const std::string_view portal = cursor.body().substr(0, cursor.body().find('\0'));
  return statement(client, cursor, cursor.whole() ? server.guard.portals.of(portal) : kOpaque, false);
}

Step CommitGuard::sync(Client& client, MessageCursor& cursor) {
  Server& server = *client.server;
  GuardedTransaction& guard = server.guard;
  if (server.requests.in_copy()) return Step::passed;
  guard.complex = true;
  if (!guard.in_block && guard.commit == CommitState::unsent) {
    const bool writes = needs_id(server);
    if (writes && !guard.id_checked && !guard.batch_failed && !client.recovery && server.pass == 0)
      guard.withholds = can_resolve(server);
    if (!server.requests.skipping() && !release_commit(client, cursor)) return Step::incomplete;
    if (writes || server.requests.skipping()) guard.barrier = Barrier::closed;
  }
  if (guard.barrier == Barrier::closes_at_sync) guard.barrier = Barrier::closed;
  guard.unanswered = true;
  guard.parsed_unnamed = false;
  return Step::passed;
}

// An autocommit SELECT is not lexed. If it can write after all, recovery finds no evidence for it.
void CommitGuard::parse_unnamed(Server& server, std::string_view text, const Statement* kept) {
  GuardedTransaction& guard = server.guard;
  guard.parsed_unnamed = true;
  if (kept != nullptr)
    guard.portals.unnamed_statement = kept->complete ? resolve_execute(*server.client, text, kept->effect) : kOpaque;
  else
    guard.portals.unnamed_statement = !guard.in_block && begins_with_select(text) ? kRead : effect_of(text);
}

void CommitGuard::bind(Client& client, std::string_view portal, const Statement* statement, bool unnamed) {
  Server& server = *client.server;
  GuardedTransaction& guard = server.guard;
  if (server.requests.skipping()) return;
  Effect effect = kOpaque;
  if (unnamed && guard.parsed_unnamed) {
    effect = guard.portals.unnamed_statement;
  } else if (unnamed && server.requests.has_batch_end()) {
    effect = kOpaque;  // an error in an earlier batch may still skip the last Parse
  } else if (statement != nullptr && statement->complete) {
    effect = resolve_execute(client, statement->text(), statement->effect);
  } else if (unnamed && server.naming.own_unnamed) {
    effect = guard.portals.unnamed_statement;
    if (!guard.in_block) guard.journal.abandon();  // its Parse belongs to an earlier transaction
  }
  guard.portals.bind(portal, effect);
  if (!portal.empty()) guard.complex = true;
}

// With client_connection_check_interval, or with results that it cannot send, PostgreSQL would cancel the statement.
std::string CommitGuard::held_commit(const Client& client) {
  const Server& server = *client.server;
  const GuardedTransaction& guard = server.guard;
  const std::string* interval =
      session_value(server, "client_connection_check_interval", &SessionStart::client_connection_check_interval);
  if (client.recovery || client.session.repeated_reads != 0 || client.pass != 0 || client.backlog ||
      guard.commit != CommitState::unsent || guard.batch_failed || server.internal_query != InternalQuery::none ||
      server.pass != 0 || server.being_canceled || server.requests.in_copy() ||
      (interval != nullptr && *interval != "0"))
    return {};
  std::string commit;
  if (guard.block_step != BlockStep::none) {
    if (guard.block_step != BlockStep::end) wire::append_query(commit, "COMMIT");
    return commit;
  }
  wire::Message held;
  if (!guard.waiting || wire::read_message(client.held, held) != wire::Scan::complete) return {};
  const std::string_view text = held.body.substr(0, held.body.find('\0'));
  const bool commits = held.type == wire::frontend::query     ? effect_of(text).control == Control::commit
                       : held.type == wire::frontend::execute ? guard.portals.of(text).control == Control::commit
                                                              : held.type == wire::frontend::sync && !guard.in_block;
  return commits ? client.held.substr(0, held.size()) : std::string();
}

}  // namespace pgdba::pool
