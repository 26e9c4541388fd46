// Compares a joining server with its cluster. Nothing is changed; a check that cannot run prints a warning.
#pragma once

#include "deploy/context.h"
#include "deploy/server/join/join.h"

namespace pgdba::deploy {

// A check that could not run has not passed.
std::unexpected<Failure> refuse_unchecked(const std::string& what, std::string next);

// Data files are not portable: the order of some indexes depends on whether `char` is signed. Empty `required`:
// unknown.
Outcome<void> compare_architecture(const std::string& own, const std::string& required);

// etcd rejects a peer whose connections come from an address that is not in its certificate.
Outcome<void> check_source_address(const NodeFile& node, const std::string& destination);

Outcome<void> check_requirements(const Context& context, const NodeFile& node, const os::Identity& user,
                                 const Requirements& required, bool allow_collation_mismatch);

}  // namespace pgdba::deploy
