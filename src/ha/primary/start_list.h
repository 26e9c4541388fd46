// Transaction ID boundaries: the list of starts that a primary publishes (docs/design/transaction-recovery.md).
//
// Invariant: the list ends with the start of the running postmaster (T4). From its first entry on, it contains every
// start in this primary's WAL that could have reused an ID (T1), and no start of another branch (T2).
//
// An entry in etcd states only that the WAL contains no later start before a certain position. The next primary
// searches its own WAL from there. An outdated or missing key can therefore shorten the list, but cannot make it wrong.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "ha/step/step.h"

namespace pgdba::ha {

class StartList {
 public:
  void completed(const Finished& finished);
  // Returns the value of pgdba.starts, or nullopt while clients must still wait for it.
  std::optional<std::string> maintain(Step& step);

 private:
  void identify_start(Step& step);
  void extend(Step& step, const std::vector<model::StartRecord>& found);
  void store(Step& step);

  std::optional<WallTime> postmaster_;  // its start time
  BootTime deadline_{};                 // of the search, and then of the first write to etcd
  ActionId search_ = 0;
  std::optional<std::vector<model::StartRecord>> found_;  // empty if the search failed
  model::PrimaryStarts starts_;
  bool listed_ = false;  // starts_ ends with this start
  bool published_ = false;
  BootTime written_at_{};
  model::SyncNames written_under_;
};

}  // namespace pgdba::ha
