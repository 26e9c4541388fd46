// Debian's Prometheus for a cluster of `up`, and an exporter for each node: programs, ports, files and command lines.
// The queries and alerts are defined in deployments/monitoring, whose files are embedded in the program.
//
// They are supervised as everything else is. Nothing of Debian's services is used or changed.
#pragma once

#include <functional>
#include <set>
#include <string>
#include <vector>

#include "base/error.h"
#include "deploy/common/cluster_file.h"

namespace pgdba::deploy {

inline constexpr const char* kPrometheus = "prometheus";      // the name of its process and its directory
inline constexpr const char* kMonitorUser = "pgdba_monitor";  // the exporters log in as this role

std::string exporter_name(const ClusterFile::Node& node);
// The processes; none where the cluster is not monitored.
std::vector<std::string> monitors(const ClusterFile& cluster);

// Fills cluster.monitoring: programs (not_found with the line that installs them) and free ports, without those in
// `avoid`.
Result<void> choose_monitoring(ClusterFile& cluster, const std::set<uint16_t>& avoid,
                               const std::function<bool(uint16_t)>& is_free);

// Each `up` rewrites the configuration and creates the directories. Does nothing if the cluster is not monitored.
Result<void> write_monitoring_files(const ClusterFile& cluster);
// From then on the supervisor starts them.
Result<void> write_monitoring_specs(const ClusterFile& cluster);

// targets/NAME.yml for each job.
std::string targets_text(const ClusterFile& cluster, std::string_view job);

}  // namespace pgdba::deploy
