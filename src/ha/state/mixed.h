// State of a member whose cluster also has members that run Patroni.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "base/time.h"
#include "model/cluster.h"

namespace pgdba::ha {

struct MixedCluster {
  bool termless = false;                      // pgdba/term does not describe the current or the last leader (M1)
  std::optional<model::Revision> ended_term;  // the revision of pgdba/term that is known to be outdated
  std::string leader;                         // the last lock holder that this agent has seen
  model::Revision leader_created = 0;
  std::optional<uint32_t> patroni_timeline;  // of that leader, if it runs Patroni; 0 until it has published a promotion
  std::map<std::string, model::Keyed<model::Member>> members;  // including those whose keys expired with the lock
  model::Revision members_revision = 0;
  BootTime hidden_until{};  // PostgreSQL stays stopped, so that Patroni does not defer to its position
};

// The positions that the other members have reported, compared with the local one (M2).
struct PositionPoll {
  int votes = 0;
  std::string ahead;      // the most advanced member that the candidate must not overtake
  std::string preferred;  // a member with the same position and a higher failover_priority
};

}  // namespace pgdba::ha
