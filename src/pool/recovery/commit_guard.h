// Keeps a running transaction recoverable (docs/design/transaction-recovery.md).
//
// Invariants: unless the state is CommitState::unguarded, a statement that may write commits only after its results and
// its transaction ID have arrived. At most one such transaction per client is in progress. A repeated transaction does
// not commit before its results have been compared. The client sees no response to the guard's statements but an error.
#pragma once

#include "pool/prepared/statement_relay.h"
#include "pool/recovery/guarded_transaction.h"
#include "pool/recovery/recovery_state.h"

namespace pgdba::pool {

inline constexpr std::string_view kAssignId = "SELECT 'pgdba',pg_catalog.pg_current_xact_id()";
inline constexpr std::string_view kReadId = "SELECT 'pgdba',pg_catalog.pg_current_xact_id_if_assigned()";
inline constexpr std::string_view kSetIdleTimeout = "SET LOCAL idle_in_transaction_session_timeout=";
inline constexpr CloseReason kCommitUnknown{
    .sqlstate = "08007", .text = "server connection lost: whether the transaction was committed is not known"};
// A client that commits a lost transaction after its error has not noticed that error, and must not continue.
inline constexpr CloseReason kCommitAfterLoss{
    .sqlstate = "08006", .text = "server connection lost: the transaction was rolled back, and cannot be committed"};

class CommitGuard : BackendPart {
 public:
  CommitGuard(Backend& server, ServerSession& session, StatementRelay& statements)
      : BackendPart(server), session_(session), statements_(statements) {}
  void attach(RecoveryState& state) {
    recovery_ = &state;
    current_.mode = RecoveryMode::off;
    statements_.log_changes(nullptr);
  }
  void released() { current_.journal.reset(); }
  [[nodiscard]] bool active() const { return current_.active(); }
  [[nodiscard]] const TransactionProgress& progress() const { return current_; }
  RecoveryMode client_mode() {
    RecoveryMode mode = pool().database->transaction_recovery.value_or(settings().transaction_recovery);
    if (!client().parameters->own.empty() || (server_.start && !server_.start->transaction_recovery.empty()))
        [[unlikely]]
      mode = session_choice(mode);
    if (mode == RecoveryMode::off) return recovery() != nullptr || client().visits_replica ? RecoveryMode::retry : mode;
    const bool movable = client().rewrite && !client().session_mode && client().tracking != Tracking::off;
    return movable && !client().replication ? mode : RecoveryMode::off;
  }
  // True at most once for each client.
  bool needs_baseline() {
    if (recovery_->has_baseline_ || client_mode() == RecoveryMode::off || recovery() != nullptr) return false;
    return recovery_->has_baseline_ = true;
  }

  // No earlier request is outstanding. True: the next one has waited for the guard, and continues its transaction.
  [[gnu::always_inline]] bool requests_begin() {
    const bool continues = std::exchange(current_.waiting, false) && current_.commit != CommitState::ended;
    if (active() ? current_.commit != CommitState::ended
                 : server_.transaction.status() != 'I' || !server_.requests.clean()) {
      current_.unanswered = false;
      return continues;
    }
    const RecoveryMode mode = client_mode();
    static_cast<TransactionProgress&>(current_) = {};
    statements_.log_changes(mode == RecoveryMode::off ? nullptr : &current_.journal.names());
    if (mode == RecoveryMode::off) return continues;
    current_.mode = mode;
    current_.began_at = now();
    const auto& catalog = session_.catalog.attached();
    current_.follows_unread_ddl = !catalog || !catalog->has_seen_code_ddl();
    current_.journal.reset();
    if (recovery() != nullptr || recovery_->repeated_reads_ != 0 || statements_.names().unnamed() || session_.has())
        [[unlikely]]
      note_initial_state();
    return continues;
  }

  // Requests, while it is active. Step::incomplete means that the request waits, and is presented again. Autocommit
  // reads are recorded inline.
  bool stops_at_barrier(MessageCursor& cursor);
  [[gnu::always_inline]] bool takes_read(std::string_view query) {
    if (!only_reads() || server_.requests.unsynced() || !begins_with_select(query)) return false;
    current_.access = Access::read;
    current_.commit = CommitState::sent;
    return true;
  }
  // `replaced`: another Query has already been sent in its place. Step::taken: the guard has replaced it.
  Step query(MessageCursor& cursor, std::string_view text, bool replaced);
  Step function_call(MessageCursor& cursor);
  void parse_unnamed(std::string_view text, const Statement* kept);
  void bind(std::string_view portal, const Binding& binding, bool unnamed) {
    if (binding.named != nullptr && portal.empty() && binding.statement->effect.control != Control::execute)
      current_.portals.bind({}, binding.statement->effect);
    else
      bind(portal, binding.statement, unnamed);
  }
  void describe(const std::optional<wire::NamedMessage>& target) {
    if (!target || target->kind != 'P' || !current_.portals.of(target->name).ends_transaction())
      current_.unanswered = true;
  }
  [[gnu::always_inline]] Step execute(MessageCursor& cursor) {
    if (!only_reads() || !cursor.body().starts_with('\0') || current_.portals.of({}) != kRead)
      return take_execute(cursor);
    current_.access = Access::read;
    current_.unanswered = true;
    return Step::passed;
  }
  [[gnu::always_inline]] Step sync(MessageCursor& cursor) {
    if (current_.complex || current_.barrier != Barrier::open || !current_.journal.complete()) return take_sync(cursor);
    current_.commit = CommitState::sent;
    current_.parsed_unnamed = false;
    return Step::passed;
  }
  void requests_sent(std::string_view requests) {
    current_.journal.add(requests, settings().transaction_recovery_size);
    if (!current_.deferred.empty()) send_deferred();
  }
  void lose_track() { current_.lose_track(); }
  void cancel() { current_.interrupted = current_.canceled = true; }
  // For a client that has disconnected: the messages that would have committed its transaction. Empty: there are none.
  [[nodiscard]] std::string held_commit(bool being_canceled) const;

