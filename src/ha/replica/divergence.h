// Compares the local WAL with the leader's history.
//
// Invariant (R1, R3): `none` means that the local WAL is an ancestor of the leader's, and that their timelines with
// equal numbers are the same timelines.
//
// Invariant (R8): WAL is given up only at a fork that an election or the operator has chosen.
//
// Invariant (R9): an election does not justify giving up WAL that this member has recorded as acknowledged.
#pragma once

#include <optional>
#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class DataReplacement;
class DiskRecord;
class EtcdTracker;
class LeaderHistory;
class RemotePrimary;

class Divergence {
 public:
  enum class Remedy : uint8_t { unknown, none, rewind, clone, keep };
  struct Finding {
    Remedy remedy = Remedy::none;
    std::string why{};
    uint32_t timeline = 0;  // the one to keep
  };

  Divergence(const EtcdTracker& etcd, const DiskRecord& disk, LeaderHistory& history,
             const DataReplacement& replacement, RemotePrimary& remote)
      : etcd_(etcd), disk_(disk), history_(history), replacement_(replacement), remote_(remote) {}

  // A stopped server's WAL must have been measured, unless it was just copied from the leader.
  Finding find(Step& step);
  // Marks the timelines of the leader's history before they are streamed. Returns true if a mark is being written.
  bool mark_leader_timelines(Step& step) const;

  void forget_leader() { ahead_at_ = {}, ahead_since_ = {}; }

 private:
  [[nodiscard]] bool ends_before_fork(const Step& step) const;
  Finding ancestor_of(const Step& step, uint32_t timeline);
  Finding compare_positions(const Step& step, const UpstreamHistory& leader, uint32_t timeline, Lsn end);
  Finding find_in_standby_cluster(Step& step, UpstreamHistory leader);

  const EtcdTracker& etcd_;
  const DiskRecord& disk_;
  LeaderHistory& history_;
  const DataReplacement& replacement_;
  RemotePrimary& remote_;

  Lsn ahead_at_;  // a local end of WAL beyond the leader's
  BootTime ahead_since_{};
  // The nonce of a timeline whose fork the local WAL had not passed. WAL past that fork has since come from the
  // archive, which keeps it, so R8 does not apply.
  std::optional<std::string> ancestor_of_;
};

}  // namespace pgdba::ha
