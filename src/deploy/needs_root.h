// Whether the operator must run the commands for a cluster with sudo.
#pragma once

#include <string>

#include "client/registry.h"

namespace pgdba::deploy {

// True for a cluster of this server, and for one that the caller sees only because of sudo.
bool needs_root(const client::Registry& registry, const std::string& name);

}  // namespace pgdba::deploy
