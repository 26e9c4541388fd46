// `pgdba keeper CLUSTER`: the process on each server that has duties when nobody types a command. It lets servers join
// that show a token (where it has the authority's key), renews certificates (renewal.h), and keeps the addresses in
// this server's files up to date, so that everything finds an etcd after a reboot, whoever has left since.
#pragma once

#include <string>

namespace pgdba::deploy {

// Until SIGTERM. Returns the exit code.
int keeper_main(const std::string& cluster);

// False if `argument` is that of a server's agent, pooler or keeper, and this machine does not have the server's
// address (server/node_copy.h). Prints the reason.
bool may_start_service(const std::string& argument);

}  // namespace pgdba::deploy
