// Creates a new cluster from a backup.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "backup/restore.h"
#include "deploy/context.h"
#include "deploy/options.h"
#include "os/identity.h"

namespace pgdba::deploy {

struct RestoreRequest {
  UpOptions cluster;        // without a port offset, the first free one is used
  std::string description;  // of the backup and the recovery target
  std::string postgres;     // the backup's major version
  os::Identity identity;    // reads the repository
  backup::Repository repository;
  backup::RestoreOrder order;
  std::vector<std::string> neighbors;  // the original cluster's data directories on this machine
  // The job with which a replica restores the same backup.
  std::function<wire::jobs::KeepOrigin(const std::string& history)> replica_job;
  // For a cluster that starts empty: replaces its data. `repo` is the location that its members see.
  std::function<Outcome<backup::Restored>(const std::string& repo)> restore_in_place;
};

// Also works if the original cluster no longer exists. A dry run returns an empty result.
Outcome<backup::Restored> restore_as_processes(Context& context, RestoreRequest request);
// Checks that the name is free, and sets the port offset.
Outcome<void> place_new_cluster(const Context& context, UpOptions& cluster);
std::unexpected<Failure> name_is_taken(const std::string& name);
void say_last_transaction(Progress& progress, const std::optional<WallTime>& time);

}  // namespace pgdba::deploy
