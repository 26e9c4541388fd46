// The keeper of a pooler host. It listens on no port, and gets the server list and renewed certificates from the
// keepers of the data servers (pooler_hosts.h).
#pragma once

#include "deploy/server/node_file.h"
#include "net/loop.h"

namespace pgdba::deploy {

// Sends the request to each data server until one accepts it. Blocks.
Result<wire::JsonValue> call_keepers(net::Loop& loop, const NodeFile& node, const char* path);
// Whether the cluster lists this pooler host. Blocks.
Result<bool> pooler_host_listed(net::Loop& loop, const NodeFile& node);

[[noreturn]] void run_pooler_keeper(NodeFile node);

}  // namespace pgdba::deploy
