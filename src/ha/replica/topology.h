// The replication topology that the tags replicatefrom and nostream request, and the part of it that is usable now.
// A relay is a standby from which another member streams. All members derive the same result from the same keys.
#pragma once

#include <string>
#include <vector>

#include "model/cluster.h"

namespace pgdba::ha {

struct RelayChain {
  std::vector<std::string> relays;  // nearest first; empty if the member is configured to follow the leader
  bool from_archive = false;        // the member or its last relay has the nostream tag
  bool cyclic = false;              // the member is part of a cycle, so its tag is ignored
};
RelayChain relay_chain(const model::ClusterView& cluster, const std::string& name, const model::Tags& tags);

// Whether `member` is a running standby on the timeline of a leader that accepts clients.
bool is_current_standby(const model::ClusterView& cluster, const model::Member& member);

// Whether a switchover or strict synchronous mode needs this member to stream from the leader.
bool needs_direct_stream(const model::ClusterView& cluster, const model::DynamicConfig& config, const std::string& name,
                         const model::Tags& tags);

// The relay that the member should stream from now; empty for the leader.
std::string usable_relay(const model::ClusterView& cluster, const model::DynamicConfig& config, const std::string& name,
                         const model::Tags& tags);

// Whether a member that can be promoted streams through `name`, which must then pass on hot standby feedback.
bool relays_to_candidate(const model::ClusterView& cluster, const std::string& name);

// Why these tags leave the leader without a successor; empty if they do not.
std::string failover_obstacle(const model::ClusterView& cluster, bool synchronous);

}  // namespace pgdba::ha
