// Whether monitoring is enabled, and the files that depend on it.
//
// The setting is the etcd key /pgdba/CLUSTER/monitoring. Each host keeps a copy in a file, so that its metrics remain
// available while etcd is down.
#pragma once

#include <string>

#include "dcs/store.h"
#include "deploy/server/node_file.h"

namespace pgdba::deploy {

inline constexpr uint16_t kPoolerMetricsPort = 9127;
inline constexpr uint16_t kPostgresMetricsPort = 9187;
inline constexpr uint16_t kEtcdMetricsPort = 2381;

// Returns whether the setting changed.
Task<Result<bool>> publish_monitoring(dcs::Store& store, NodeFile node, bool enabled, BootTime deadline);
// Updates this host's copy. If etcd has lost the key, this restores it from the copy.
Task<Result<void>> fetch_monitoring(dcs::Store& store, NodeFile node, BootTime deadline);

bool monitoring_enabled(const NodeFile& node);
// Also installs the alert rules and the exporter's queries.
Result<void> store_monitoring(const NodeFile& node, bool enabled);

// Adds the metrics listener to pooler.ini, or removes it. True: the pooler has to reload the file.
Result<bool> configure_pooler_metrics(const NodeFile& node);
// Returns the generated `ini`, with the metrics listener if the current pooler.ini has it.
std::string keep_pooler_metrics(const NodeFile& node, std::string ini);

}  // namespace pgdba::deploy
