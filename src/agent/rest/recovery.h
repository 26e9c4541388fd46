// GET and POST /recovery: who has which data while nobody leads, and the order of a person that this member is to lead
// with what it has (pgdba cluster recover). Ours; Patroni has nothing like it.
#pragma once

#include <string>

#include "agent/rest/node.h"
#include "wire/patroni_rest.h"

namespace pgdba::agent::rest {

// {"leader": name or null, "cluster_known": whether etcd holds one, "standby_cluster": whether its primary is
// elsewhere, "members": [{"name", "running", "system_id", "term", "timeline", "lsn", "recorded", "may_lead"}, …]}.
// Unknown is null. Members are all that any record names. "recorded", whether a member has a record of its cluster, is
// there only for those that have said in etcd that they have data.
std::string recovery_json(const model::ClusterView& cluster, const model::DynamicConfig& config);
Task<wire::RestAnswer> recover(Node& node);

}  // namespace pgdba::agent::rest
