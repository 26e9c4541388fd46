// A server that lacks a database's locale replicates it but rejects connections to it. That would be noticed only after
// a failover, so it is checked when the server joins.
#pragma once

#include <string>
#include <vector>

#include "deploy/server/node_file.h"
#include "net/loop.h"

namespace pgdba::deploy {

std::vector<std::string> installed_locales();  // empty: this machine does not tell

// The locales that the databases and settings of this server's PostgreSQL use.
Task<Result<std::vector<std::string>>> locales_in_use(net::Loop& loop, NodeFile node, BootTime deadline);

// invalid: it names those that are missing, and how to get them. "en_US.UTF-8" is "en_US.utf8"; nothing is missing
// where nothing is known.
Result<void> check_locales(const std::vector<std::string>& wanted, const std::vector<std::string>& installed);

}  // namespace pgdba::deploy
