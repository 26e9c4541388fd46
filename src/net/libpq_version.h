#pragma once

namespace pgdba::net {

// The major version of the libpq that this process has loaded.
int libpq_major();

}  // namespace pgdba::net
