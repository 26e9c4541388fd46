// Detects that a standby keeps failing to obtain its next WAL.
//
// Invariant: WAL is overdue only if PostgreSQL has made no progress for a while, and has failed to obtain the WAL again
// after that. A paused or delayed replay requests nothing, so its WAL is not overdue. Failed attempts to stream do not
// restart the wait.
#pragma once

#include "ha/step/step.h"

namespace pgdba::ha {

class WalStall {
 public:
  // For a running standby.
  void observe(Step& step);

  // The position of the overdue WAL; invalid if none is.
  [[nodiscard]] Lsn overdue() const { return failed_again_ ? received_ : Lsn{}; }
  [[nodiscard]] BootTime since() const { return since_; }
  [[nodiscard]] BootTime overdue_at() const { return overdue_at_; }

 private:
  Lsn received_, replayed_;
  BootTime since_{}, overdue_at_{};
  int receiver_pid_ = 0;  // of the previous observation
  bool failed_again_ = false;
};

}  // namespace pgdba::ha
