// Takes an adopted data directory away from Debian's cluster tools. While a postgresql.conf of theirs names it,
// pg_dropcluster and the removal of the package delete it, even after a major upgrade. Blocking.
//
// Invariant: only that file is renamed, and only if the member does not read it. The data is never moved.
#pragma once

#include <string>
#include <vector>

#include "pg/layout.h"

namespace pgdba::pg {

// For a server that pgdba has started. `config_dir`: as configured, or empty. Failures remain visible as warnings.
void detach_from_debian(const Layout& layout, const std::string& config_dir);

// One for each configuration that still names the data directory, with the command that renames it.
std::vector<std::string> debian_cluster_warnings(const Layout& layout, const std::string& config_dir);

}  // namespace pgdba::pg
