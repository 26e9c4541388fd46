// Compares a joining server with its cluster. Nothing is changed; a check that cannot run prints a warning.
#pragma once

#include "deploy/context.h"
#include "deploy/server/join/join.h"

namespace pgdba::deploy {

std::string version_of_etcd(const NodeFile& node);  // of the installed program; empty: unknown

// etcd rejects a peer whose connections come from an address that is not in its certificate.
Outcome<void> check_source_address(const Context& context, const NodeFile& node, const std::string& destination);

Outcome<void> check_requirements(const Context& context, const NodeFile& node, const os::Identity& user,
                                 const Requirements& required, bool allow_collation_mismatch);

}  // namespace pgdba::deploy
