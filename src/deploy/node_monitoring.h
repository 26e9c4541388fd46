// `pgdba node monitoring`: the metrics endpoints of all hosts of a multi-server cluster.
#pragma once

#include "deploy/node_commands.h"

namespace pgdba::deploy {

struct ScrapeTarget {
  std::string job, host, address;
  [[nodiscard]] std::string url() const;
};

struct ScrapeConfig {
  std::string yaml;  // a complete prometheus.yml
  std::string ca_file, rules_file;
  std::vector<ScrapeTarget> targets;
};

Outcome<ScrapeConfig> scrape_config(const NodeOptions& options);
struct MonitoringChange {
  bool changed = false;
  std::optional<ScrapeConfig> config;  // once monitoring is enabled, even if a target stays down
};
// Waits until every target is up, or closed.
Done set_monitoring(Context& context, const NodeOptions& options, bool enabled, MonitoringChange& change);

}  // namespace pgdba::deploy
