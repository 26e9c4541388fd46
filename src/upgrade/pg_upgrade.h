// Runs initdb and pg_upgrade of the new version in the workspace.
#pragma once

#include "pg/server/install.h"
#include "upgrade/databases.h"
#include "upgrade/workspace.h"

namespace pgdba::upgrade {

// An empty cluster with the initdb options of the running server, and those of its settings that pg_upgrade needs.
Result<void> create_new_cluster(Job& job, const pg::Install& install);

std::string bootstrap_superuser(const Workspace& work);  // of that cluster

// For pg_upgrade and the programs that imitate it, after run_pg_upgrade() has written the password file.
std::vector<std::pair<std::string, std::string>> upgrade_environment(const Job& job);

// They go on the command line of both servers, so that ALTER SYSTEM cannot override them.
std::vector<std::string> upgrade_server_options();

enum class Mode { check, link };  // a check runs against the running server
// Returns pg_upgrade's warnings.
Result<Column> run_pg_upgrade(Job& job, const std::string& bin_dir, Mode mode);

}  // namespace pgdba::upgrade
