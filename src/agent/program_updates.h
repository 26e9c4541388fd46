// Reports whether PostgreSQL and the agent run the installed executables, and restarts the agent.
#pragma once

#include <atomic>

#include "agent/local_pg.h"
#include "agent/rest/node.h"
#include "net/http_server.h"
#include "wire/program_state.h"

namespace pgdba::agent {

// `variables` are the PATRONI_* variables that were removed from the environment.
void enable_agent_restart(const std::vector<std::pair<std::string, std::string>>& variables);

class ProgramUpdates {
 public:
  ProgramUpdates(net::Loop& loop, rest::Node& node, LocalPg& local) : loop_(loop), node_(node), local_(local) {}

  static bool takes(const net::Request& request) {
    return request.target == wire::kProgramsPath && (request.method == "GET" || request.method == "POST");
  }
  Task<net::Response> answer(const net::Request& request, const net::PeerAddress& peer);

 private:
  // The last result of `postgres --version`, so that frequent requests do not start a process each.
  struct Installed {
    std::string identity;
    BootTime expires{};
    Result<pg::Install> install;
    void refresh(const pg::Install& configured);
  };
  [[nodiscard]] std::function<net::Response()> inspection() const;

  net::Loop& loop_;
  rest::Node& node_;
  LocalPg& local_;
  // Shared with at most one helper thread, so that a disk that hangs does not block all of them.
  std::shared_ptr<Installed> installed_ = std::make_shared<Installed>();
  std::shared_ptr<std::atomic<bool>> busy_ = std::make_shared<std::atomic<bool>>(false);
};

}  // namespace pgdba::agent
