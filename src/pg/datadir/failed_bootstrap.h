// A bootstrap that failed for good: initdb or post_bootstrap said no, and would say it again. Patroni's contract: the
// data is kept aside for whoever looks for the cause, and nothing of the cluster is left.
//
// Order: the mark first, before anybody is told; set_aside() last, when etcd knows nothing of this cluster any more. So
// an agent that ends in between goes on with it when it starts. Blocking.
#pragma once

#include <optional>
#include <string>

#include "base/error.h"
#include "pg/layout.h"

namespace pgdba::pg {

Result<void> mark_failed_bootstrap(const Layout& layout, const std::string& why);
std::optional<std::string> failed_bootstrap(const Layout& layout);  // why; nullopt: none failed

// Renames the data directory to NAME.failed, a pg_wal elsewhere and its folders in tablespaces likewise, and takes the
// mark away. What an earlier failed bootstrap left under that name is replaced. A data directory that cannot be renamed
// (it is a mount point) stays where it is, marked unusable: the next initdb empties it. Returns where it is now; empty:
// there is nothing to keep.
Result<std::string> set_aside(const Layout& layout);

}  // namespace pgdba::pg
