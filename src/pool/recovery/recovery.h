// Decides what a client receives after its server was lost. It performs no I/O; RecoveryDriver carries out the steps.
//
// Invariants: a transaction that may have written is repeated, or reported as failed, only when it certainly did not
// commit. It is reported as committed only when the synchronous standbys have it. It is repeated at most once, and not
// if it was interrupted, may have caused the crash, or can have acted outside the transaction. The repetition of a read
// that may have committed does not commit a write, even if the evidence was wrong, wherever the pooler reads
// transaction IDs. The client receives no byte twice, and none of a repetition whose earlier results differ.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "pool/recovery/lost_transaction.h"
#include "pool/recovery/primary_starts.h"

namespace pgdba::pool {

// A commit that writes WAL, and therefore waits until the standbys have all earlier commits. Any role can run it.
inline constexpr std::string_view kSynchronousCommit =
    "BEGIN READ WRITE;SET LOCAL synchronous_commit=on;SET LOCAL client_min_messages=warning;"
    "SELECT pg_catalog.lo_unlink(pg_catalog.lo_create(0));COMMIT";
// Such a commit succeeds with a warning if its wait is canceled.
bool is_error_or_warning(const wire::Message& message);

// The routine in which PostgreSQL waits for the standbys. Messages are translated, but the names of routines are not.
inline constexpr std::string_view kStandbyWait = "SyncRepWaitForLSN";
// `body` is that of an ErrorResponse or NoticeResponse.
bool raised_in(std::string_view body, std::string_view routine);

// What the agent of a member reports about the process whose crash stopped its PostgreSQL.
enum class CrashReport : uint8_t {
  unavailable,  // the member is not managed by an agent that reports crashes
  not_named,    // no report names this backend
  named,        // this backend crashed, or an unidentified process did
};

// How long the outcome of a commit may stay unknown.
inline Micros inquiry_limit(const Settings& settings) {
  return settings.failover_hold_timeout.count() != 0 ? settings.failover_hold_timeout : Micros(30s);
}

class Recovery {
 public:
  enum class Action : uint8_t {
    inquire,   // inquiry() has to be answered
    complete,  // the client receives the success that it was waiting for
    repeat,    // the requests are sent again
    abort,     // the client receives 40001
    disconnect,
  };

  Recovery(LostTransaction lost, const Rules& rules);

  [[nodiscard]] const LostTransaction& lost() const { return lost_; }
  [[nodiscard]] Action next_action() const;
  [[nodiscard]] bool in_doubt() const;
  [[nodiscard]] bool completed() const;
  [[nodiscard]] bool rolled_back() const { return lost_.outcome == Outcome::not_committed; }
  [[nodiscard]] bool suspected() const { return suspected_; }
  [[nodiscard]] bool canceled() const { return canceled_; }
  // The number of transactions that are repeated only because the evidence shows that they did not write.
  [[nodiscard]] uint32_t presumed_reads() const;

  void distrust_evidence() { lost_.outcome = Outcome::unknown; }
  void note_crash_report(CrashReport report);
  void cancel() { canceled_ = true; }

  // For a server that lists these starts.
  std::string inquiry(std::string_view starts);
  void inquiry_message(const wire::Message& message);
  // False: the query has to be repeated later.
  bool inquiry_answered();

  // A run sends requests through the relay while the client's own input waits. Only a repetition has visible output.
  void begin_hidden_run();
  // Returns the requests to send now. `rest` receives the beginning of a message, which follows as ordinary input.
  std::string begin_repetition(std::string& rest);
  // Returns the part of the responses that the client receives.
  std::string_view filter(std::string_view responses, StatementTable::Digest hash);
  void statement_failed();
  // Ends a repetition that has not reproduced all results by now.
  bool allows_commit();
  // After a repetition that was not verified.
  void end_repetition() { output_ = Output::hidden; }

  [[nodiscard]] bool verified() const { return output_ == Output::visible; }
  [[nodiscard]] bool run_failed() const { return run_failed_; }

  // The state of RecoveryDriver.
  enum class Phase : uint8_t { pause, decide, inquiry, restore, repetition, failure, failed_block };
  struct Progress {
    Phase phase = Phase::pause;
    TimePoint since = 0, pause_until = 0;
    bool awaits_leader = true;  // a new leader ends the pause
    bool restored = false;
    bool counted = false;
    std::string input;                         // from the client, not yet relayed
    std::string rest;                          // of begin_repetition()
    std::optional<FailedTransaction> failure;  // once the client has been told
  } progress;

 private:
  enum class Output : uint8_t { hidden, compared, visible };

  [[nodiscard]] bool may_run_again() const;
  void read_status(const std::optional<std::string>& status);
  bool evidence_answered();
  void weigh_evidence();
  void diverge();

  LostTransaction lost_;
  const Rules& rules_;
  std::optional<Evidence> evidence_;             // until it is complete
  IdValidity validity_ = IdValidity::unknown;    // on the server of the running inquiry
  bool seen_committed_ = false;                  // under the same start
  bool confirms_ = false;                        // the running inquiry is kSynchronousCommit
  std::vector<std::optional<std::string>> row_;  // its result; empty if it has failed
  int failed_inquiries_ = 0;
  bool holds_objects_ = false, holds_transaction_lock_ = false;
  bool relies_on_evidence_ = false;
  bool suspected_ = false, canceled_ = false;
  Output output_ = Output::hidden;
  bool run_failed_ = false;
  StreamDigest repeated_;
};

}  // namespace pgdba::pool
