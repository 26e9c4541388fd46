// Records which of a cluster's stanzas is current. Upgrades and in-place restores each begin a stanza, and a rollback
// returns to an earlier one.
//
// A stanza that becomes current gets the file archive/STANZA/ID/pgdba.current.N, where N exceeds the numbers in all
// other stanzas of the cluster. Such a name can be read without the key, is never overwritten, and survives a copy.
// It is in the archive because archive-push is the only way to store a file with every version of pgBackRest.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "backup/repository.h"

namespace pgdba::backup {

inline constexpr std::string_view kCurrentRecord = "pgdba.current.";

// nullopt: none of the stanzas has a record, or the highest number is not unique.
Result<std::optional<std::string>> read_current_stanza(Runner& runner, const Repository& repository,
                                                       const std::vector<std::string>& stanzas);
// Makes the plan's stanza the current one, unless it is. `scratch` is a directory for a temporary file.
Result<void> record_current_stanza(Runner& runner, const Repository& repository, const std::string& scratch);

}  // namespace pgdba::backup
