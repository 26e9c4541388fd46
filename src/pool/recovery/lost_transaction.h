// Everything that is known about a client's transaction and session when its server is lost.
//
// Invariant: Outcome::not_committed and Outcome::completed are certain.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "pool/recovery/evidence.h"
#include "pool/recovery/failed_transaction.h"

namespace pgdba::pool {

enum class LossCause : uint8_t {
  closed,      // the connection ended without a message, so this backend may have crashed
  crash,       // the backend reported that another process had crashed, or an immediate shutdown
  shutdown,    // the backend was terminated during a change of primary
  superseded,  // the pooler closed the connection
};

enum class Outcome : uint8_t {
  not_committed,
  completed,      // it has ended as the client requested, or no transaction was open
  no_effect,      // it wrote nothing and its results are known, so it can count as either
  commit_sent,    // its ID decides
  presumed_read,  // its commit was sent without an ID, because nothing suggested a write; Evidence decides
  unknown,
};

struct LostTransaction {
  Outcome outcome = Outcome::unknown;
  LossCause cause = LossCause::closed;
  uint64_t id = 0, term = 0;
  std::string start, member;
  uint32_t backend_pid = 0;
  bool running = false;      // the backend had work
  bool interrupted = false;  // by a cancel request or an administrator
  bool repeated = false;     // this was already its second attempt
  bool saw_results = false;
  Control ending = Control::none;

  Journal journal;
  std::vector<Request> outstanding;  // the client's unanswered requests
  std::string withheld;              // responses that precede the answers to those
  std::string completion;            // their answers if the transaction has completed
  FailedTransaction::State failure;

  Parameters parameters;  // before the transaction
  StatementNames names_before, names_if_completed, names_if_failed;
  std::string restore_requests;  // create the session's objects on another server
  Evidence::Subject subject;     // has the functions that it has called
  bool ignores_errors = false;   // as in Session
  bool follows_commit = false;   // some of these calls may belong to earlier, committed transactions
  bool commit_changes_session = false, rollback_changes_session = false;  // in a way that is not known
};

}  // namespace pgdba::pool
