// What a restore in place and a restore into a new cluster share.
#pragma once

#include <optional>
#include <string>

#include "ops/backup/backup_origin.h"
#include "ops/types.h"

namespace pgdba::ops {

// restore_in_place.cpp
Done restore_in_place(Context& context, const RestoreOptions& options, const backup::RecoveryTarget& target);
Done discard_old_data(Context& context, const RestoreOptions& options);
enum class Replacement {
  ask,        // the operator must type the cluster's name before its data is replaced
  confirmed,  // the operator has done so in advance
  new_copy,   // the cluster was created empty for this restore
};
Outcome<jobs::Staged> replace_data(BackupSite& site, const Origin& origin, const backup::RestoreOrder& order,
                                   Duration timeout, Replacement kind);

// restore.cpp
// The order by which a member becomes a replica of the restored data from the same backup.
jobs::KeepOrigin origin_order(const Origin& origin, const backup::RestoreOrder& order, const std::string& history);
Failure incomplete_restore(const std::string& cluster);  // see Restored::complete
void take_settings(Context& context, const deploy::TargetOptions& cluster, const wire::JsonValue& wanted);

}  // namespace pgdba::ops
