// The volume with the default backup repository of a Compose project. It can outlive the cluster.
#pragma once

#include <string>

#include "base/error.h"
#include "deploy/common/cluster_file.h"

namespace pgdba::deploy {

Result<std::string> find_backup_volume(const std::string& project);  // empty: it does not exist
// Lists the volume in a temporary container. False also if that fails.
bool is_empty_volume(const ClusterFile& cluster, const std::string& volume);

}  // namespace pgdba::deploy