  // Responses (commit_guard_responses.cpp).
  [[nodiscard]] bool runs_block() const { return current_.block_step != BlockStep::none; }
  // Step::passed: the response is relayed as usual. Step::taken: the client does not receive it now.
  Step block_response(MessageCursor& cursor, bool& completes_command);
  bool read_id(std::string_view row);
  // After read_id(). True: a repeated read has written, and its client is being closed.
  bool stops_write(MessageCursor& cursor);
  void completed(std::string_view tag);
  // Returns the ErrorResponse that the client receives instead, if any.
  std::string failed(MessageCursor& cursor);
  void notice() { current_.has_notice = true; }
  void copy_begins();
  void parameter_changes() {
    if (!active() || current_.parameters_before) return;
    current_.parameters_before = client().parameters;
    current_.complex = true;
  }
  [[gnu::always_inline]] void ready(const MessageCursor& cursor) {
    if (current_.complex || !server_.requests.empty()) return take_ready(cursor);
    current_.commit = CommitState::ended;
    current_.barrier = Barrier::closed;
    recovery_->repeated_ = false;
  }

  // All responses reach the client through the guard, which can withhold or compare them, also if it is not active.
  void send_batch() {
    if (batch().empty()) return;
    for (const Slice& slice : batch().take()) pool().stats.sent += slice.size;
    send_responses(batch());
  }
  void send_before(MessageCursor& cursor) {
    batch().pass_before(cursor);
    send_batch();
  }
  void send_generated();  // those that are due without further input from the server
  // True: the current request waits until Backend::names_in_doubt() has ended.
  bool holds_request(bool flush_again = false);
  // The requests before the current one are still sent.
  void flush_and_close(const MessageCursor& cursor, const CloseReason& reason);
  // A dying backend flushes its partial results together with its last message. They would prevent a retry.
  void withhold_last_output();
  void release_output();
  void release_slow_output(TimePoint request_at);

  // The loss of the server (lost_transaction.cpp). Nothing: the session cannot continue on another one.
  [[nodiscard]] std::optional<LostTransaction> describe_loss() const;
  [[nodiscard]] bool is_repeatable() const { return current_.journal.comparable(); }
  Journal take_journal() { return std::exchange(current_.journal, {}); }
  void runs_for_recovery() { current_.complex = true; }
  void replaces_failed_block() {
    current_.savepoints_lost = true;
    current_.journal.abandon();
  }

 private:
  [[nodiscard]] Recovery* recovery() const { return recovery_->running_.get(); }
  [[nodiscard]] bool only_reads() const { return !current_.complex && !session_.has(); }
  void send_responses(Batch& responses) {
    if (recovery() != nullptr || current_.observes_output())
      deliver(responses.take());
    else
      client().send(responses.take());
    responses.clear();
    server_.pace(client());
  }
  RecoveryMode session_choice(RecoveryMode configured) const;
  void note_initial_state();
  void bind(std::string_view portal, const Statement* statement, bool unnamed);
  Step take_execute(MessageCursor& cursor);
  Step take_sync(MessageCursor& cursor);
  void take_ready(const MessageCursor& cursor);
  void deliver(std::span<const Slice> responses);
  void send_deferred();
  [[nodiscard]] Effect resolve_execute(std::string_view text, Effect effect) const;
  [[nodiscard]] bool can_resolve() const;
  [[nodiscard]] bool needs_id() const;
  [[nodiscard]] std::string_view id_query() const;
  void run_hidden(MessageCursor& cursor, std::string_view sql);
  bool waits(MessageCursor& cursor);
  [[nodiscard]] Effect in_context(Effect effect, bool simple) const;
  Step statement(MessageCursor& cursor, Effect effect, bool simple);
  void prepare_statement(MessageCursor& cursor, Effect effect, bool simple);
  bool release_commit(MessageCursor& cursor);
  Step end_block(MessageCursor& cursor, Control control, bool simple);
  void next_in_pipeline(const MessageCursor& cursor);
  void forward(std::span<const Slice> responses);
  [[nodiscard]] std::string_view idle_timeout_for(std::string_view text, bool plain_write) const;
  void defer_query(std::string_view sql);
  void open_block(MessageCursor& cursor, Effect effect);
  void send_tag(MessageCursor& cursor);
  Step block_ready(MessageCursor& cursor);
  [[nodiscard]] FailedTransaction::State failure_of() const;
  [[nodiscard]] bool describe_session(LostTransaction& lost) const;

  ServerSession& session_;
  StatementRelay& statements_;
  RecoveryState* recovery_ = nullptr;
  GuardedTransaction current_;
};

}  // namespace pgdba::pool
