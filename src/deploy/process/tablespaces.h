// Tablespaces of a cluster whose nodes share this machine.
//
// A tablespace has the same absolute path on the primary and on every standby, so on one machine they all write
// different page versions to one directory. A node of `up` therefore creates none (pg/datadir/elsewhere.h), but
// clusters of earlier versions may have some. The last primary then keeps the directory, and every other node gets its
// own copy. That requires a new clone, because it is unknown which node wrote the current pages. It must happen before
// the node starts, because a standby writes at startup.
#pragma once

#include <string>
#include <vector>

#include "base/error.h"
#include "deploy/common/cluster_file.h"

namespace pgdba::deploy {

struct SharedTablespaces {
  std::vector<std::string> directories;  // none: nothing is shared, and the rest is empty
  std::string keeper;                    // the last primary; empty: the files of the nodes do not tell which that was
  std::vector<std::string> others;       // must be cloned again
};
SharedTablespaces find_shared_tablespaces(const ClusterFile& cluster);

// For nodes that are down. Their agents then clone as they do after an interrupted clone: once the leader answers.
Result<void> order_own_tablespaces(const ClusterFile& cluster, const SharedTablespaces& shared);

// Prepares the deletion of a stopped cluster's directory: makes pg_tblspc writable, and deletes the nodes' files
// outside of it. Returns the directories that are kept because other servers may use them.
Result<std::vector<std::string>> remove_outside(const ClusterFile& cluster);

}  // namespace pgdba::deploy
