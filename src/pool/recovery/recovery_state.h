// What transaction recovery keeps for one client.
//
// Invariant: a transaction counts as a repetition, and as a read that must not write, only until it has ended or has
// been canceled.
#pragma once

#include "pool/recovery/recovery.h"

namespace pgdba::pool {

class RecoveryState {
 public:
  // The running recovery, from the loss of its server until the client continues.
  explicit operator bool() const { return running_ != nullptr; }
  Recovery& operator*() const { return *running_; }
  Recovery* operator->() const { return running_.get(); }
  void begin(LostTransaction lost, const Rules& rules) {
    running_ = std::make_unique<Recovery>(std::move(lost), rules);
  }
  void end() { running_.reset(); }

  [[nodiscard]] bool repeats() const { return repeated_; }
  // The coming transactions that may have committed once, and must not write.
  [[nodiscard]] uint32_t repeated_reads() const { return repeated_reads_; }
  void set_repetition(bool repeated, uint32_t reads) {
    repeated_ = repeated;
    repeated_reads_ = reads;
  }
  void transaction_ended(bool more_follow) {
    set_repetition(false, more_follow && repeated_reads_ != 0 ? repeated_reads_ - 1 : 0);
  }
  void ignore_errors() { ignores_errors_ = true; }  // its program runs the rest of a script after an error

 private:
  friend class CommitGuard;

  std::unique_ptr<Recovery> running_;
  uint32_t repeated_reads_ = 0;
  bool repeated_ = false;
  bool ignores_errors_ = false;
  bool warned_of_mode_ = false;
  bool has_baseline_ = false;  // CatalogReader::reads_baseline() has run
};

}  // namespace pgdba::pool
