// Determines the repository from options, the environment, the .env file of containers, and prompts for secrets.
#pragma once

#include <optional>
#include <string>

#include "backup/repository.h"
#include "deploy/deployment.h"
#include "ops/backup/backup_commands.h"
#include "ops/types.h"

namespace pgdba::ops {

// As a backup plan stores them.
std::string normalize_endpoint(std::string endpoint);
Outcome<std::string> normalize_repository(std::string repo, const Deployment* deployment);

// `deployment`: nullptr if the cluster no longer exists. If the location is that of `known`, unspecified settings keep
// their values.
Outcome<backup::Repository> name_repository(const Progress& progress, const RepositoryOptions& options,
                                            const Deployment* deployment,
                                            const std::optional<backup::Repository>& known = {});

// --every and --at.
Outcome<void> read_schedule(const BackupOptions& options, WallTime now, wire::BackupPlan& plan);
std::string describe_schedule(const wire::BackupPlan& plan);

}  // namespace pgdba::ops
