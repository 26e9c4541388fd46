// Runs clones and rewinds, and remembers their results. rejoin.h decides whether existing data may be replaced.
//
// Invariant (W9): existing data is marked as unfit for voting before it is changed, and a voter is not cloned.
//
// Invariant (W15): a backup never replaces data that an election relies on, and never begins a cluster (D1).
#pragma once

#include <string>

#include "ha/backoff.h"
#include "ha/step/step.h"

namespace pgdba::ha {

class Requests;

class DataReplacement {
 public:
  explicit DataReplacement(Requests& requests) : requests_(requests) {}

  void completed(Step& step, const Finished& finished);
  // The data was copied in the current term, so it cannot have diverged from the leader.
  [[nodiscard]] bool copied_from_leader(const Step& step) const;
  [[nodiscard]] bool rewind_keeps_failing(const Step& step) const;
  // The source of the clone or rewind in progress.
  [[nodiscard]] std::string source(const Step& step) const;
  void say_progress(Step& step) const;
  // For a data directory that holds nothing worth keeping.
  void clone_leader(Step& step, const std::string& why);
  // Stops the server, marks its data, and then clones or rewinds it.
  void replace(Step& step, const std::string& why, bool by_clone, const std::string& from, const std::string& conn_url);
  // Restores a backup while the cluster has no leader, if a replica method has no_leader.
  void clone_without_leader(Step& step, bool etcd_doubted);

  void forget_leader() { copies_ = {}; }
  // The copy may have diverged from the leader, so it must be compared with the leader's history.
  void distrust_copy() { copies_.done_in = -1; }
  // The last clone came from a replica, and has not streamed yet.
  [[nodiscard]] bool cloned_from_replica() const { return !cloned_replica_.empty(); }
  void note_replicating();
  // When the next clone or rewind may begin.
  [[nodiscard]] BootTime retry_at(const Step& step) const;

 private:
  // By the term of the leader at that time.
  struct Copies {
    model::Term begun_in = -1;
    model::Term done_in = -1;
    model::Term rewinds_failed_in = -1;
    int failed_rewinds = 0;
  };

  void clone_member(Step& step, const std::string& why);

  Requests& requests_;

  Copies copies_;
  std::string cloned_replica_;
  Backoff clones_{waits::kCloneAgain};
  Backoff rewinds_{waits::kRetry};
  BootTime retry_at_{};
  model::Term retry_in_ = -1;  // the term to which the delays apply
};

}  // namespace pgdba::ha
