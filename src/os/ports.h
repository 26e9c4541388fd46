// Which ports of this machine are taken, and by whom as far as this user may see.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <string>

namespace pgdba::os {

// Could a server listen on 127.0.0.1 at this port now? Asked by binding it.
bool port_is_free(uint16_t port);

struct PortHolder {
  uint16_t port = 0;
  std::optional<pid_t> pid;  // none: another user's process
  std::string program;       // its command line
};
PortHolder find_holder(uint16_t port);
// "port 5432 is held by process 812 (/usr/lib/postgresql/15/bin/postgres -D …)", or the ss line that tells it.
std::string describe_holder(const PortHolder& holder);

}  // namespace pgdba::os
