// Reads a running cluster in order to describe it, or to compare it with a description. Changes nothing.
#pragma once

#include "ops/description/application_section.h"
#include "ops/description/backup_section.h"

namespace pgdba::ops {

struct ExportedCluster {
  std::string name;
  wire::JsonValue sections;
  std::vector<std::string> omissions;
};
Outcome<ExportedCluster> export_cluster(Context& context, const deploy::TargetOptions& target);

struct DescriptionPlan {
  DescriptionComparison comparison;
  wire::JsonValue patch;  // of the dynamic configuration; null: none
  std::optional<BackupStep> backup;
  std::vector<AppStep> applications;
};
Outcome<DescriptionPlan> compare_cluster(Context& context, const deploy::TargetOptions& target,
                                         const Description& description);

std::vector<std::string> members_pending_restart(const Sight& status);

}  // namespace pgdba::ops
