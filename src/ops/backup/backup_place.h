// The repository that a person means: from options, the environment, the .env of containers, and questions for what is
// secret.
#pragma once

#include <optional>
#include <string>

#include "backup/repository.h"
#include "deploy/deployment.h"
#include "ops/backup/backup_commands.h"
#include "ops/types.h"

namespace pgdba::ops {

// `deployment`: nullptr where the cluster is gone. If that is the place of `known`, what nobody says stays as it is
// there.
Outcome<backup::Repository> name_repository(const Progress& progress, const RepositoryOptions& options,
                                            const Deployment* deployment,
                                            const std::optional<backup::Repository>& known = {});

// --every and --at.
Outcome<void> read_schedule(const BackupOptions& options, WallTime now, wire::BackupPlan& plan);
std::string describe_schedule(const wire::BackupPlan& plan);

}  // namespace pgdba::ops
