// What this member remembers of etcd beyond the present view: a restored or empty etcd is noticed by it (W13), and
// leases that ran before are counted by it (L3, L8).
#pragma once

#include <optional>
#include <set>
#include <string>
#include <utility>

#include "base/time.h"
#include "model/cluster.h"

namespace pgdba::ha {

struct EtcdMemory {
  std::optional<uint64_t> cluster_id;
  uint64_t raft_term = 0;
  model::Revision revision = 0;  // the newest one
  model::DynamicConfig config;
  model::Revision config_mod = 0;
  model::ClusterView last_known;                // of before a reset; sync, term, timelines and initialize only
  std::set<std::string> members;                // all that were ever seen
  std::optional<model::Revision> reset_at;      // W13: no take-over before leader and sync were written after this
  BootTime reset_since{};                       // when reset_at was set
  uint32_t unknown_timeline = 0;                // begun here or streamed, and etcd certainly has no record of it
  BootTime leader_seen_at{};                    // the leader key was last seen owned, or may have been
  std::optional<BootTime> leaderless_since;     // the leader key was first seen missing
  std::pair<BootTime, Duration> longer_leases;  // until then a lease may still be one of an earlier, longer ttl
  std::pair<model::Term, BootTime> term_seen{-1, {}};    // the present term, and when it was first seen
  std::pair<model::Revision, BootTime> switchover_seen;  // revision of the key, and when it was first seen
  std::pair<model::Revision, BootTime> failover_seen{};  // the same of the request
  std::pair<model::Revision, BootTime> beat_seen{};      // the same of pgdba/beat, while there was a leader
};

// Our own key under members/, as it was written last.
struct MemberKey {
  model::Member value;
  model::LeaseId lease = 0;
  BootTime written_at{};
  std::optional<BootTime> outdated_at;  // in more than its positions
  model::Revision mod = 0;              // of the last write that was answered
  bool lost = false;                    // the last write was refused or not answered
};

}  // namespace pgdba::ha
