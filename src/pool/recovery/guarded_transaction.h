// What the pooler records about a server's current transaction so that it can recover it (commit_guard.h).
#pragma once

#include <cstdint>
#include <string>

#include "pool/connection/settings.h"
#include "pool/recovery/journal.h"
#include "pool/sql/classifier.h"

namespace pgdba::pool {

enum class CommitState : uint8_t {
  unsent,     // the transaction cannot commit
  sent,       // the message that ends it has been sent
  unguarded,  // it may have committed, and its ID is not known
  ended,      // the server has reported its end
};

// Whether further statements wait until all earlier requests have been answered.
enum class Barrier : uint8_t { open, closes_at_sync, closed };

// The step of the transaction block that the pooler puts around a simple query (query_block.cpp).
enum class BlockStep : uint8_t { none, statement, id, end };

// Small and trivial, because it is reset for each transaction.
struct TransactionProgress {
  uint64_t id = 0;
  int64_t began_at = 0;
  bool follows_unread_ddl = false;  // the catalog lacked objects that had been defined through this pooler
  RecoveryMode mode = RecoveryMode::off;
  Access access = Access::none;  // the maximum of its statements
  CommitState commit = CommitState::unsent;
  Control ending = Control::none;  // the COMMIT or ROLLBACK that has been sent
  Barrier barrier = Barrier::open;
  BlockStep block_step = BlockStep::none;
  bool complex = false;  // it is more than autocommit reads, so the inline paths do not apply
  bool notifies = false;
  bool in_block = false;        // a block of the client, once all sent requests have succeeded
  bool id_requested = false;    // together with a statement
  bool id_checked = false;      // after the last statement, so that `id` is final
  bool unanswered = false;      // responses that the pooler could not construct may be outstanding
  bool waiting = false;         // the guard holds the client's next request
  bool query_held = false;      // that request is a simple COMMIT behind an internal statement
  bool query_prefixed = false;  // the running Query follows internal statements without a Sync
  bool parsed_unnamed = false;  // in the current batch
  bool withholds = false;
  bool has_notice = false;    // among the withheld responses
  bool batch_failed = false;  // an error has arrived, but not its ReadyForQuery
  bool had_error = false;
  bool interrupted = false;      // by a cancel request or an administrator
  bool canceled = false;         // the running statement
  bool follows_commit = false;   // the server's traces include those of earlier transactions
  bool savepoints_lost = false;  // the failed block replaces one on a lost server
};

struct GuardedTransaction : TransactionProgress {
  [[nodiscard]] bool active() const { return mode != RecoveryMode::off; }
  [[nodiscard]] bool observes_output() const { return active() && (commit != CommitState::ended || !withheld.empty()); }
  // For a batch that the relay has ended without consulting the guard.
  void lose_track() {
    if (!active()) return;
    commit = CommitState::unguarded;
    barrier = Barrier::closed;
    complex = true;
  }

  Journal journal;
  PortalEffects portals;
  Parameters parameters_before;  // null: no ParameterStatus has changed them
  std::string withheld;          // responses that the client has not received
  std::string last_tag;          // the CommandComplete that follows the commit of a simple query
  std::string deferred;          // internal requests that wait for the end of the client's current message
};

}  // namespace pgdba::pool
