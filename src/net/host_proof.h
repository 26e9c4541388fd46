// Proves that a host has the private key of its certificate. Unlike a TLS client certificate, this also works for a
// server-only or an expired certificate. Keys and certificates are PEM text.
#pragma once

#include <string>

#include "base/error.h"
#include "base/secret.h"

namespace pgdba::net {

Result<std::string> sign_message(const Secret& private_key, std::string_view message);  // base64

struct HostProof {
  std::string certificate, message, signature;
};

struct ExpectedHost {
  std::string authority, name, address;
  bool client_use = false;  // the certificate must be valid for client authentication
};

bool proves_host(const HostProof& proof, const ExpectedHost& host);

}  // namespace pgdba::net
