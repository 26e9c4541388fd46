// The replica lease: what agents and poolers must agree on (docs/design/replica-lease.md).
#pragma once

#include <cstdint>
#include <string>

#include "base/time.h"
#include "model/cluster.h"

namespace pgdba::model {

inline constexpr Duration kMinFailureTimeout = 500ms;
inline constexpr Duration kMaxFailureTimeout = 60s;

// The leader's request for a grant.
struct Heartbeat {
  std::string leader;
  std::string to;  // another member may have taken over the address
  Term term = 0;
  int64_t serial = 0;      // increases within a term, also across restarts of the agent
  Duration timeout{};      // zero: PostgreSQL has exited, and all earlier grants are released
  bool listening = false;  // PostgreSQL runs as the primary
  bool yields = false;     // the voters may replace this leader if they cannot connect to its PostgreSQL
  bool operator==(const Heartbeat&) const = default;
};

// Zero: only etcd's lease applies.
inline Duration failure_timeout_in_force(const ClusterView& view) {
  if (!view.term) return {};
  const bool patroni_leads = view.leader && view.leader->create > view.term->mod;
  return patroni_leads ? Duration{} : view.term->value.failure_timeout;
}

}  // namespace pgdba::model
