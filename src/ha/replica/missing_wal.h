// Detects that no server has the WAL that this replica needs next.
//
// Invariant: WAL counts as gone only after PostgreSQL has searched its own disk, the archive and the leader for a
// while, and the leader of this term reports that the segment was removed.
#pragma once

#include <string>

#include "ha/replica/wal_stall.h"
#include "ha/step/step.h"

namespace pgdba::ha {

class LeaderHistory;

class MissingWal {
 public:
  explicit MissingWal(LeaderHistory& history) : history_(history) {}

  void completed(const Finished& finished);
  // For a running replica that is configured to stream from the leader. Returns true if the WAL is gone.
  bool detect(Step& step);
  void warn(Step& step) const;

  // The description of what is missing; empty if nothing is.
  [[nodiscard]] const std::string& gone() const { return search_.gone; }
  [[nodiscard]] bool gone_in_this_term(const Step& step) const {
    return !gone().empty() && search_.term == step.current_term();
  }
  void clear() { search_ = {}; }

 private:
  struct Search {
    model::Term term = -1;
    WalStall stall;
    std::string gone;
  };

  LeaderHistory& history_;

  Search search_;
};

}  // namespace pgdba::ha
