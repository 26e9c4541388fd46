// Restores the directories of a server after its disk was replaced.
#pragma once

#include "deploy/server/node_file.h"
#include "os/identity.h"

namespace pgdba::deploy {

// Creates the missing directories, and gives those that root has created or copied to `owner`. If the state directory
// was lost, it also stops the services that still use the old one, and returns true. Requires root.
Result<bool> restore_directories(const NodeFile& node, const os::Identity& owner);

}  // namespace pgdba::deploy
