// A login with a connection URL, exactly as an application that uses libpq would make it. Blocking.
#pragma once

#include <string>

#include "base/error.h"
#include "base/secret.h"

namespace pgdba::net {

// Each host gets the URL's connect_timeout, or five seconds.
Result<void> log_in_with_url(const std::string& url, const Secret& password);

}  // namespace pgdba::net
