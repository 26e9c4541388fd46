// Keeps a running transaction recoverable (docs/design/transaction-recovery.md).
//
// Invariants: unless the state is CommitState::unguarded, a statement that may write commits only after its results and
// its transaction ID have arrived. At most one such transaction per client is in progress. A repeated transaction does
// not commit before its results have been compared. The client sees no response to the guard's statements but an error.
#pragma once

#include "pool/component.h"
#include "pool/relay/message_cursor.h"

namespace pgdba::pool {

inline constexpr std::string_view kAssignId = "SELECT 'pgdba',pg_catalog.pg_current_xact_id()";
inline constexpr std::string_view kReadId = "SELECT 'pgdba',pg_catalog.pg_current_xact_id_if_assigned()";

// Apart from mode_of() and requests_begin(), the functions require an active GuardedTransaction.
class CommitGuard : Component<Batch, Closer, InternalRequests, QueryBlock, RelayOutput, RequestRelay> {
 public:
  CommitGuard(const Component& base, StatementTable::Digest hash) : Component(base), hash_(hash) {}

  // For a client that has a server.
  RecoveryMode mode_of(Client& client) const {
    RecoveryMode mode = client.pool->database->transaction_recovery.value_or(settings_.transaction_recovery);
    const SessionStart* start = client.server->start.get();
    if (!client.session.parameters->own.empty() || (start != nullptr && !start->transaction_recovery.empty()))
        [[unlikely]]
      mode = session_choice(client, mode);
    if (mode == RecoveryMode::off) return client.recovery ? RecoveryMode::retry : mode;
    const bool movable = client.rewrite && !client.session_mode && client.session.tracking != Tracking::off;
    return movable && !client.replication ? mode : RecoveryMode::off;
  }

  // Requests. Step::incomplete means that the request waits, and is presented again.
  [[gnu::always_inline]] void requests_begin(Client& client, Server& server, TimePoint now) const {
    GuardedTransaction& guard = server.guard;
    if (guard.active() ? guard.commit != CommitState::ended
                       : server.transaction.status() != 'I' || !server.requests.clean()) {
      guard.unanswered = false;
      return;
    }
    const RecoveryMode mode = mode_of(client);
    static_cast<TransactionProgress&>(guard) = {};
    if (mode == RecoveryMode::off) return;
    guard.mode = mode;
    guard.began_at = now;
    guard.journal.reset();
    if (client.recovery || client.session.repeated_reads != 0 || client.session.unnamed ||
        server.left.traces.kinds != 0) [[unlikely]]
      note_initial_state(client);
  }
  bool stops_at_barrier(Client& client, MessageCursor& cursor);
  // `replaced`: another Query has already been sent in its place. Step::taken: the guard has replaced it.
  Step query(Client& client, MessageCursor& cursor, std::string_view text, bool replaced);
  Step function_call(Client& client, MessageCursor& cursor);
  Step execute(Client& client, MessageCursor& cursor);
  Step sync(Client& client, MessageCursor& cursor);
  static void parse_unnamed(Server& server, std::string_view text, const Statement* kept);
  static void bind(Client& client, std::string_view portal, const Statement* statement, bool unnamed);
  static void name_changes(Client& client, std::string_view name);  // also without an active guard
  // For a client that has disconnected: the messages that would have committed its transaction. Empty: there are none.
  [[nodiscard]] static std::string held_commit(const Client& client);

  // Responses (commit_guard_responses.cpp).
  static bool read_id(Server& server, std::string_view row);
  // After read_id(). True: a repeated read has written, and its client and server have been closed.
  bool stops_write(Server& server, MessageCursor& cursor);
  static void completed(Server& server, std::string_view tag);
  // Returns the ErrorResponse that the client receives instead, if any.
  std::string failed(Server& server, MessageCursor& cursor);
  void copy_begins(Server& server) const;
  void ready(Server& server, const MessageCursor& cursor) const;
  void deliver(Client& client, std::span<const Slice> responses);
  void release_output(Server& server);
  void release_slow_output(Server& server);

  [[nodiscard]] static std::string_view id_query(const Server& server);

 private:
  void run_hidden(Server& server, MessageCursor& cursor, std::string_view sql);
  RecoveryMode session_choice(Client& client, RecoveryMode configured) const;
  static void note_initial_state(Client& client);
  [[nodiscard]] static Effect in_context(const Client& client, Effect effect, bool simple);
  [[nodiscard]] static bool can_resolve(const Server& server);
  [[nodiscard]] static bool needs_id(const Server& server);
  bool waits(Client& client, MessageCursor& cursor);
  Step statement(Client& client, MessageCursor& cursor, Effect effect, bool simple);
  void prepare_statement(Client& client, MessageCursor& cursor, Effect effect, bool simple);
  Step end_block(Client& client, MessageCursor& cursor, Control control, bool simple);
  bool release_commit(Client& client, MessageCursor& cursor);
  void next_in_pipeline(Server& server, const MessageCursor& cursor) const;
  void forward(Client& client, std::span<const Slice> responses);

  StatementTable::Digest hash_;
};

}  // namespace pgdba::pool
