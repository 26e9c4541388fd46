// A permanent bootstrap failure: initdb or post_bootstrap failed and would fail again. As in Patroni, the data is kept
// for diagnosis, and nothing else of the cluster remains.
//
// Order: write the marker file before reporting the failure, and call set_aside() after the cluster's keys are deleted
// from etcd. An agent that exits in between then resumes at its next start. Blocking.
#pragma once

#include <optional>
#include <string>

#include "base/error.h"
#include "pg/layout.h"

namespace pgdba::pg {

Result<void> mark_failed_bootstrap(const Layout& layout, const std::string& why);
std::optional<std::string> failed_bootstrap(const Layout& layout);  // why; nullopt: none failed

// Renames the data directory to NAME.failed, likewise an external pg_wal and its directories in tablespaces, and
// removes the marker file. The remains of an earlier failed bootstrap are replaced. A data directory that cannot be
// renamed (a mount point) stays in place, marked unusable, and the next initdb empties it. Returns the new path; empty
// if there is nothing to keep.
Result<std::string> set_aside(const Layout& layout);

}  // namespace pgdba::pg
