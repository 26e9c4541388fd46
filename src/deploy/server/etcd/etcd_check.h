// Queries every etcd member, and compares etcd's membership with the servers of the cluster.
#pragma once

#include "deploy/context.h"
#include "deploy/etcd_quorum.h"
#include "deploy/server/node_file.h"

namespace pgdba::deploy {

// Reports problems only if they persist for `timeout`, so that an election or one slow response raises no alert.
EtcdQuorum check_etcd_quorum(Context& context, NodeFile node, Duration timeout);

}  // namespace pgdba::deploy
