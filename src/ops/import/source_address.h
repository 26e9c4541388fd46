// The address of the source, as a URL and as a connection string.
#pragma once

#include <string>

#include "base/outcome.h"
#include "net/pq.h"

namespace pgdba::ops::imports {

// Rejects a password, and parameters that would otherwise be ignored.
Outcome<net::PgTarget> parse_source(const std::string& url);
std::string connection_string(const net::PgTarget& target);  // without the password
std::string connection_parameter(std::string_view name, std::string_view value);

}  // namespace pgdba::ops::imports
