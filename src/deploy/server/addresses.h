// The IP addresses of servers and of this machine.
//
// Invariant: a stored address has the spelling of inet_ntop(), so addresses can be compared as text.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/error.h"
#include "base/outcome.h"

namespace pgdba::deploy {

bool is_ipv6(const std::string& address);
// Also accepts brackets. Anything but an IP address is returned unchanged.
std::string canonical_address(const std::string& text);
std::optional<std::string> problem_with_address(const std::string& address);
// The host on which the REST API, the keeper and the metrics ports listen. On an IPv4 server they avoid IPv6, which its
// firewall might not cover.
const char* wildcard_host(const std::string& address);

// Those that other machines could reach, which excludes the bridges of containers.
std::vector<std::string> external_addresses();
bool has_address(const std::string& address);  // also true if the addresses cannot be listed
// `requested` if this machine has that address. The default is its only external address in the family of `peer`, or
// without a peer in IPv4 if it has that.
Outcome<std::string> choose_address(const std::string& requested, const std::string& peer);
bool can_listen(const std::string& address, uint16_t port);
Result<std::string> source_address_for(const std::string& destination);

}  // namespace pgdba::deploy
