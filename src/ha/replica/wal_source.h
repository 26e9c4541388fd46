// Chooses where a replica gets its WAL: the tags replicatefrom and nostream.
//
// Invariant (R5): a member depends on its relay only while that relay is on the leader's timeline and delivers WAL.
// Otherwise, and while it is in the sync set, it streams from the leader. Divergence is always judged by the leader.
#pragma once

#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class EtcdTracker;

// A synchronous standby keeps streaming until commits no longer wait for it.
bool follows_archive(const Step& step);

class WalSource {
 public:
  explicit WalSource(const EtcdTracker& etcd) : etcd_(etcd) {}

  // Called in each step of a replica that knows the leader's member key.
  void choose(Step& step);
  // Follows the leader for a while instead of the current relay.
  void avoid_relay(const Step& step);

  // The member to stream from; empty for the leader.
  [[nodiscard]] const std::string& relay() const { return relay_; }

 private:
  Duration stalled_for(const Step& step, const std::string& source, uint64_t tolerated);
  bool relay_has_failed(const Step& step, bool from_archive);
  void select_relay(Step& step);
  void warn_of_archive(Step& step);

  const EtcdTracker& etcd_;

  std::string relay_;
  BootTime usable_at_{};   // when the keys last showed it as usable
  BootTime connect_by_{};  // it has failed if nothing streams by then
  std::string avoided_;
  BootTime avoided_until_{};
  Lsn end_of_wal_;
  BootTime behind_since_{};
};

}  // namespace pgdba::ha
