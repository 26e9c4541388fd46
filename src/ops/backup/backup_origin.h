// The backups that `restore` and `backup list` use. Their cluster may be running, stopped or deleted.
#pragma once

#include <optional>
#include <string>

#include "backup/restore.h"
#include "ops/backup/backup_parts.h"
#include "ops/types.h"

namespace pgdba::ops {

struct Origin {
  std::string name;                              // of the cluster that was backed up
  std::shared_ptr<const Deployment> deployment;  // if it is known here
  os::Identity identity;                         // the user that reads them on this machine
  backup::Repository repository;
  backup::Catalog catalog;
  bool grows = false;     // the cluster has just archived all that it has
  bool lags = false;      // it has tried that in vain
  uint32_t timeline = 0;  // the leader's, if the archive has a higher one that is not the cluster's
};

// `flush`: a cluster that runs archives its newest WAL first.
Outcome<Origin> find_origin(Context& context, const deploy::TargetOptions& target, const RepositoryOptions& place,
                            bool flush);
// As the members of this cluster see the repository, which may be another one's.
Outcome<Origin> origin_for(const BackupSite& site, const RepositoryOptions& place, bool flush);

// The recovery target of --to, and the backup from which it can be reached.
Outcome<backup::RecoveryTarget> read_recovery_target(const Progress& progress, const RestoreOptions& options,
                                                     WallTime now);
Outcome<backup::RestoreOrder> choose_order(const Origin& origin, backup::RecoveryTarget target,
                                           const std::string& label);
// A time can lie in two histories of a cluster, and only the current one is used by default. A cluster that replaces
// a lost one also uses its own stanza, although --repo probably refers to the backups of the lost one.
void name_other_stanzas(const Progress& progress, const Origin& origin, const RestoreOptions& options,
                        const backup::RecoveryTarget& target);
std::string describe(const Origin& origin, const backup::RestoreOrder& order);

}  // namespace pgdba::ops
