// GET and POST /recovery: each member's data while there is no leader, and the operator's request to promote this
// member with the data that it has (pgdba cluster recover). Patroni has no such endpoint.
#pragma once

#include <set>
#include <string>

#include "agent/rest/node.h"
#include "wire/patroni_rest.h"

namespace pgdba::agent::rest {

// {"leader": name or null, "cluster_known": whether etcd holds one, "standby_cluster": whether its primary is
// elsewhere, "members": [{"name", "running", "system_id", "term", "timeline", "lsn", "recorded", "may_lead"}, …]}.
// Unknown is null. Members are all that any record names. "recorded", whether a member has a record of its cluster, is
// there only for those that have said in etcd that they have data. "conflicts" lists the members whose positions
// cannot be compared with this one (D6), if any.
std::string recovery_json(const model::ClusterView& cluster, const model::DynamicConfig& config,
                          std::set<std::string> recorded = {});
// The members in the local disk record if etcd was wiped or restored, because its keys may not name the last leader.
std::set<std::string> members_before_reset(const Node& node);
Task<wire::RestAnswer> recover(Node& node);

}  // namespace pgdba::agent::rest
