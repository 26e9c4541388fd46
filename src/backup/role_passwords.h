// Carries today's passwords into older data, so that a restore or a rollback does not undo `pgdba app rotate`.
#pragma once

#include <string>
#include <vector>

#include "backup/job.h"

namespace pgdba::backup {

// Reads from the primary the verifiers of the application roles and of `other_roles`. Returns statements that set them
// for the roles that exist on both sides.
Result<std::string> read_password_statements(Job& job, const std::vector<std::string>& other_roles);

// For the older data, if they could not be read. Returns at most one row, with a warning.
inline constexpr const char* kRevertedPasswordsQuery = R"(
  SELECT format('the current passwords could not be read, so these application roles have their earlier ones again: %s. '
                'To replace a password, run: pgdba app rotate NAME', string_agg(rolname, ', ' ORDER BY rolname))
  FROM pg_roles WHERE shobj_description(oid, 'pg_authid') LIKE 'pgdba application %' HAVING count(*) > 0)";

}  // namespace pgdba::backup
