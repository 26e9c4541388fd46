// The servers of a cluster, as all of them see it: one key each below /pgdba/CLUSTER/servers/ in etcd.
#pragma once

#include <memory>
#include <vector>

#include "dcs/store.h"
#include "deploy/server/node_file.h"
#include "net/loop.h"
#include "net/pq.h"
#include "wire/keys.h"

namespace pgdba::deploy {

using wire::servers_prefix;

// Connects as the superuser and verifies the server's certificate. The caller must be able to read the password file.
net::PgTarget superuser_at(const NodeFile& node, const std::string& host, uint16_t port);

Result<std::unique_ptr<dcs::Store>> open_store(net::Loop& loop, const NodeFile& node);
Result<std::vector<Server>> parse_servers(const dcs::Range& range);
Task<Result<std::vector<Server>>> read_servers(dcs::Store& store, std::string cluster,
                                               BootTime deadline);  // sorted by name
Task<Result<void>> put_server(dcs::Store& store, std::string cluster, Server server, BootTime deadline);
Task<Result<void>> put_servers(dcs::Store& store, std::string cluster, std::vector<Server> servers, BootTime deadline);
Task<Result<void>> remove_server(dcs::Store& store, std::string cluster, std::string name, BootTime deadline);

}  // namespace pgdba::deploy
