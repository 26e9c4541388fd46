#include "base/host_port.h"

namespace pgdba {

std::string url_host(std::string_view host) {
  return host.contains(':') ? "[" + std::string(host) + "]" : std::string(host);
}

std::string host_port(std::string_view host, int64_t port) {
  return url_host(host) + ":" + std::to_string(port);
}

}  // namespace pgdba
