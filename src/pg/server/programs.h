// The PostgreSQL programs that a major upgrade has selected for a member. They take precedence over a bin_dir of
// another version, so that pgdba need not edit the member's configuration file. Blocking.
#pragma once

#include <optional>
#include <string>

#include "pg/layout.h"
#include "pg/server/install.h"

namespace pgdba::pg {

struct SelectedPrograms {
  int major = 0;
  std::string bin_dir;
};

// Those of `major`, or with 0, those in use. nullopt: no upgrade has recorded any.
std::optional<SelectedPrograms> selected_programs(const Layout& layout, int major = 0);
Result<void> select_programs(const Layout& layout, const SelectedPrograms& programs);

// The programs for the member's data directory, which may be empty.
Result<Install> find_member_install(const Layout& layout, const std::string& configured_bin_dir);

}  // namespace pgdba::pg
