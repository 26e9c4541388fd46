// `pgdba keeper CLUSTER`: the process on each server that has duties when nobody types a command. It lets servers join
// that show a token (where it has the authority's key), renews certificates (renewal.h), and keeps the addresses in
// this server's files up to date, so that everything finds an etcd after a reboot, whoever has left since.
#pragma once

#include <string>

namespace pgdba::node {

// Until SIGTERM. Returns the exit code.
int keeper_main(const std::string& cluster);

}  // namespace pgdba::node
