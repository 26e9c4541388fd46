// The contents of a host's certificate: its names, its address and its permitted uses.
//
// Invariant: a pooler host's certificate is never valid for client authentication.
#pragma once

#include <set>
#include <string>
#include <string_view>

#include "deploy/server/node_file.h"
#include "net/certificates.h"

namespace pgdba::deploy {

// A witness has no pooler, so its certificate does not get the service names.
Result<std::string> sign_host(const net::Authority& authority, const std::string& public_key, const Server& host,
                              const std::set<std::string>& service_names);
// Succeeds if the certificate has exactly the DNS names that sign_host() would give it.
Result<void> check_certificate_names(std::string_view certificate, const Server& host,
                                     const std::set<std::string>& service_names);

}  // namespace pgdba::deploy
