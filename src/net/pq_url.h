// Connection URLs, interpreted by libpq.
#pragma once

#include <map>
#include <string>

#include "base/error.h"
#include "base/secret.h"

namespace pgdba::net {

// Logs in as an application would. Blocking. Each host gets the URL's connect_timeout, or five seconds.
Result<void> log_in_with_url(const std::string& url, const Secret& password);

// The parameters that a URL or a keyword/value string sets. The error does not quote the text, which may be secret.
Result<std::map<std::string, std::string>> parse_connection_string(const std::string& text);

}  // namespace pgdba::net
