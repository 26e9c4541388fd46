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

struct OwnAddress {
  std::string address;
  std::string dns_name = {};  // empty unless one was requested
};
// `requested` is an address of this machine, or a DNS name that resolves to one. The default is its only external
// address. Of several families, that of `peer` is chosen, or IPv4 if there is no peer.
Outcome<OwnAddress> choose_address(const std::string& requested, const std::string& peer);
// The one address among `resolved` by which other machines reach this one, which has the addresses `own`.
Outcome<std::string> address_for_name(const std::string& name, std::vector<std::string> resolved,
                                      const std::vector<std::string>& own, const std::string& peer);
// "db1.example.com (10.0.0.1)", or only the address.
std::string describe_address(const std::string& address, const std::string& dns_name);

bool can_listen(const std::string& address, uint16_t port);
Result<std::string> source_address_for(const std::string& destination);

}  // namespace pgdba::deploy
