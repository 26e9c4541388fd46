// Finds the poolers that are down although their servers are running.
#pragma once

#include "deploy/context.h"
#include "deploy/server/node_file.h"

namespace pgdba::deploy {

// A pooler is reported if it refuses connections for `timeout`. This host's pooler is a problem. Another server's is
// only a warning, because a firewall may reject the port between servers.
void add_pooler_findings(net::Loop& loop, const NodeFile& node, Duration timeout, Sight& status);

}  // namespace pgdba::deploy
