// The values of the table in wire/own_metrics.h, from the agent's memory alone.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "agent/leader_tally.h"
#include "agent/surroundings.h"
#include "ha/core.h"
#include "model/cluster.h"
#include "model/local.h"
#include "net/http_server.h"
#include "wire/json_value.h"
#include "wire/rest_metrics.h"

namespace pgdba::agent {

struct OwnFigures {
  const model::LocalPg& pg;
  const model::ClusterView* cluster = nullptr;  // nullptr: never read
  const LeaderTally& leaders;
  const Surroundings& surroundings;
  ha::Core::Status standing{};
  BootTime now{};
  uint64_t steps = 0, actions = 0;
  int unarchived = 0;
  uint64_t lines_dropped = 0;
  std::optional<net::HttpServer::Counters> http{};
  net::TlsEnds tls{};
  wire::JsonValue backups{};
};

std::vector<wire::OwnMetric> own_metrics(const OwnFigures& figures);

}  // namespace pgdba::agent
