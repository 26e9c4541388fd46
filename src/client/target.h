// The name, REST endpoints and credentials of a cluster.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "client/rest.h"

namespace pgdba::client {

struct Target {
  std::string name;
  std::string scope;              // empty: not known yet (--patroni-url)
  std::string system_identifier;  // empty: not known
  std::vector<Registered::Member> members;  // expected ones with their endpoints; of --patroni-url without names
  std::string cacert;
  Credentials credentials;
  std::shared_ptr<net::TlsContext> tls;

  // Of those members that have one.
  [[nodiscard]] std::vector<std::string> endpoints() const;
  [[nodiscard]] std::string flag() const;  // " --name x" for a command to copy; empty when it can be left out
  bool named_explicitly = false;
};

std::shared_ptr<net::TlsContext> tls_for(const std::vector<std::string>& urls, const std::string& cacert,
                                         std::string& problem);
// "host", "host:8008", "http://host:8008/patroni" as origins.
Outcome<std::vector<std::string>> parse_endpoints(const std::string& list);

}  // namespace pgdba::client
