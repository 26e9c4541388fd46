// The service names: DNS names that are in the certificate of every pooler.
//
// The list is the etcd key /pgdba/CLUSTER/service-names. Each host keeps a copy in a file, from which the key is
// restored after etcd has lost its data.
//
// Invariant: the list with the higher version wins, so the copy of a server that was down cannot undo a change.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "base/outcome.h"
#include "dcs/store.h"
#include "deploy/server/node_file.h"

namespace pgdba::deploy {

inline constexpr size_t kMaxServiceNames = 20;

struct ServiceNames {
  std::set<std::string> names;
  int64_t version = 0;  // 0: never set
  bool operator==(const ServiceNames&) const = default;

  // The version follows the clock, so that it also exceeds those that were lost with etcd's data.
  [[nodiscard]] ServiceNames changed_to(std::set<std::string> new_names, WallTime now) const;
};

wire::JsonValue json_of(const ServiceNames& list);
ServiceNames service_names_of(const wire::JsonValue& value);
Outcome<std::set<std::string>> parse_service_names(const std::vector<std::string>& arguments);

// This host's copy. A missing or damaged file has version 0, so the next synchronization replaces it.
ServiceNames stored_service_names(const NodeFile& node);
Result<void> store_service_names(const NodeFile& node, const ServiceNames& list);

struct PublishedServiceNames {
  ServiceNames list;     // etcd's, or this host's copy if that is newer
  int64_t revision = 0;  // of the key
  bool in_etcd = true;   // false: `list` is the copy
};
Task<Result<PublishedServiceNames>> read_service_names(dcs::Store& store, NodeFile node, BootTime deadline);
// Fails if the key has changed since `revision`.
Task<Result<void>> write_service_names(dcs::Store& store, NodeFile node, ServiceNames list, int64_t revision,
                                       BootTime deadline);
// Updates etcd or this host's copy, whichever is older, and returns the current list.
Task<Result<ServiceNames>> sync_service_names(dcs::Store& store, NodeFile node, BootTime deadline);

}  // namespace pgdba::deploy
