// The cluster's own certificate authority. Everything is PEM text; nothing here reads or writes a file.
//
// Private keys are generated where they are used: a joining server sends its public key and receives a certificate.
#pragma once

#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/error.h"
#include "base/secret.h"
#include "base/time.h"

struct x509_st;

namespace pgdba::net {

struct KeyPair {
  Secret private_key;
  std::string public_key;
};
struct Authority {
  Secret key;
  std::string certificate;
};

inline constexpr int kAuthorityDays = 3653;
inline constexpr int kServerDays = 365;

enum class CertificateUse { server_and_client, server_only };

Result<KeyPair> make_key_pair();
Result<Authority> make_authority(const std::string& cluster);
bool contains_authority(std::string_view bundle, const std::string& cluster);  // one from make_authority(), by its name
// Valid for server_dns_names(), the address and 127.0.0.1. It expires no later than the authority.
Result<std::string> sign_server(const Authority& authority, const std::string& public_key, const std::string& name,
                                const std::string& address, int days = kServerDays,
                                CertificateUse use = CertificateUse::server_and_client,
                                const std::set<std::string>& more_names = {});
std::set<std::string> server_dns_names(const std::string& name, std::set<std::string> more_names);  // adds localhost
Result<std::set<std::string>> dns_names_of(std::string_view certificate);
Result<std::string> certificate_text(const x509_st* certificate);

// The certificate's public key. Renewal keeps the key, so the key file and the certificate file always match.
Result<std::string> public_key_of(std::string_view certificate);
// A third of its life or less is left.
bool is_due(std::string_view certificate, WallTime now);

// The same key and name for ten years from now: what it has signed stays good.
Result<Authority> renew_authority(const Authority& authority);
// Whether `fresh` is a self-signed certificate of the same authority that expires later.
bool succeeds(std::string_view fresh, std::string_view certificate);

Result<std::string> fingerprint(std::string_view certificate);  // SHA-256 of its DER form, 64 hexadecimal digits
Result<WallTime> certificate_ends(std::string_view certificate);
std::string sha256_hex(std::string_view bytes);

}  // namespace pgdba::net
