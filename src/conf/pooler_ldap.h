// The LDAP server that verifies passwords, and how to bind to it: the options of an `ldap` line in the HBA file, and of
// auth_ldap_options. Names and meanings are those of PostgreSQL's pg_hba.conf.
//
// The user's LDAP name is either built from a prefix and a suffix, or searched for below a base. Invariant: parsed
// options have a server and exactly one of the two modes.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/error.h"
#include "base/secret.h"

namespace pgdba::conf {

struct AclToken;

struct LdapOptions {
  enum class Scope { base, one, sub };  // in the numbers of LDAP itself

  bool ldaps = false;
  bool start_tls = false;
  std::vector<std::string> servers;  // tried in turn
  uint16_t port = 0;                 // 0: 389, or 636 for ldaps
  std::string prefix, suffix;
  bool search = false;
  std::string base;
  std::string bind_name;  // the user for the search; empty: anonymous
  Secret bind_password;
  std::string attribute = "uid";
  std::string filter;  // instead of the attribute; "$username" in it is the user
  Scope scope = Scope::sub;
};

// The errors name the option and not its value, which may be a password.
Result<LdapOptions> parse_ldap_options(std::span<const AclToken> tokens);
Result<LdapOptions> parse_ldap_options(std::string_view text);

// "ldap://a:389 ldap://b:389"
std::string ldap_uris(const LdapOptions& options);
// The search filter for this user. Fails if the name contains a character that is special in filters.
Result<std::string> ldap_filter(const LdapOptions& options, std::string_view user);

}  // namespace pgdba::conf
