// What a cluster looks like at this moment, from one parallel round of GET /patroni, /cluster and /history of every
// member: who leads, how far everybody is, who is missing.
//
// observe() fetches; wire/sight.h has the rules.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/lsn.h"
#include "base/time.h"
#include "client/target.h"
#include "wire/patroni_rest.h"
#include "wire/sight.h"

namespace pgdba::client {

using wire::MemberAnswers;
using wire::MemberSight;
using wire::Sight;

// Who answered at this origin. Patroni before 4.0 does not say its name: then the member whose published address it is,
// the only one published with that port, or for a primary the leader. Empty: cannot be told.
std::string member_name(const std::string& origin, const wire::NodeStatus& status, const wire::ClusterReport* report);

// With names for the members that did not say theirs.
Sight compose(const std::vector<Registered::Member>& expected, const std::vector<MemberAnswers>& answers, WallTime now);

// In a paused cluster, a primary can run without the leader lock.
bool leads_or_is_primary(const Sight& status, const std::string& name);

// For a status that decides what a command changes: a busy member must not be mistaken for an absent one.
inline constexpr Duration kSlowMemberTimeout = 2s;

// `patience` counts for a member that does not answer; the others are not kept waiting longer than that.
Sight observe(Rest& rest, const Target& target, Duration patience);
Duration default_patience(const Target& target);  // 400 ms when all are on this machine, else 2 s

// The member that other requests should go to: the leader if it answers, else any that does. Empty: none.
std::string best_endpoint(const Sight& sight);

}  // namespace pgdba::client
