// Tablespaces of a cluster whose nodes share this machine.
//
// A tablespace is an absolute path, the same for the primary and all that replay its WAL: on one machine they write
// into one folder, each its own state of the pages. A node of `up` therefore creates none (pg/datadir/elsewhere.h).
// Clusters of earlier versions may have some. Then the last primary keeps the folder, and every other node gets a copy
// of its own: by a new clone, since nothing tells whose pages are in the folder now, and before anything of it is
// started, since a standby writes when it starts.
#pragma once

#include <string>
#include <vector>

#include "base/error.h"
#include "deploy/common/cluster_file.h"

namespace pgdba::deploy {

struct SharedTablespaces {
  std::vector<std::string> folders;  // none: nothing is shared, and the rest is empty
  std::string keeper;                // the last primary; empty: the files of the nodes do not tell which that was
  std::vector<std::string> others;   // which have to be cloned anew
};
SharedTablespaces find_shared_tablespaces(const ClusterFile& cluster);

// For nodes that are down. Their agents then clone as they do after an interrupted clone: once the leader answers.
Result<void> order_own_tablespaces(const ClusterFile& cluster, const SharedTablespaces& shared);

// The agents that run are of an earlier version, and their clone of a replica empties the folder into which the leader
// writes.
bool clone_deletes_leaders(const ClusterFile& cluster, const std::string& leader);

// Before the folder of a cluster that is down is deleted: makes that possible (nobody may write to pg_tblspc), and
// deletes what its nodes have put elsewhere. Comes back with what stays there, since others may use it.
Result<std::vector<std::string>> remove_outside(const ClusterFile& cluster);

}  // namespace pgdba::deploy
