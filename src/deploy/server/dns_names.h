// The DNS names of servers and of the cluster's service.
//
// A server's name is resolved only by the command that sets its address, to choose among this machine's own addresses.
// The servers listen, connect and recognize each other by IP address, so no later DNS answer can affect the cluster.
// Names appear in certificates and in the URLs that are printed for clients.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/error.h"
#include "base/time.h"
#include "deploy/server/node_file.h"

namespace pgdba::deploy {

std::string canonical_dns_name(std::string_view text);                    // lower case, without a final dot
std::optional<std::string> problem_with_dns_name(std::string_view name);  // of a canonical name
Result<std::vector<std::string>> addresses_of_name(const std::string& name, Duration timeout);

// A name in two hosts' certificates would let either one pass a client's check for the other.
Result<void> check_dns_name_is_unique(const Server& server, const std::vector<Server>& hosts);

}  // namespace pgdba::deploy
