// Compares a password with the value that PostgreSQL stores in pg_authid.
#pragma once

#include <string_view>

#include "base/secret.h"

namespace pgdba::wire {

// `stored` is a SCRAM verifier or an MD5 hash; nothing matches any other value. As slow as scram_keys().
bool password_matches(std::string_view stored, std::string_view user, const Secret& password);

}  // namespace pgdba::wire
