// The directories of an in-place restore, all in the member's state_dir. The functions block, and require that no
// PostgreSQL runs on them.
//
// Invariant: nothing is deleted. The data of before and what the member remembered about it move by rename, so each
// step may be repeated after a crash.
#pragma once

#include <string>

#include "base/error.h"
#include "pg/layout.h"

namespace pgdba::pg {

inline std::string staged_data(const Layout& layout, const std::string& id) {
  return layout.in_state("backup.staged." + id);
}
inline std::string kept_data(const Layout& layout) {
  return layout.in_state("backup.before");
}  // one directory per restore
// While this file is there, the member's next clone comes from the backup that it names.
inline std::string restored_origin(const Layout& layout) {
  return layout.in_state("backup.origin");
}

// denied: the data directory cannot be renamed within its file system. The message explains how to move it.
Result<void> check_data_movable(const Layout& layout);
// Afterwards the member is a new one: with the data staged under `id` if it is the `source`, else with none.
Result<void> replace_data(const Layout& layout, const std::string& id, bool source);
// Removes the data of a restore that was not confirmed.
Result<void> discard_staged(const Layout& layout);

}  // namespace pgdba::pg
