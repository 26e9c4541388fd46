// Runs initdb and pg_upgrade of the new version in the workspace.
#pragma once

#include "pg/server/install.h"
#include "upgrade/jobs.h"

namespace pgdba::upgrade {

// An empty cluster with the initdb options of the running server, and those of its settings that pg_upgrade needs.
Result<void> create_new_cluster(Job& job, const pg::Install& install);

enum class Mode { check, link };  // a check runs against the running server
Result<void> run_pg_upgrade(Job& job, const std::string& bin_dir, Mode mode);

}  // namespace pgdba::upgrade
