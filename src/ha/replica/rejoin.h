// Decides when a replica's data may be rewound or replaced. A copy from a remote primary has its own conditions,
// in standby_cluster/remote_primary.h.
//
// Invariant: that happens only when this member is out of the sync set (W9), n other members have the leader's
// promotion LSN (R2), and both the leader's server and its agent have just responded.
#pragma once

#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class DataReplacement;
class EtcdTracker;
class LeaderHistory;
class LeaderLock;
class MissingWal;
class RemotePrimary;
class Requests;

// Exits, because the data belongs to another cluster.
void refuse_foreign_data(Step& step);

class Rejoin {
 public:
  Rejoin(const EtcdTracker& etcd, const LeaderLock& lock, const Requests& requests, LeaderHistory& history,
         const MissingWal& missing_wal, DataReplacement& replacement, RemotePrimary& remote)
      : etcd_(etcd),
        lock_(lock),
        requests_(requests),
        history_(history),
        missing_wal_(missing_wal),
        replacement_(replacement),
        remote_(remote) {}

  // Returns true if the data directory is such that this member cannot follow the leader yet.
  bool acquire_data(Step& step);
  // For a requested reinitialization. Returns false while this member must keep following, because others need its
  // data.
  bool reinitialize(Step& step);
  // For data that has diverged. Returns false if the settings allow neither.
  bool rewind_or_clone(Step& step, const std::string& why, bool rewindable);
  // For data that may have acknowledged writes which the leader lacks (R8).
  void keep(Step& step, const std::string& why, uint32_t timeline);
  // Leaves the sync set, waits for the other members, and then replaces the data.
  void replace(Step& step, const std::string& why, bool by_clone);

  // The member key asks the leader to remove this member from the sync set.
  [[nodiscard]] bool leaves_sync_set() const { return leaves_sync_set_; }
  void stay_in_sync_set() { leaves_sync_set_ = false; }

 private:
  void leave_other_cluster(Step& step);
  [[nodiscard]] bool goes_first(const Step& step, bool by_clone) const;
  [[nodiscard]] std::string why_keep_data(const Step& step, bool by_clone) const;
  [[nodiscard]] bool leader_agent_seen_after(const Step& step, BootTime time) const;
  bool leader_responds(Step& step, const std::string& why);

  const EtcdTracker& etcd_;
  const LeaderLock& lock_;
  const Requests& requests_;
  LeaderHistory& history_;
  const MissingWal& missing_wal_;
  DataReplacement& replacement_;
  RemotePrimary& remote_;

  bool leaves_sync_set_ = false;
};

}  // namespace pgdba::ha
