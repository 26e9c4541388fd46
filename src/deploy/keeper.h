// `pgdba keeper CLUSTER`: the background service on each server. It admits servers that present a token (if it has the
// authority's key), renews certificates (renewal.h), and keeps the addresses in this server's files current, so that
// all services can reach etcd after a reboot even if servers have left.
#pragma once

#include <string>

namespace pgdba::deploy {

// Until SIGTERM. Returns the exit code.
int keeper_main(const std::string& cluster);

// False if `argument` is that of a server's agent, pooler or keeper, and this machine does not have the server's
// address (server/node_copy.h). Prints the reason.
bool may_start_service(const std::string& argument);

}  // namespace pgdba::deploy
