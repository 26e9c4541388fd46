// A restore in place: all members give up their data for what one of them has staged (backup/job.h).
//
// The order is one etcd key: {"id", "source", "pending": [members], "config"}. Once it is written, the agents complete
// it on their own. Invariant: the core of a pending member only shuts down, or waits during a pause. A member leaves
// that list only after setting its old data aside, so old and restored data never mix, although both have the same
// system identifier:
//
// - The source leaves when all member and leader leases have expired and it has deleted the old cluster's keys. Its
//   data then bootstraps a new cluster, like any adopted server (ha/bootstrap/adoption.h).
// - The others leave when that cluster exists, so that none runs initdb. A member that is down stays pending.
#pragma once

#include <string>
#include <string_view>

#include "agent/rest/node.h"
#include "dcs/store.h"
#include "net/loop.h"
#include "pg/layout.h"
#include "wire/backup_jobs.h"

namespace pgdba::agent {

inline constexpr std::string_view kReplacementKey = "pgdba/restore";

bool is_pending(const std::string& order, const std::string& member);

// On the source. `before`: the key as it is.
Task<Result<void>> order_replacement(rest::Node& node, const pg::Layout& layout, wire::jobs::Replace wanted,
                                     dcs::KeyValue before);

struct Replacing {
  net::Loop& loop;
  dcs::Store& store;
  std::string prefix, member;
  pg::Layout layout;
};
// Runs after the core has stopped, until this member is no longer pending. Then the agent starts again.
Task<void> follow_replacement(const Replacing& replacing, const bool& stopping);

}  // namespace pgdba::agent
