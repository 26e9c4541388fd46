// `pgdba node service-name`: the DNS names that are in the certificates of all poolers of a multi-server cluster.
#pragma once

#include <optional>
#include <set>
#include <string>

#include "deploy/node_commands.h"

namespace pgdba::deploy {

enum class NameChange { add, remove };

struct ServiceNameReport {
  std::set<std::string> names;
  bool changed = false;
  std::vector<std::string> pending;  // the hosts whose poolers were not confirmed
};

Outcome<std::set<std::string>> list_service_names(const NodeOptions& options);  // from this host's copy
// Waits until every pooler presents the names. `report` is set once they are stored, even if a pooler stays down.
Done change_service_names(Context& context, const NodeOptions& options, NameChange change,
                          std::optional<ServiceNameReport>& report);

}  // namespace pgdba::deploy
