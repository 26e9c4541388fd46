// The trials of the new version. They run in the workspace, after create_new_cluster(), while the old version serves.
#pragma once

#include "pg/server/install.h"
#include "upgrade/databases.h"

namespace pgdba::upgrade {

// Starts it with the member's settings and access rules, and loads what the databases need. Returns warnings.
Result<Column> try_member_start(Job& job, const pg::Install& install);

// Restores the schema as pg_upgrade does. The new cluster is not empty afterwards.
Result<void> try_schema_restore(Job& job, const pg::Install& install);

}  // namespace pgdba::upgrade
