// Collation versions. A standby whose libc or ICU sorts differently reads the primary's text indexes incorrectly.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "deploy/server/node_file.h"
#include "net/loop.h"
#include "os/identity.h"

namespace pgdba::deploy {

struct Collation {
  bool icu = false;  // otherwise libc
  std::string locale;
  std::string version;  // of the installed library, not the one recorded in the catalog
  auto operator<=>(const Collation&) const = default;
};

struct UsedCollations {
  std::set<Collation> collations;
  std::vector<std::string> errors;  // one for each database that could not be queried
};

// The database defaults of this server's PostgreSQL, and the collations of its columns, indexes and other objects.
Task<UsedCollations> collations_in_use(net::Loop& loop, NodeFile node, BootTime deadline);

std::string libc_version();
bool same_libc_order(const Collation& collation, const std::string& other_version);

// The versions that the PostgreSQL in `bin_dir` reports for ICU locales, in order; empty for one that it rejects.
// Uses a temporary data directory.
Result<std::vector<std::string>> icu_versions(const std::string& bin_dir, const std::vector<std::string>& locales,
                                              const os::Identity& user);

}  // namespace pgdba::deploy
