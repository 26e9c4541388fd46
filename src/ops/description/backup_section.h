// The section `backup` of a description.
#pragma once

#include "ops/backup/backup_parts.h"
#include "ops/description/comparison.h"
#include "ops/description/description.h"

namespace pgdba::ops {

// Null if backups are not enabled.
wire::JsonValue describe_backup(const BackupSite& site, std::vector<std::string>& omissions);

struct BackupStep {
  BackupOptions options;  // for backup_enable()
  bool new_place = false;

  // The members have the keys of a repository that is in use.
  Outcome<void> read_secrets(const DescribedBackup& described);
};

// nullopt: nothing differs.
Outcome<std::optional<BackupStep>> compare_backup(const BackupSite& site, const DescribedBackup& described,
                                                  DescriptionComparison& out);

}  // namespace pgdba::ops
