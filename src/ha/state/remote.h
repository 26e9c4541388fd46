// What a member of a standby cluster remembers about the remote servers.
#pragma once

#include <map>
#include <string>

#include "base/time.h"
#include "model/cluster.h"

namespace pgdba::ha {

struct RemoteServers {
  struct Query {
    bool pending = false;
    BootTime finished_at{};
    std::string error;  // of the last query; empty if View::remote has its answer
  };
  std::map<std::string, Query> queries;  // by conn_url
  // The end of local WAL, and when it was first seen there. Only a later answer can show that it has diverged.
  model::Position end;
  BootTime end_since{};
  BootTime streamed_at{};
  std::string replacing;  // why the standby leader is being stopped for a clone
};

}  // namespace pgdba::ha
