// POST /pgdba/check: the dry run of an action, with the checks that the command line makes (wire/action_checks.h).
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "agent/health_monitor.h"
#include "agent/rest/node.h"
#include "net/http_server.h"
#include "net/pq.h"
#include "wire/action_checks.h"

namespace pgdba::agent {

class ActionCheckApi {
 public:
  ActionCheckApi(net::Loop& loop, rest::Node& node, HealthMonitor& health, std::function<net::PgTarget()> postgres)
      : loop_(loop), node_(node), health_(health), postgres_(std::move(postgres)) {}

  static bool takes(const net::Request& request) {
    return request.method == "POST" && request.target == wire::kActionCheck;
  }
  Task<net::Response> answer(const net::Request& request, const net::PeerAddress& peer);

 private:
  using Names = Result<std::vector<std::string>>;

  Task<Names> query_names(net::PgTarget target, std::string query, BootTime deadline);
  Task<Names> find_unlogged_tables();
  Task<std::optional<net::Response>> forward(const net::Request& request, std::string api_url);

  net::Loop& loop_;
  rest::Node& node_;
  HealthMonitor& health_;
  std::function<net::PgTarget()> postgres_;
};

}  // namespace pgdba::agent
