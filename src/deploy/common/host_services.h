// Finds pgdba's services on this host and restarts them with the installed executable.
//
// The caller acts as the cluster's user, and processes of other users are ignored.
#pragma once

#include <string>
#include <vector>

#include "wire/program_state.h"

namespace pgdba::deploy {

struct HostServices {
  struct Service {
    std::string host;
    std::vector<std::string> argv;  // "self", the program's name, its arguments
  };
  std::vector<Service> services;

  void add_supervisor(const std::string& host, const std::string& directory, const std::string& log);
  [[nodiscard]] std::vector<wire::ProgramState> inspect(bool all_outdated = false) const;
  // Waits until the service runs the installed executable, unless the service is the calling process.
  [[nodiscard]] Result<void> restart(const std::string& host, const std::string& program) const;
};

}  // namespace pgdba::deploy
