// Whether a user's password is right by an LDAP server: it lets the user bind with it, or not.
//
// libldap, which libpq brings along, is loaded with the first question. Slow: each step has a few seconds. May be
// called by several threads at once.
#pragma once

#include <string>

#include "base/error.h"
#include "base/secret.h"
#include "conf/pooler_ldap.h"

namespace pgdba::pooler {

// The error says why not; it is for the log.
Result<void> ask_ldap(const conf::LdapOptions& options, const std::string& user, const Secret& password);

}  // namespace pgdba::pooler
