// A host and a port as text, in URLs, configuration files and messages.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace pgdba {

// An IPv6 address is enclosed in brackets, which separate its colons from the port's.
std::string url_host(std::string_view host);
std::string host_port(std::string_view host, int64_t port);

}  // namespace pgdba
