// A restore in place: all members give up their data for what one of them has staged (backup/job.h).
//
// The order is one key of etcd: {"id", "source", "pending": [members], "config"}. Once it is written the agents need
// nobody else. Invariant: the core of a pending member does nothing but shut down, or in a pause wait. A member leaves
// that list only with its old data kept aside, so old and restored data never meet, though both have the same system
// identifier:
//
//   the source   when no member and no leader has a lease any more, and it has deleted the old cluster's keys. Its data
//   then begins a
//                new cluster as any stopped server does (ha/bootstrap/adoption.h).
//   the others   when that cluster exists, so that none runs initdb. A member that is away stays pending until it comes
//   back.
#pragma once

#include <string>
#include <string_view>

#include "agent/rest/node.h"
#include "dcs/store.h"
#include "net/loop.h"
#include "pg/layout.h"
#include "wire/json_value.h"

namespace pgdba::agent {

inline constexpr std::string_view kReplacementKey = "pgdba/restore";

bool is_pending(const std::string& order, const std::string& member);

// On the source. `wanted`: {"id", "members", "patch" of the configuration}; `before`: the key as it is.
Task<Result<void>> order_replacement(rest::Node& node, const pg::Layout& layout, wire::JsonValue wanted,
                                     dcs::KeyValue before);

struct Replacing {
  net::Loop& loop;
  dcs::Store& store;
  std::string prefix, member;
  pg::Layout layout;
};
// After the core has ended, until this member is not pending any more. Then the agent begins anew.
Task<void> follow_replacement(const Replacing& replacing, const bool& stopping);

}  // namespace pgdba::agent
