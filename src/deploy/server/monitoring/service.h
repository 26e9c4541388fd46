// The part of the keeper that runs the exporter and serves its metrics and those of etcd.
//
// Both are reachable only with a cluster certificate, and the keeper relays GET /metrics and nothing else. etcd
// therefore needs no restart, which would interrupt a cluster with one voting member. The exporter's /probe, which
// connects to any server that the caller names, stays inaccessible.
#pragma once

#include "dcs/store.h"
#include "deploy/server/node_file.h"
#include "net/loop.h"

namespace pgdba::deploy {

// Follows the cluster's setting until it is cancelled. The caller keeps `node` up to date.
Task<void> run_monitoring(net::Loop& loop, dcs::Store& store, const NodeFile& node);

// Whether these metrics of the exporter report a connection to PostgreSQL.
bool exporter_is_connected(std::string_view metrics);

}  // namespace pgdba::deploy
