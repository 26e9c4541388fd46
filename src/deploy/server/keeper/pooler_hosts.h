// The cluster's list of pooler hosts, and the keeper's service for them.
//
// The list is the etcd key /pgdba/CLUSTER/poolers. It is separate from the servers, because a pooler host takes no
// part in etcd membership or recovery. Requests are JoinRequests whose secret is the pooler role's password:
//
//   POST /pooler/state   returns `servers`, `poolers`, `monitoring`, `service_names` and the CA certificate
//   POST /pooler/renew   also returns a new `certificate`
//   POST /pooler/leave   removes the host from the list
//
// Invariant: a pooler host's certificate is never valid for client authentication, and only a request from the host's
// listed address renews it or removes the host.
#pragma once

#include "dcs/store.h"
#include "deploy/server/join/join.h"

namespace pgdba::deploy {

struct PoolerHosts {
  std::vector<Server> hosts;
  int64_t revision = 0;
};

// If etcd has lost the key, this restores it from node.json.
Task<Result<PoolerHosts>> read_pooler_hosts(dcs::Store& store, const NodeFile& node, BootTime deadline);
// Fails if the list has changed since it was read.
Task<Result<void>> write_pooler_hosts(dcs::Store& store, const NodeFile& node, PoolerHosts& list, BootTime deadline);

Task<Result<wire::JsonValue>> answer_pooler_host(net::Loop& loop, dcs::Store& store, NodeFile node, std::string path,
                                                 std::string body, std::string peer_address);

}  // namespace pgdba::deploy
