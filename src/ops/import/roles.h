// The roles of the source that use the database, and their counterparts in the cluster.
//
// A role keeps its name, but never receives SUPERUSER, CREATEROLE or REPLICATION. The roles of a provider, and those
// named like the cluster's own, are excluded: the application's owner receives their objects. Those that the cluster
// lacks exist only during the restore.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "base/secret.h"
#include "ops/import/import_run.h"

namespace pgdba::ops::imports {

struct SourceRole {
  std::string name;
  std::string attributes;  // of CREATE ROLE
  bool excluded = false, can_log_in = false;
  bool loses_privileges = false;  // it has attributes or predefined roles that reach beyond the database
  bool exists = false;            // in the cluster
  bool conflicts = false;         // it exists, and was not imported from this source
};

struct RolePlan {
  std::vector<SourceRole> roles;
  std::map<std::string, Secret> passwords;

  [[nodiscard]] std::vector<std::string> names(bool (*selects)(const SourceRole&)) const;
  [[nodiscard]] std::vector<std::string> imported() const;
};

Result<RolePlan> plan_roles(ImportRun& run, std::map<std::string, Secret> passwords);
// Stores the record and creates the roles in one transaction.
Result<void> create_record_and_roles(ImportRun& run, const RolePlan& plan);
// After the restore: transfers the objects of excluded roles, and of the superuser, to the application's owner.
Result<void> transfer_ownership(ImportRun& run, const RolePlan& plan);
// Memberships, privileges on the database, and the settings of the database and the roles.
Result<void> copy_privileges_and_settings(ImportRun& run, const RolePlan& plan);

}  // namespace pgdba::ops::imports
