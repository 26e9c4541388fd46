// What a leader or standby leader publishes about the cluster: `initialize`, `config`, `failsafe`, `history` and
// `status` in etcd, and the history files for its standbys.
//
// Invariant (R4): the leader has a history file for each recent timeline before its own.
#pragma once

#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class Acquisition;
class FailsafeLeader;
class LeaderLock;
class SlotKeeper;

class ClusterKeys {
 public:
  ClusterKeys(const LeaderLock& lock, const Acquisition& acquisition, FailsafeLeader& failsafe, SlotKeeper& slots)
      : lock_(lock), acquisition_(acquisition), failsafe_(failsafe), slots_(slots) {}

  // Writes at most one key.
  void maintain(Step& step, bool with_history);
  void write_history_files(Step& step);

 private:
  [[nodiscard]] std::string why_timeline_ended(const Step& step) const;
  bool publish_history(Step& step) const;

  const LeaderLock& lock_;
  const Acquisition& acquisition_;
  FailsafeLeader& failsafe_;
  SlotKeeper& slots_;

  BootTime history_files_at_{};  // the earliest next attempt
};

}  // namespace pgdba::ha
