// Keeps `sync` and synchronous_standby_names in step with the standbys. sync.h decides the order of changes (Y1 to Y3).
//
// Invariant (Y4): after an unanswered write of `sync`, and under a new agent, `sync` is first written again unchanged,
// so that no earlier write can be applied later.
//
// Invariant (D2): no commit is acknowledged in a term that the disk record lacks.
#pragma once

#include <string>

#include "ha/step/step.h"
#include "ha/sync/sole_standby.h"
#include "ha/sync/sync.h"

namespace pgdba::ha {

class DiskRecord;
class LeaderLock;
class ReplicaLease;
class StandbyStreams;

class SyncKeeper {
 public:
  SyncKeeper(const Rules& rules, const DiskRecord& disk, const LeaderLock& lock, ReplicaLease& replica_lease,
             StandbyStreams& streams)
      : disk_(disk), lock_(lock), replica_lease_(replica_lease), streams_(streams), duty_(rules) {}

  void begin_tenure(const Step& step);
  // Takes over a primary that is already running.
  void inherit();
  void note_restarted_primary();
  void completed(const Finished& finished);
  void warn(Step& step) const;
  [[nodiscard]] bool commits_may_be_held(const Step& step) const;
  // Whether every election preserves the local WAL, or the mode does not promise that (G4).
  [[nodiscard]] bool wal_is_replicated(const Step& step, const model::SyncNames& names) const;
  // Takes the next step toward the wanted sync set. The caller applies `names` if they have changed.
  void adjust(Step& step, model::SyncNames& names);

  // A write of `sync` may still be applied.
  [[nodiscard]] bool uncertain() const { return uncertain_; }
  void note_new_postmaster() { duty_.restart(SyncDuty::Postmaster::fresh); }
  void note_new_names(const model::SyncNames& from, const model::SyncNames& to) { duty_.names_changing(from, to); }
  void observe(const Step& step) { sole_standby_.follow(step.keys()); }

 private:
  bool sole_standby_is_silent(Step& step);
  SyncInput input_for_duty(Step& step, bool sole_standby_silent);
  ActionId write_key(Step& step, const model::SyncState& value, bool remove, const std::string& why) const;
  void carry_out(Step& step, const SyncStep& next, model::SyncNames& names);

  const DiskRecord& disk_;
  const LeaderLock& lock_;
  ReplicaLease& replica_lease_;
  StandbyStreams& streams_;

  SyncDuty duty_;
  SoleStandby sole_standby_;
  bool uncertain_ = false;
  bool confirmed_ = false;  // as of the last step
  BootTime wal_written_at_{};
};

}  // namespace pgdba::ha
