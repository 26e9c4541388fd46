// Replaces this server's etcd member when its data is lost or damaged, or has diverged from the cluster's.
//
// Invariant: the member is removed, and its data moved aside, only after a quorum read through another server has
// listed this server. A member that is stopped, or that would also fail with new data, is not replaced. No state is
// stored: after a crash of the keeper, the unfinished member fails to start and is replaced again.
#pragma once

#include <optional>
#include <string>

#include "deploy/server/etcd/etcd_divergence.h"
#include "deploy/server/etcd/membership.h"

namespace pgdba::deploy {

class EtcdRepair {
 public:
  explicit EtcdRepair(net::Loop& loop) : loop_(loop) {}

  // Takes the next step, if any. Returns whether the member needs no further step.
  Task<bool> poll(NodeFile node);

 private:
  // Observations since the member was last healthy or replaced.
  struct Evidence {
    std::optional<int64_t> restarts;  // of the service, at the last trial start
    int successful_trials = 0;
    std::optional<BootTime> outside_since;
  };

  Task<Result<bool>> step(const NodeFile& node);
  Task<void> restart_if_diverged(const NodeFile& node, bool diverged);
  Task<Result<bool>> needs_replacement(const NodeFile& node, const Membership& cluster, bool alone);
  Task<Result<bool>> data_is_unusable(const NodeFile& node);
  bool runs_outside_cluster(const NodeFile& node, const Membership& cluster, bool alone);
  Task<Result<void>> remove_member(const NodeFile& node, const Membership& cluster);
  Task<Result<void>> add_member(const NodeFile& node, const Membership& cluster);

  net::Loop& loop_;
  Evidence evidence_;
  EtcdDivergence divergence_{loop_};
  bool joining_ = false;
  BootTime next_replacement_{};  // if new data fails too, its copies must not fill the disk
  std::string problem_;
};

}  // namespace pgdba::deploy
